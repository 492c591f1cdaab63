//! The State version that introduced each feature. A command that needs a newer version than State's is rejected.

/// The newest version of State that this program understands.
pub const STATE_VERSION: u32 = 13;
/// The version of an empty State. Every log begins with `Bootstrap` and a raise to `FIRST_RELEASE` or later.
pub const FIRST_VERSION: u32 = 1;
/// The oldest version that was released. Versions below it have no rules of their own.
pub const FIRST_RELEASE: u32 = 9;
/// State tracks each slot's anonymous volumes.
pub const SLOT_VOLUMES: u32 = 10;
/// A writable host path can be given as the reason for a stop-first update.
pub const HOST_PATHS: u32 = 10;
/// Nodes can be removed.
pub const NODE_REMOVAL: u32 = 10;
/// Drains, rebalancing, the brake, fences, and the settings of the cluster.
pub const FAILOVER: u32 = 10;
/// Restores, adoption, and the comparison of State between servers.
pub const RECOVERY: u32 = 10;
/// Wall time follows the leader's current clock instead of the highest time seen so far.
pub const PRESENT_WALL: u32 = 10;
/// A failing health check does not fail a never-ready task before its start deadline.
pub const SLOW_STARTS: u32 = 10;
/// An event is recorded when a task is killed after its stop grace period.
pub const KILLS: u32 = 10;
/// Node conditions include DNS problems.
pub const NETWORK_CONDITIONS: u32 = 10;
/// A node's facts include its WireGuard key.
pub const WIREGUARD: u32 = 10;
/// Changing a service's reservations replaces its tasks.
pub const RESERVATIONS: u32 = 10;
/// Services can be stopped, started, restarted and run once.
pub const LIFECYCLE: u32 = 10;
/// Programs have tokens.
pub const PROGRAM_TOKENS: u32 = 10;
/// Request ids belong to their caller, carry no time, and are compared with the request's content.
pub const REQUESTS_BY_CALLER: u32 = 10;
/// Every server reads operator certificates with a P-256 key.
pub const P256_KEYS: u32 = 10;
/// The gateway has settings and certificates.
pub const GATEWAY: u32 = 10;
/// Releases pin their images.
pub const IMAGES: u32 = 10;
/// The version that gives a node a suffix if its name is taken.
pub const UNIQUE_NODE_NAMES: u32 = 10;
/// Nodes report inventories, and data is identified by its name on a node instead of by its key in the manifest.
pub const INVENTORIES: u32 = 11;
/// Artifacts, the settings of projects, the routes of nodes, `node.role`, and fixed addresses outside the cluster's range.
pub const SHIPPING: u32 = 11;
/// Nodes report that their host shuts down.
pub const SHUTDOWNS: u32 = 11;
/// Tasks that do not run while their node's Docker Engine is down are replaced.
pub const ENGINE_LOSS: u32 = 11;
/// An undo skips releases that never served, and can be for a whole project.
pub const UNDO_TO_SERVED: u32 = 11;
/// A new constraint that a running task breaks starts an update.
pub const CONSTRAINTS_MOVE: u32 = 11;
/// An adoption drops routes for hosts that another service serves.
pub const ROUTE_CLASHES: u32 = 11;
/// Alerts, the conditions that they need from nodes, and the nodes' health URL.
pub const ALERTS: u32 = 11;
/// Exports, and what clients of discovery APIs register.
pub const EXPORTS: u32 = 11;
/// Rules that keep projects apart, the dates of names on shared networks, and all addresses of a node.
pub const ISOLATION: u32 = 11;

/// Jobs, standby copies and backups.
pub const SCHEDULES: u32 = 11;
/// The published console with its sessions, and who made a release.
pub const CONSOLE: u32 = 11;
/// Autoscaling, canary updates, affinities and quotas.
pub const SCALING: u32 = 11;
/// Each project has a share of the pools, the events, the audit and the alert queues. Events name their project.
pub const POOLS: u32 = 12;
/// A project records when it was created, which sets its history on the nodes apart from that of a deleted one.
pub const PROJECT_CREATION: u32 = 12;
/// A service waits for the nodes' reports about the data of services that must run on its node.
pub const COMPANIONS: u32 = 12;
/// A run waits until the services that it depends on are awake, and a service with local data can sleep.
pub const SLEEP_WITH_JOBS_AND_DATA: u32 = 12;
/// An apply replaces the tasks that wait for another try at a missing host path.
pub const HOST_PATH_RETRIES: u32 = 12;
/// An upload has the modification times of its files.
pub const FILE_TIMES: u32 = 12;
/// Projects store variables, and containers refer to sealed ones.
pub const VARIABLES: u32 = 12;
/// A release records its commit, and an apply can be limited to some services.
pub const RELEASE_SOURCES: u32 = 12;
/// An export can join the lines of a stack trace.
pub const MULTILINE: u32 = 12;
/// A canary update counts 4xx responses.
pub const CLIENT_ERRORS: u32 = 12;
/// Failing requests are recorded as incidents, and can roll an update back.
pub const INCIDENTS: u32 = 12;
/// A completed task records the data that it ran on, and a move through ctl keeps a volume's content.
pub const COMPLETIONS: u32 = 12;
/// A person or program can have roles in several projects, and the scopes of an OpenID Connect sign-in can be chosen.
pub const SEVERAL_ROLES: u32 = 12;
/// The autoscaler records that its metric cannot be read.
pub const UNREADABLE_METRICS: u32 = 12;
/// A schedule can have `L`, the last day of the month.
pub const LAST_DAY: u32 = 12;
/// A job's run with another command does not count as a run of the job.
pub const OTHER_COMMANDS: u32 = 12;
/// A volume's content has an identity, which its copies record. Nodes report their standby copies, and rollbacks bring
/// the settings of copies back.
pub const CONTENTS: u32 = 12;
/// The nodes can answer for a delegated DNS zone, and challenges can be published at Cloudflare.
pub const DNS_ZONE: u32 = 12;
/// Projects are deployed from Git repositories.
pub const SOURCES: u32 = 12;
/// An update can start the next replica while earlier ones are still monitored.
pub const OVERLAP: u32 = 12;
/// Projects have previews.
pub const PREVIEWS: u32 = 12;
/// A Git source keeps the warnings of its commit, prunes, fetches submodules, and deploys the running commit again.
pub const UNATTENDED: u32 = 13;
/// No writer starts beside a service that has left the file, and a removed service serves until its successor is ready.
pub const RENAMES: u32 = 13;
/// Two routes for the same requests are found also if one lists several hosts.
pub const DUPLICATE_HOSTS: u32 = 13;
/// A release records which changes of the stored variables it has, and a committed `.env` counts below them.
pub const VARIABLE_CHANGES: u32 = 13;
/// An admin can choose a preview's link and a label for pull requests. Drafts give way, and one without a place is told.
pub const PREVIEW_CHOICES: u32 = 13;
/// A built image records its inputs, and a container can mount one.
pub const BUILD_INPUTS: u32 = 13;
/// Previews and replicas of a lower priority give way to promotions, restores and moves, and previews share a part of
/// their project's pools.
pub const GIVING_WAY: u32 = 13;
/// History and Git sources belong to a project's identity, and its previews are deleted with it.
pub const PROJECT_IDENTITY: u32 = 13;
/// Seeds and restore tests take only a volume's own snapshots, a test can be empty, and a rollback restores all protection.
pub const OWN_SNAPSHOTS: u32 = 13;
/// An adoption keeps references to named middlewares, and marks the variables that differ from what runs.
pub const ADOPTED_REFERENCES: u32 = 13;
/// Tokens and console links record who made them, and when they were last used.
pub const ISSUERS: u32 = 13;
/// A stopped service can have a message for its visitors.
pub const MAINTENANCE: u32 = 13;
/// A path that has worked and now fails is an incident, and an incident records the app's own 503 with `Retry-After`.
pub const BROKEN_PATHS: u32 = 13;
/// An update can overlap although the service writes data.
pub const OVERLAPPING_WRITERS: u32 = 13;
/// A project remembers the notices of its last apply, and those about data come first.
pub const KNOWN_NOTICES: u32 = 13;
/// Incidents and failed updates record which services were down. Crash loops, failures of tasks, stops of services and
/// faults of hosts record their times.
pub const OUTAGES: u32 = 13;
/// `on_errors` works for a service without a route, by the errors of the services that depend on it.
pub const GUARDED_BACKENDS: u32 = 13;
/// A node records its machine, and the other machines that ask to act as it.
pub const MACHINES: u32 = 13;
/// The clone of a server's host is recorded as an event.
pub const SERVER_CLONES: u32 = 13;
/// State follows the jumps of the leader's wall clock, and nothing expires because of a short one.
pub const CLOCK_JUMPS: u32 = 13;
/// Each leader skips revisions and task ids, and a node that has seen a skipped one pauses the cluster.
pub const LINEAGE: u32 = 13;
/// Volumes have marks, by which a node that was reverted to a snapshot is noticed.
pub const REVERTED_NODES: u32 = 13;
/// A follower keeps the standby copy of a PostgreSQL database in sync.
pub const SYNC_STANDBY: u32 = 13;
/// A backup ships PostgreSQL's write-ahead log, and can be restored to a time.
pub const WAL_ARCHIVE: u32 = 13;
/// Registries are checked for newer images, which `auto_update` installs. A rollback rejects the digests that it leaves.
pub const IMAGE_UPDATES: u32 = 13;
/// A deleted volume is set aside for a while, and can be recovered.
pub const DELETED_VOLUMES: u32 = 13;
/// State knows which services call each other and which calls fail, and previews and builds from Git are restricted.
pub const CALLS: u32 = 13;
/// A node says when Docker hangs for lack of memory, and the kills that end this count as crashes.
pub const MEMORY_STALLS: u32 = 13;
