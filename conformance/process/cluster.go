package process

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Cluster is a number of servers that are one cluster. A member keeps its data directory and its
// URLs for as long as the cluster lives, whichever binary it is run by.
type Cluster struct {
	// Members has the running servers; nil stands for one that is down.
	Members []*Server
	// TLS has the settings of the test's clients, or nil without TLS. A member gets them when it starts.
	TLS *tls.Config

	t       testing.TB
	dirs    []string
	clients []string
	peers   []string
	flags   []string
	// memberFlags has the flags that differ between the members.
	memberFlags [][]string
	// environment has variables of the members, set where they start.
	environment [][]string
}

// NewCluster gives a cluster with no member started. All of its servers get the flags.
func NewCluster(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	urls := FreeURLs(t, 2*size)
	return newCluster(t, urls[:size], urls[size:], flags)
}

func newCluster(t testing.TB, clients, peers, flags []string) *Cluster {
	size := len(clients)
	cluster := &Cluster{
		Members: make([]*Server, size),
		t:       t,
		clients: clients,
		peers:   peers,
		flags:   flags,

		memberFlags: make([][]string, size),
		environment: make([][]string, size),
	}
	folder := t.TempDir()
	for i := range size {
		cluster.dirs = append(cluster.dirs, filepath.Join(folder, fmt.Sprintf("m%d", i)))
	}
	return cluster
}

// Spawn starts a member, or starts it again, and does not wait for it. The other members may have
// to be there before it gets ready.
func (c *Cluster) Spawn(i int, binary Binary, flags ...string) *Server {
	c.t.Helper()
	var all []string
	for j, peer := range c.peers {
		all = append(all, fmt.Sprintf("m%d=%s", j, peer))
	}
	arguments := []string{
		fmt.Sprintf("--name=m%d", i), "--data-dir=" + c.dirs[i],
		"--listen-client-urls=" + c.clients[i], "--advertise-client-urls=" + c.clients[i],
		"--listen-peer-urls=" + c.peers[i], "--initial-advertise-peer-urls=" + c.peers[i],
		"--initial-cluster=" + strings.Join(all, ","), "--initial-cluster-token=t",
	}
	arguments = slices.Concat(arguments, c.memberFlags[i], c.flags, flags)
	program := []string{variable(c.t, string(binary))}
	c.Members[i] = spawn(c.t, program, c.dirs[i], c.clients[i], c.environment[i], arguments)
	c.Members[i].TLS = c.TLS
	return c.Members[i]
}

// SetEnvironment sets variables that a member has when it is started the next time.
func (c *Cluster) SetEnvironment(i int, variables ...string) { c.environment[i] = variables }

// Start starts all members with one binary and waits until they are ready.
func (c *Cluster) Start(binary Binary, flags ...string) {
	c.t.Helper()
	for i := range c.Members {
		c.Spawn(i, binary, flags...)
	}
	for _, member := range c.Members {
		member.WaitReady()
	}
}

// URLs gives where the members serve clients, whether they run or not.
func (c *Cluster) URLs() []string { return c.clients }

// PeerURLs gives where the members serve each other, whether they run or not.
func (c *Cluster) PeerURLs() []string { return c.peers }
