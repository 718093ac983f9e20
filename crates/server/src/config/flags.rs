//! The flags of etcd 3.7, a line each: what a flag takes, its default, and its text in `--help`.
//!
//! [`Config`] has a field for each line. `data_dir` is set by `--data-dir` or by the environment
//! variable `ETCD_DATA_DIR`. `--help` prints the flags in the order of the lines.

use super::gates::FeatureGates;
use super::values::{ClusterState, Fallback, Millis, Origins, V2Stages, Value};
use crate::auto_compaction::Retention;
use quorate_go::peer_urls::InitialCluster;
use quorate_go::url::Url;
use std::path::PathBuf;
use std::time::Duration;
use tracing::Level;

/// Flags of something that this server does not have. The text of such a flag says what.
pub const WITHOUT_EFFECT: &str = "Taken, and without effect here";

/// Flags that are refused when they are set: nobody should rely on a setting that is not used.
pub const NOT_SERVED: &str = "Known, and refused when set, since they are not served yet";

/// A line of the table.
pub struct Flag {
    /// The heading in `--help` that the flag stands under.
    pub section: &'static str,
    /// The flag's field of [`Config`].
    pub field: &'static str,
    /// What `--help` shows as the value.
    pub takes: &'static str,
    pub default: &'static str,
    pub help: &'static str,
    /// Reads a value into the flag's field, or says what is wrong with it.
    pub set: fn(&mut Config, &str) -> Result<(), String>,
    pub is_given: fn(&Config) -> bool,
}

impl Flag {
    /// The flag on the command line, without its dashes in front.
    pub fn name(&self) -> String {
        self.field.replace('_', "-")
    }

    /// The environment variable that stands in for the flag.
    pub fn variable(&self) -> String {
        format!("ETCD_{}", self.field.to_uppercase())
    }

    /// Whether the flag alone, without a value, means `true`.
    pub fn is_bool(&self) -> bool {
        self.takes == bool::TAKES
    }
}

macro_rules! flags {
    ($($section:expr => {
        $($field:ident: $type:ty = $default:literal $(, $help:literal)?;)*
    })*) => {
        /// The settings of a server.
        #[derive(Clone, Debug)]
        pub struct Config {
            $($($(#[doc = $help])? pub $field: $type,)*)*
            /// Which flags were set, on the command line or by the environment.
            pub given: Given,
            /// The members that `initial_cluster` names; this member alone where it names none.
            pub initial_members: InitialCluster,
            /// What `auto_compaction_mode` and `auto_compaction_retention` say together.
            pub retention: Option<Retention>,
            /// Variables that set a flag, with their values.
            pub used_variables: Vec<(String, String)>,
            /// Other variables that begin with `ETCD_`.
            pub unknown_variables: Vec<(String, String)>,
        }

        #[derive(Clone, Debug, Default)]
        pub struct Given {
            $($(pub $field: bool,)*)*
        }

        impl Default for Config {
            fn default() -> Config {
                Config {
                    $($($field: Value::parse($default).expect(stringify!($field)),)*)*
                    given: Given::default(),
                    initial_members: InitialCluster::of_one("", Vec::new()),
                    retention: None,
                    used_variables: Vec::new(),
                    unknown_variables: Vec::new(),
                }
            }
        }

        pub const FLAGS: &[Flag] = &[$($(Flag {
            section: $section,
            field: stringify!($field),
            takes: <$type>::TAKES,
            default: $default,
            help: concat!($($help)?),
            set: |config, text| {
                config.$field = Value::parse(text)?;
                config.given.$field = true;
                Ok(())
            },
            is_given: |config| config.given.$field,
        },)*)*];
    };
}

flags! {
    "Who this is, and where it keeps its data" => {
        name: String = "default", "human-readable name of this member";
        data_dir: PathBuf = "", "data directory; NAME.etcd where it is not set";
        wal_dir: Option<PathBuf> = "", "directory of the log, where it is not in the data directory";
    }
    "Where it listens, and what it tells others of itself" => {
        listen_client_urls: Vec<Url> = "http://localhost:2379", "where clients are listened to";
        advertise_client_urls: Vec<Url> = "http://localhost:2379", "client URLs that clients are told";
        listen_client_http_urls: Vec<Url> = "", "where HTTP clients are listened to; the client URLs then speak gRPC alone";
        listen_metrics_urls: Vec<Url> = "", "where metrics and health are served besides";
        listen_peer_urls: Vec<Url> = "http://localhost:2380", "where peers are listened to";
        initial_advertise_peer_urls: Vec<Url> = "http://localhost:2380", "peer URLs that other members are told";
    }
    "TLS for clients; changed files are used without a restart" => {
        cert_file: Option<PathBuf> = "", "certificate for https and unixs client URLs, followed by its intermediates";
        key_file: Option<PathBuf> = "", "private key of --cert-file";
        trusted_ca_file: Option<PathBuf> = "", "CAs; every client must show a certificate of one of them";
        client_cert_auth: bool = "false", "demand a certificate of every client; without --trusted-ca-file, the system's CAs count";
        client_crl_file: Option<PathBuf> = "", "list of revoked client certificates";
        client_cert_allowed_hostname: Vec<String> = "", "a client's certificate must be valid for one of these hosts";
        auto_tls: bool = "false", "generate a self-signed certificate for the client URLs: encrypts, and proves nothing";
    }
    "TLS between members; changed files are used without a restart" => {
        peer_cert_file: Option<PathBuf> = "", "certificate for https peer URLs, followed by its intermediates";
        peer_key_file: Option<PathBuf> = "", "private key of --peer-cert-file";
        peer_client_cert_file: Option<PathBuf> = "", "certificate for connections to other members, in place of --peer-cert-file";
        peer_client_key_file: Option<PathBuf> = "", "private key of --peer-client-cert-file";
        peer_trusted_ca_file: Option<PathBuf> = "", "CAs; every member must show a certificate of one of them";
        peer_client_cert_auth: bool = "false", "demand a certificate at the peer port; without --peer-trusted-ca-file, the system's CAs count";
        peer_crl_file: Option<PathBuf> = "", "list of revoked certificates of members";
        peer_cert_allowed_cn: Vec<String> = "", "a member's certificate must have one of these common names";
        peer_cert_allowed_hostname: Vec<String> = "", "a member's certificate must be valid for one of these hosts";
        peer_skip_client_san_verification: bool = "false", "accept members from addresses that their certificates do not name";
        peer_auto_tls: bool = "false", "generate a self-signed certificate for the peer URLs: encrypts, and proves nothing";
    }
    "TLS at all ports" => {
        tls_min_version: String = "TLS1.2", "TLS1.2 or TLS1.3";
        tls_max_version: String = "", "TLS1.2 or TLS1.3";
        cipher_suites: Vec<String> = "", "cipher suites of TLS 1.2, by Go's names";
        self_signed_cert_validity: u64 = "1", "years for which generated certificates are valid";
    }
    "Beginning a cluster" => {
        initial_cluster: String = "", "members of a new cluster, as NAME=URL,...";
        initial_cluster_state: ClusterState = "new", "new, or existing to join";
        initial_cluster_token: String = "etcd-cluster", "token of a new cluster";
        force_new_cluster: bool = "false", "make a cluster of this member alone";
        strict_reconfig_check: bool = "true", "refuse changes of membership that risk the quorum";
        max_learners: i64 = "1", "most learners";
        max_apply_gap: u64 = "5000", "entries committed and not applied before writes are refused";
    }
    "Looking after the cluster" => {
        raft_read_timeout: Duration = "5s", "longest silence of another member's connection (at least 5s)";
        raft_write_timeout: Duration = "5s", "longest time for another member to take what is sent to it (at least 5s)";
        corrupt_check_time: Duration = "0s", "time between checks against other members";
        compact_hash_check_time: Duration = "1m0s", "time between checks of compaction hashes";
        downgrade_check_time: Duration = "5s", "time between checks of a downgrade";
    }
    "How much it keeps" => {
        quota_backend_bytes: i64 = "0", "size of the database that raises the space alarm (0: 2 GiB; negative: none)";
        auto_compaction_mode: String = "periodic", "what the retention counts: periodic (time) or revision";
        auto_compaction_retention: String = "0", "history that automatic compaction keeps: hours, a duration (90m), or revisions (0: no compaction)";
        compaction_batch_limit: i64 = "0", "rows of a step of compaction (0: 10000)";
        compaction_sleep_interval: Duration = "0s", "pause between two steps of compaction";
        bootstrap_defrag_threshold_megabytes: u64 = "0", "free megabytes that make a defragmentation at start worth it";
        snapshot_count: u64 = "10000", "entries applied between two snapshot records";
        snapshot_catchup_entries: u64 = "5000", "entries kept in memory below a snapshot";
        max_snapshots: usize = "5", "snapshot files to keep (0: all)";
        max_wals: usize = "5", "log segments to keep (0: all)";
    }
    "What clients may do" => {
        max_request_bytes: usize = "1572864", "largest request";
        max_txn_ops: usize = "128", "most operations of a transaction";
        max_concurrent_streams: u32 = "4294967295", "most streams of a client connection (0: no limit)";
        grpc_keepalive_min_time: Duration = "5s", "shortest time between a client's pings";
        grpc_keepalive_interval: Duration = "2h0m0s", "silence of a client after which it is pinged (0: 2h)";
        grpc_keepalive_timeout: Duration = "20s", "time for a client to answer a ping";
        watch_progress_notify_interval: Duration = "10m0s", "time after which a quiet watcher is told so";
        enable_grpc_gateway: bool = "true", "serve JSON under /v3";
        cors: Origins = "*", "web pages that may use the JSON gateway, by their URLs; where it is not set, every page may read and none from elsewhere may write";
        host_whitelist: String = "*", "names by which HTTP clients may call this server";
    }
    "What it logs and shows" => {
        log_level: Level = "info", "debug, info, warn, error, panic or fatal";
        log_format: String = "json", "json or console";
        log_outputs: String = "default", "default, stdout, stderr, or files";
        warning_apply_duration: Duration = "100ms", "slowest apply that is not worth a warning";
        warning_unary_request_duration: Duration = "300ms", "slowest request that is not worth a warning";
        metrics: String = "basic", "basic or extensive";
    }
    "Elections and commits" => {
        heartbeat_interval: Millis = "100", "milliseconds between heartbeats (one tick)";
        election_timeout: Millis = "1000", "milliseconds without a leader before an election";
        pre_vote: bool = "true", "ask before an election";
        initial_election_tick_advance: bool = "true", "begin with most of the election timeout passed";
        backend_batch_interval: Duration = "0s", "longest time between two commits (0: 100ms)";
        backend_batch_limit: i64 = "0", "writes that make a commit due (0: 10000)";
        unsafe_no_fsync: bool = "false", "do not sync the log: a crash may lose acknowledged writes";
        feature_gates: FeatureGates = "", "features to switch on or off, as NAME=true,...";
    }
    WITHOUT_EFFECT => {
        backend_bbolt_freelist_type: String = "map", "free pages are found at start and kept in memory";
        socket_reuse_address: bool = "false", "listeners always set SO_REUSEADDR";
        discovery_dial_timeout: Duration = "2s", "no discovery";
        discovery_request_timeout: Duration = "5s", "no discovery";
        discovery_keepalive_time: Duration = "2s", "no discovery";
        discovery_keepalive_timeout: Duration = "6s", "no discovery";
        discovery_insecure_transport: bool = "true", "no discovery";
        discovery_insecure_skip_tls_verify: bool = "false", "no discovery";
        discovery_fallback: Fallback = "exit", "no discovery";
        v2_deprecation: V2Stages = "write-only", "there is no v2 API";
        client_cert_file: Option<PathBuf> = "", "the JSON gateway opens no connection to its own member";
        client_key_file: Option<PathBuf> = "", "the JSON gateway opens no connection to its own member";
        auth_token: String = "simple", "no authentication";
        bcrypt_cost: u64 = "10", "no authentication";
        auth_token_ttl: u64 = "300", "no authentication";
        logger: String = "zap", "there is one logger";
        distributed_tracing_address: String = "localhost:4317", "tracing is off";
        distributed_tracing_service_name: String = "etcd", "tracing is off";
        distributed_tracing_instance_id: String = "", "tracing is off";
        distributed_tracing_sampling_rate: i64 = "0", "tracing is off";
    }
    // Each default is empty or false, which stays allowed.
    NOT_SERVED => {
        memory_mlock: bool = "false";
        socket_reuse_port: bool = "false";
        discovery: String = "";
        discovery_token: String = "";
        discovery_endpoints: String = "";
        discovery_cert: String = "";
        discovery_key: String = "";
        discovery_cacert: String = "";
        discovery_user: String = "";
        discovery_password: String = "";
        discovery_proxy: String = "";
        discovery_srv: String = "";
        discovery_srv_name: String = "";
        enable_pprof: bool = "false";
        enable_log_rotation: bool = "false";
        log_rotation_config_json: String = "";
        enable_distributed_tracing: bool = "false";
        config_file: String = "";
    }
}
