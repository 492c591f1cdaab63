//! Every limit of the product in one file, with its unit and its reason.

/// Characters in a name: a DNS label.
pub const NAME_MAX: usize = 63;
/// Bytes of one log entry: bounds the time one append and one resend may take.
pub const LOG_ENTRY_MAX_BYTES: usize = 1 << 20;
/// Bytes of one config or one secret: Swarm's limit, so that files move over unchanged.
pub const BLOB_MAX_BYTES: usize = 500 * 1024;
/// Bytes of one manifest file before it is parsed: whatever is in it, `ctl check` answers within a tenth of a second.
pub const MANIFEST_MAX_BYTES: usize = 640 * 1024;
/// Depth of nesting in a manifest.
pub const MANIFEST_MAX_DEPTH: usize = 64;
/// Services in one project.
pub const SERVICES_PER_PROJECT_MAX: usize = 500;
/// Replicas of one service.
pub const REPLICAS_MAX: u32 = 10_000;
/// Replicas of all services of one project: the leader looks at each in every round, also at those without a node.
pub const PROJECT_REPLICAS_MAX: u64 = 20_000;
/// Releases kept per project.
pub const RELEASES_KEPT: usize = 10;
/// Events kept in State's ring.
pub const EVENTS_KEPT: usize = 10_000;
/// Changes kept in the audit: three months of a hundred a day.
pub const AUDIT_CHANGES_KEPT: usize = 10_000;
/// Secret accesses kept in the audit log.
pub const AUDIT_READS_KEPT: usize = 10_000;
/// Denied calls kept in the audit log; fewer, because anyone with a certificate can cause them.
pub const AUDIT_REFUSALS_KEPT: usize = 1_000;
/// Denied calls audited per caller and minute; the rest are only counted.
pub const AUDIT_REFUSALS_PER_MINUTE: u32 = 10;
/// Characters per field of an audit record.
pub const AUDIT_TEXT_MAX: usize = 200;
/// Audit records per response.
pub const AUDIT_ANSWER_MAX: usize = 5_000;
/// Client sessions whose outcomes are remembered.
pub const CLIENT_SESSIONS_KEPT: usize = 10_000;
/// Outcomes remembered per client session.
pub const OUTCOMES_PER_SESSION_KEPT: usize = 64;
/// Evicted client sessions that are still recognised, so that a late retry is refused and not executed again.
pub const EVICTED_SESSIONS_KEPT: usize = 50_000;
/// Problems collected for one request.
pub const PROBLEMS_MAX: usize = 100;
/// Bytes of a caller's own text that an error repeats.
pub const ECHO_MAX_BYTES: usize = 128;
/// Commands in one log entry.
pub const BATCH_MAX_COMMANDS: usize = 1024;
/// Bytes of commands in one log entry.
pub const BATCH_MAX_BYTES: usize = 512 * 1024;
/// Bytes of one message between servers: several log entries.
pub const PEER_MESSAGE_MAX_BYTES: usize = 16 << 20;
/// Bytes of one gRPC message from an operator or agent.
pub const MESSAGE_MAX_BYTES: usize = 8 << 20;
/// Bytes of one message to an agent or ctl: room for the endpoint table, or the usage samples, of 50 000 tasks.
pub const SERVER_MESSAGE_MAX_BYTES: usize = 64 << 20;
/// Milliseconds without a heartbeat before a node is marked down.
pub const LEASE_MS: u64 = 3_000;
/// Milliseconds between an agent's heartbeats: three fit into a lease.
pub const HEARTBEAT_MS: u64 = 1_000;
/// Longest `lost_after`: a day. `on_lost: wait` is for more.
pub const LOST_AFTER_MAX_MS: u64 = 86_400_000;
/// The lease of a fenced task unless `lost_after` is written.
pub const FENCE_LEASE_DEFAULT_MS: u64 = 10_000;
/// The shortest lease of a fenced task: it has to outlast the election of a leader.
pub const FENCE_LEASE_MIN_MS: u64 = 5_000;
/// Milliseconds before a stopped task's IP address may be reused.
pub const ADDRESS_REST_MS: u64 = 60_000;
/// First delay of a restart that backs off, in milliseconds. The very first restart has none.
pub const RESTART_BACKOFF_FIRST_MS: u64 = 100;
/// Longest delay of a restart that backs off, in milliseconds.
pub const RESTART_BACKOFF_MAX_MS: u64 = 60_000;
/// A container that ran this long, in milliseconds, starts its backoff from the beginning.
pub const RESTART_BACKOFF_RESET_MS: u64 = 60_000;
/// Failures in a row on one node before another node is tried.
pub const ESCALATE_AFTER_FAILURES: u32 = 5;
/// Time to live of a DNS answer in seconds, also of a negative one.
pub const DNS_TTL_S: u32 = 1;
/// Grace before SIGKILL when the manifest does not say, in milliseconds (Compose's default).
pub const STOP_GRACE_DEFAULT_MS: u64 = 10_000;
/// Docker's defaults for a health check.
pub const HEALTH_INTERVAL_DEFAULT_MS: u64 = 30_000;
pub const HEALTH_TIMEOUT_DEFAULT_MS: u64 = 30_000;
pub const HEALTH_RETRIES_DEFAULT: u32 = 3;
/// Shorter than Docker's 5 s, so that readiness is detected quickly.
pub const HEALTH_START_INTERVAL_DEFAULT_MS: u64 = 1_000;
/// The lowest memory limit that Docker accepts.
pub const MEMORY_MIN_BYTES: u64 = 6 << 20;

/// Timeout for a `post_start` hook, so that a hung one is eventually reported.
pub const POST_START_MAX_MS: u64 = 3_600_000;

/// How long a replaced task is out of service discovery before it is stopped. Cached DNS answers live for a second, and
/// connections based on them must still succeed.
pub const DRAIN_DEFAULT_MS: u64 = 2_000;
/// The longest that a drain waits for all nodes to take its task out: one node that hangs must not stop every update.
pub const DEREGISTRATION_MAX_MS: u64 = 30_000;
/// How long a new task must stay ready before its slot counts as updated (Swarm's `monitor`).
pub const UPDATE_MONITOR_DEFAULT_MS: u64 = 5_000;
/// How long a new task of an update may take to become ready after starting; `start_period` is added.
pub const UPDATE_DEADLINE_DEFAULT_MS: u64 = 120_000;

/// Labels that an operator may give one node: all of them are in every snapshot of State.
pub const NODE_LABELS_MAX: usize = 64;
/// Bytes of the key of a node's label.
pub const NODE_LABEL_KEY_MAX_BYTES: usize = 128;
/// Bytes of the value of a node's label.
pub const NODE_LABEL_VALUE_MAX_BYTES: usize = 256;

/// Most servers of a cluster that an agent remembers.
pub const SERVERS_KNOWN_MAX: usize = 32;
/// Servers that were removed and are remembered: 8 bytes each in every snapshot of State.
pub const REMOVED_SERVERS_KEPT: usize = 1_000;
/// Nodes that were removed and are remembered: 8 bytes each in every snapshot of State.
pub const REMOVED_NODES_KEPT: usize = 1_000;

/// Maximum size of a join token file, including whitespace. Anything larger is the wrong file.
pub const JOIN_TOKEN_MAX_BYTES: usize = 4 * 1024;
/// Bytes that the names of all volumes and host paths of a cluster may take: about 3 000 names. Each node may be asked
/// for all of them, and its answer is one log entry.
pub const DATA_NAMES_MAX_BYTES: usize = 256 * 1024;
/// What each name counts towards `DATA_NAMES_MAX_BYTES` besides its length: the fields beside it in an inventory.
pub const DATA_NAME_OVERHEAD_BYTES: usize = 64;
/// Bytes of an inventory for volumes that nobody asked for, about a thousand; and as much again for Compose's containers.
pub const INVENTORY_EXTRA_MAX_BYTES: usize = 128 * 1024;
/// Foreign containers that an inventory lists for one volume.
pub const INVENTORY_USERS_MAX: usize = 8;
/// Projects and foreign writers that an admin can allow for one volume.
pub const VOLUME_GRANTS_MAX: usize = 100;

/// Nodes that keep each shipped image and uploaded directory, so that it survives the loss of any one.
pub const ARTIFACT_COPIES: usize = 2;
/// Shipped images and large directories of one project: ten releases of 200 services that all change every time.
pub const ARTIFACTS_PER_PROJECT_MAX: usize = 2_000;
/// Layers of a shipped image. Docker itself stops at 127.
pub const ARTIFACT_LAYERS_MAX: usize = 256;
/// Platforms of a shipped image.
pub const ARTIFACT_PLATFORMS_MAX: usize = 8;
/// Uncompressed bytes of one layer.
pub const LAYER_MAX_BYTES: u64 = 64 << 30;
/// Bytes of the files that a build reads from one context.
pub const BUILD_CONTEXT_MAX_BYTES: u64 = 10 << 30;
/// Bytes of the files of one uploaded directory. Each task unpacks a copy.
pub const UPLOAD_MAX_BYTES: u64 = 2 << 30;
/// Files and directories in one uploaded directory.
pub const UPLOAD_ENTRIES_MAX: usize = 200_000;
/// Bytes of the file times of one upload, which every task carries: 12 for each of 1 024 files.
pub const UPLOAD_TIMES_MAX_BYTES: usize = 12 * 1024;
/// Stored secrets of one project; and as many registry logins, and pulled images that wait for an apply.
pub const PROJECT_SETTINGS_MAX: usize = 500;
/// Bytes of a registry's password. Cloud registries use tokens of a few thousand.
pub const PASSWORD_MAX_BYTES: usize = 16 * 1024;
/// Routes of a host that its node reports.
pub const NODE_ROUTES_MAX: usize = 256;
/// The addresses that a node reports besides its first.
pub const NODE_ADDRESSES_MAX: usize = 32;

/// The alert channels of a cluster, and its silences.
pub const ALERT_CHANNELS_MAX: usize = 100;
pub const SILENCES_MAX: usize = 1_000;
pub const CHANNEL_URL_MAX_BYTES: usize = 4_096;

/// Bytes of a maintenance message: a few sentences.
pub const MAINTENANCE_MAX_BYTES: usize = 1_000;
/// Bytes of the maintenance messages of all services of one project, which every node holds in memory.
pub const PROJECT_MAINTENANCE_MAX_BYTES: usize = 32_000;

/// Image names of one project that are checked for updates. Each costs a lookup a day, and registries limit those.
pub const CHECKED_IMAGES_MAX: usize = 100;
