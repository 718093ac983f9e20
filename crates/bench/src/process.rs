//! A measured server: a process with a new data directory and free ports.

use crate::certificates::Certificates;
use crate::connection_pool::call_once;
use crate::requests;
use crate::socket::Endpoint;
use quorate_api::Method;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::slice;
use std::thread;
use std::time::{Duration, Instant};

const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a starting server is asked whether it serves.
const POLL: Duration = Duration::from_millis(2);
/// The largest quota that etcd supports without a warning.
const QUOTA_BYTES: u64 = 8 << 30;
/// etcd's defaults. They are set explicitly, because the duration of a failover depends on them.
const HEARTBEAT_MS: u64 = 100;
const ELECTION_MS: u64 = 1000;

/// The duration of a start.
#[derive(Clone, Copy, Debug)]
pub struct StartTimes {
    /// From the start of the process to the response to a linearizable read.
    pub read: Duration,
    /// From the start of the process until `/health` reported `true`.
    pub health: Duration,
}

/// The name and the addresses of a member.
pub struct MemberConfig {
    pub name: String,
    /// The address for clients.
    pub client: SocketAddr,
    /// The address for other members.
    pub peer: SocketAddr,
    tls: Option<ClientTls>,
}

/// Mutual TLS on the port for clients.
struct ClientTls {
    certificates: Certificates,
    /// The address for HTTP, if the port for clients serves only gRPC.
    http: Option<SocketAddr>,
    /// A plain address for `/health` and `/metrics`.
    metrics: SocketAddr,
}

/// The protocols that a TLS port for clients serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TlsPort {
    GrpcAndHttp,
    GrpcOnly,
}

impl MemberConfig {
    /// Members with free ports on the loopback address.
    pub fn with_free_ports(count: usize) -> io::Result<Vec<MemberConfig>> {
        let mut ports = FreePorts::default();
        (1..=count)
            .map(|number| MemberConfig::plain(number, &mut ports))
            .collect()
    }

    /// A single member with free ports, whose clients must use mutual TLS.
    pub fn with_tls(certificates: Certificates, port: TlsPort) -> io::Result<MemberConfig> {
        let mut ports = FreePorts::default();
        let tls = Some(ClientTls {
            certificates,
            http: (port == TlsPort::GrpcOnly).then_some(ports.take()?),
            metrics: ports.take()?,
        });
        Ok(MemberConfig {
            tls,
            ..MemberConfig::plain(1, &mut ports)?
        })
    }

    fn plain(number: usize, ports: &mut FreePorts) -> io::Result<MemberConfig> {
        Ok(MemberConfig {
            name: format!("bench{number}"),
            client: ports.take()?,
            peer: ports.take()?,
            tls: None,
        })
    }

    /// The plain address for `/health` and `/metrics`.
    fn metrics(&self) -> SocketAddr {
        self.tls.as_ref().map_or(self.client, |tls| tls.metrics)
    }
}

/// Finds free ports. The listeners are kept until all ports are known, so no port is used twice.
#[derive(Default)]
struct FreePorts(Vec<TcpListener>);

impl FreePorts {
    fn take(&mut self) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr();
        self.0.push(listener);
        address
    }
}

/// The value of `--initial-cluster` for a new cluster.
pub fn initial_cluster(members: &[MemberConfig]) -> String {
    let each = members
        .iter()
        .map(|member| format!("{}=http://{}", member.name, member.peer));
    each.collect::<Vec<_>>().join(",")
}

/// A running server. When it is dropped, the process is killed, and the data directory is removed
/// unless `keep` is set.
pub struct Server {
    binary: PathBuf,
    directory: PathBuf,
    member: MemberConfig,
    initial_cluster: String,
    child: Child,
    keep: bool,
}

/// A single server can be used like a cluster of one member.
impl AsRef<[Server]> for Server {
    fn as_ref(&self) -> &[Server] {
        slice::from_ref(self)
    }
}

impl Server {
    /// Starts a single server with an empty directory below `parent`, and waits until it serves.
    pub fn start(binary: &Path, parent: &Path, name: &str, keep: bool) -> io::Result<Server> {
        let member = MemberConfig::plain(1, &mut FreePorts::default())?;
        Server::start_as(binary, parent, name, keep, member)
    }

    /// Like [`Server::start`], with the ports and the TLS of `member`.
    pub fn start_as(
        binary: &Path,
        parent: &Path,
        name: &str,
        keep: bool,
        member: MemberConfig,
    ) -> io::Result<Server> {
        let initial_cluster = initial_cluster(slice::from_ref(&member));
        let mut server = Server::launch(binary, parent, name, keep, member, &initial_cluster)?;
        server.wait_until_serving(Instant::now())?;
        Ok(server)
    }

    /// Starts a member with an empty directory below `parent`, without waiting for it.
    pub fn launch(
        binary: &Path,
        parent: &Path,
        name: &str,
        keep: bool,
        member: MemberConfig,
        initial_cluster: &str,
    ) -> io::Result<Server> {
        let directory = fresh_directory(parent, name)?;
        let child = spawn(binary, &directory, &member, initial_cluster)?;
        Ok(Server {
            binary: binary.to_owned(),
            directory,
            member,
            initial_cluster: initial_cluster.to_owned(),
            child,
            keep,
        })
    }

    /// Stops the process with a signal, starts it again, and waits until it serves.
    pub fn restart(&mut self, signal: Signal) -> io::Result<StartTimes> {
        self.stop(signal)?;
        self.start_again()
    }

    /// Starts the process again after [`Server::stop`], and waits until it serves.
    pub fn start_again(&mut self) -> io::Result<StartTimes> {
        let begin = Instant::now();
        self.child = spawn(
            &self.binary,
            &self.directory,
            &self.member,
            &self.initial_cluster,
        )?;
        self.wait_until_serving(begin)
    }

    /// The address for clients.
    pub fn address(&self) -> SocketAddr {
        self.member.client
    }

    pub fn endpoint(&self) -> Endpoint<'_> {
        Endpoint {
            address: self.address(),
            certificates: self.member.tls.as_ref().map(|tls| &tls.certificates),
        }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The user and system time of the process since its start. The kernel counts it in steps of 10
    /// ms.
    pub fn cpu(&self) -> io::Result<Duration> {
        let path = format!("/proc/{}/stat", self.pid());
        let text = fs::read_to_string(&path)?;
        let bad = || io::Error::other(format!("{path} has no CPU times"));
        // The process name, which ends at the last ')', may contain anything. After it, the CPU
        // times utime and stime are the 12th and 13th field.
        let (_, fields) = text.rsplit_once(')').ok_or_else(bad)?;
        let ticks = fields
            .split_whitespace()
            .skip(11)
            .take(2)
            .map(|field| field.parse::<u64>().ok())
            .sum::<Option<u64>>()
            .ok_or_else(bad)?;
        Ok(Duration::from_millis(
            ticks * 1000 / rustix::param::clock_ticks_per_second(),
        ))
    }

    /// The anonymous resident memory of the process, in bytes.
    pub fn anonymous_bytes(&self) -> io::Result<u64> {
        anonymous_bytes(self.pid())
    }

    /// The upper bound of the slowest fdatasync of the write-ahead log since the start, in
    /// milliseconds, from the server's histogram.
    pub fn slowest_sync_ms(&self) -> io::Result<f64> {
        let text = http_get(self.member.metrics(), "/metrics")?;
        let name = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"";
        let mut below = 0.0;
        let mut slowest = 0.0;
        for line in text.lines().filter_map(|line| line.strip_prefix(name)) {
            let Some((bound, count)) = line.split_once("\"} ") else {
                continue;
            };
            let bound = bound.parse::<f64>().unwrap_or(f64::INFINITY);
            let count = count.trim().parse::<f64>().unwrap_or(f64::NAN);
            if count > below {
                slowest = bound;
                below = count;
            }
        }
        Ok(slowest * 1e3)
    }

    /// Stops the process with a signal, and waits for its end.
    pub fn stop(&mut self, signal: Signal) -> io::Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal)?;
        self.child.wait()?;
        Ok(())
    }

    /// Waits until the server responds to a read and to `/health`. The times are counted from
    /// `begin`.
    pub fn wait_until_serving(&mut self, begin: Instant) -> io::Result<StartTimes> {
        let request = requests::get(b"/".to_vec(), false);
        let mut read = None;
        let mut health = None;
        let mut last_error = String::new();
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Err(io::Error::other(format!(
                    "{} ended with {status}; its log is {}",
                    self.binary.display(),
                    self.directory.join("log").display()
                )));
            }
            let timeout = Duration::from_secs(1);
            if read.is_none() {
                match call_once(self.endpoint(), Method::KVRange, &request, timeout) {
                    Ok(Some(_)) => read = Some(begin.elapsed()),
                    Ok(None) => last_error = "the server refused a read".to_owned(),
                    Err(error) => last_error = error.to_string(),
                }
            }
            if health.is_none()
                && let Ok(text) = http_get(self.member.metrics(), "/health")
                && text.contains("\"health\":\"true\"")
            {
                health = Some(begin.elapsed());
            }
            if let (Some(read), Some(health)) = (read, health) {
                return Ok(StartTimes { read, health });
            }
            if begin.elapsed() > START_TIMEOUT {
                return Err(io::Error::other(format!(
                    "{} did not serve within {START_TIMEOUT:?}: {last_error}",
                    self.binary.display()
                )));
            }
            thread::sleep(POLL);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // If the process has already ended, there is nothing to stop.
        if let Ok(None) = self.child.try_wait()
            && let Err(error) = self.stop(Signal::KILL)
        {
            eprintln!("cannot stop process {}: {error}", self.child.id());
        }
        if self.keep || thread::panicking() {
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            eprintln!("cannot remove {}: {error}", self.directory.display());
        }
    }
}

/// The anonymous resident memory of a process, in bytes. Fails if the process has ended.
pub fn anonymous_bytes(pid: u32) -> io::Result<u64> {
    let path = format!("/proc/{pid}/status");
    fs::read_to_string(&path)?
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .and_then(|rest| rest.trim().strip_suffix("kB"))
        .and_then(|number| number.trim().parse::<u64>().ok())
        .map(|kilobytes| kilobytes * 1024)
        .ok_or_else(|| io::Error::other(format!("{path} has no RssAnon")))
}

/// Creates a new directory below `parent`, with an unused number in its name.
fn fresh_directory(parent: &Path, name: &str) -> io::Result<PathBuf> {
    for number in 0.. {
        let directory = parent.join(format!("{name}-{}-{number}", std::process::id()));
        match fs::create_dir(&directory) {
            Ok(()) => return Ok(directory),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    unreachable!("a free number is found before the numbers end")
}

/// Starts a server whose output goes to the file `log` in its directory.
fn spawn(
    binary: &Path,
    directory: &Path,
    member: &MemberConfig,
    initial_cluster: &str,
) -> io::Result<Child> {
    let log = File::options()
        .create(true)
        .append(true)
        .open(directory.join("log"))?;
    let MemberConfig {
        name,
        client,
        peer,
        tls,
    } = member;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let mut command = Command::new(binary);
    if let Some(ClientTls {
        certificates,
        http,
        metrics,
    }) = tls
    {
        command
            .args(certificates.install(directory)?)
            .args(http.map(|http| format!("--listen-client-http-urls=https://{http}")))
            .arg(format!("--listen-metrics-urls=http://{metrics}"));
    }
    command
        .arg(format!("--name={name}"))
        .arg(format!("--data-dir={}", directory.join("data").display()))
        .arg(format!("--listen-client-urls={scheme}://{client}"))
        .arg(format!("--advertise-client-urls={scheme}://{client}"))
        .arg(format!("--listen-peer-urls=http://{peer}"))
        .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
        .arg(format!("--initial-cluster={initial_cluster}"))
        .arg(format!("--heartbeat-interval={HEARTBEAT_MS}"))
        .arg(format!("--election-timeout={ELECTION_MS}"))
        .arg(format!("--quota-backend-bytes={QUOTA_BYTES}"))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", binary.display())))
}

/// The response to a GET request, with its headers, whatever its status is.
fn http_get(address: SocketAddr, path: &str) -> io::Result<String> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_secs(10)))?;
    write!(
        socket,
        "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    )?;
    let mut text = String::new();
    socket.read_to_string(&mut text)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn members_have_different_names_and_ports() {
        let members = MemberConfig::with_free_ports(3).expect("there are free ports");
        let names: BTreeSet<&str> = members.iter().map(|member| &*member.name).collect();
        let ports: BTreeSet<u16> = members
            .iter()
            .flat_map(|member| [member.client.port(), member.peer.port()])
            .collect();
        assert_eq!((names.len(), ports.len()), (3, 6));
        let text = initial_cluster(&members);
        assert_eq!(text.split(',').count(), 3);
        assert!(text.starts_with(&format!("bench1=http://{},bench2=", members[0].peer)));
    }
}
