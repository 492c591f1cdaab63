//! The agent's persistent state: node identity, assignment set, per-task state (`Memory`) and endpoint table.
//!
//! # Guarantees
//! Writes are atomic and durable: temporary file, fsync, rename, fsync of the directory. A lock keeps a second agent
//! out. Files of a newer version are refused, never rewritten. A corrupt file is moved aside and reported as lost.
//!
//! # Format
//! A line `MAGIC VERSION DIGEST` precedes the JSON. If there are `later_fields`, the line goes on with their digest,
//! their JSON, and `DIGEST` again: the agent of version 0.4.0 reads its third word, and ctl its last.
//!
//! # Caveats
//! Calls block on the disk; async callers use `spawn_blocking`.

use proto::assignment::AssignmentSet;
use proto::digest::sha256_hex;
use proto::endpoint::EndpointTable;
use proto::id::NodeId;
use proto::machine_file::{MACHINE_FILE, MachineFile, this_machine};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::clock::Clock;
use crate::engine::Memory;
use crate::later_fields;

/// File format version.
const VERSION: u32 = 1;
const OFFERED_TOKEN: &str = "offered-token";
const MAGIC: &str = "wherry-agent-ledger";

#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    #[error("cannot {what} {path}: {cause}")]
    Disk { what: &'static str, path: PathBuf, cause: io::Error },
    #[error("another agent uses {dir}; stop that agent, or give this agent its own directory with --data-dir")]
    InUse { dir: PathBuf },
    #[error(
        "{path} has format version {version}, but this agent only supports versions up to {VERSION}; upgrade the \
     agent"
    )]
    Newer { path: PathBuf, version: u32 },
    #[error("{path} does not contain a node id; restore the file, or remove the whole directory to join as a new node")]
    NoIdentity { path: PathBuf },
    #[error("cannot write {path}: {cause}")]
    Encode { path: PathBuf, cause: serde_json::Error },
}

/// The content of a state file. The methods are not generic, so that their code is compiled only in this crate.
pub trait Record: Sized {
    fn to_json(&self) -> serde_json::Result<Vec<u8>>;
    fn from_json(json: &[u8]) -> serde_json::Result<Self>;
}

macro_rules! records {
    ($($name:ty),+) => {$(
        impl Record for $name {
            fn to_json(&self) -> serde_json::Result<Vec<u8>> {
                serde_json::to_vec(self)
            }

            fn from_json(json: &[u8]) -> serde_json::Result<Self> {
                serde_json::from_slice(json)
            }
        }
    )+};
}

records!(AssignmentSet, EndpointTable, Memory);

/// The result of loading a state file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredFile<T> {
    Absent,
    /// The file was corrupt and has been moved aside.
    Lost,
    Whole(T),
}

impl<T> StoredFile<T> {
    pub fn whole(self) -> Option<T> {
        match self {
            StoredFile::Whole(value) => Some(value),
            StoredFile::Absent | StoredFile::Lost => None,
        }
    }
}

/// An agent's data directory, locked.
#[derive(Debug)]
pub struct Ledger {
    dir: PathBuf,
    _lock: File,
}

impl Ledger {
    /// Opens the directory, makes it (0700) when it is absent, and locks it.
    pub fn open(dir: &Path) -> Result<Ledger, LedgerError> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(disk("make", dir))?;
        fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).map_err(disk("restrict", dir))?;
        let path = dir.join("lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(disk("open", &path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Ledger { dir: dir.to_owned(), _lock: lock }),
            Err(fs::TryLockError::WouldBlock) => Err(LedgerError::InUse { dir: dir.to_owned() }),
            Err(fs::TryLockError::Error(cause)) => Err(LedgerError::Disk { what: "lock", path, cause }),
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The node's id, generated at random and persisted on first use.
    pub fn node_id(&self) -> Result<NodeId, LedgerError> {
        let path = self.dir.join("node-id");
        match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map_err(|_| LedgerError::NoIdentity { path }),
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => {
                let drawn = getrandom::u64().map_err(|e| LedgerError::Disk {
                    what: "generate a node id for",
                    path: path.clone(),
                    cause: io::Error::other(e.to_string()),
                })?;
                let id = NodeId(drawn.max(1));
                self.replace("node-id", format!("{id}\n").as_bytes())?;
                Ok(id)
            }
            Err(cause) => Err(LedgerError::Disk { what: "read", path, cause }),
        }
    }

    /// The most recently accepted assignment set.
    pub fn assignments(&self) -> Result<StoredFile<AssignmentSet>, LedgerError> {
        self.load("assignments.json")
    }

    /// Persists an assignment set; durable on return.
    pub fn keep_assignments(&self, set: &AssignmentSet) -> Result<(), LedgerError> {
        self.save("assignments.json", set)
    }

    pub fn memory(&self) -> Result<StoredFile<Memory>, LedgerError> {
        self.load("memory.json")
    }

    /// Loads the per-task state after an agent restart. `told`: the highest incarnation of this node's tasks that the
    /// servers reported, used if the state file was lost.
    pub fn restore_memory(&self, set: Option<&AssignmentSet>, told: u32, clock: Clock) -> Result<Memory, LedgerError> {
        let (now, wall) = (clock.now(), clock.wall());
        let memory = match self.memory()? {
            StoredFile::Whole(memory) => memory.restored(set, now, wall),
            StoredFile::Absent if set.is_none() => Memory::default(),
            StoredFile::Absent | StoredFile::Lost => Memory::after_loss(wall, told),
        };
        // Persist before reporting anything, so that counters still advance after another crash. A full disk is not
        // fatal.
        if let Err(error) = self.keep_memory(&memory) {
            tracing::error!(%error, "cannot save the task state to disk; containers keep running, but \
                restart counts may be lost");
        }
        Ok(memory)
    }

    pub fn keep_memory(&self, memory: &Memory) -> Result<(), LedgerError> {
        self.save("memory.json", memory)
    }

    /// The last persisted endpoint table, which lets DNS work before a server is reachable.
    pub fn endpoints(&self) -> Result<StoredFile<EndpointTable>, LedgerError> {
        self.load("endpoints.json")
    }

    pub fn keep_endpoints(&self, table: &EndpointTable) -> Result<(), LedgerError> {
        self.save("endpoints.json", table)
    }

    pub fn key(&self) -> Result<Option<Vec<u8>>, LedgerError> {
        self.bytes("identity.key")
    }

    /// Persists the private key with mode 0600.
    pub fn keep_key(&self, pkcs8: &[u8]) -> Result<(), LedgerError> {
        self.replace("identity.key", pkcs8)
    }

    pub fn identity(&self) -> Result<Option<Vec<u8>>, LedgerError> {
        self.bytes("identity.json")
    }

    /// Persists the identity with mode 0600.
    pub fn keep_identity(&self, bytes: &[u8]) -> Result<(), LedgerError> {
        self.replace("identity.json", bytes)
    }

    /// The file with the join token that the server on this host offered last.
    pub fn offered_token(&self) -> PathBuf {
        self.dir.join(OFFERED_TOKEN)
    }

    pub fn keep_offered_token(&self, token: &str) -> Result<(), LedgerError> {
        self.replace(OFFERED_TOKEN, token.as_bytes())
    }

    /// Records that this machine uses the directory, or why it was refused. A full disk only costs a wait at a start.
    pub fn keep_machine(&self, refusal: Option<&str>) {
        let file = MachineFile { machine: this_machine(), refusal: refusal.map(str::to_owned) };
        if MachineFile::read(&self.dir).as_ref() != Some(&file)
            && let Err(error) = self.replace(MACHINE_FILE, &file.to_bytes())
        {
            tracing::warn!(%error, "cannot record which machine uses this directory");
        }
    }

    /// A number that only a revert of this directory lowers; 0 if it cannot be read.
    pub fn mark(&self) -> u64 {
        fs::read_to_string(self.dir.join("mark")).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }

    pub fn keep_mark(&self, mark: u64) -> Result<(), LedgerError> {
        self.replace("mark", format!("{mark}\n").as_bytes())
    }

    /// The server addresses last learned from the cluster.
    pub fn servers(&self) -> Result<Vec<String>, LedgerError> {
        let text = String::from_utf8(self.bytes("servers")?.unwrap_or_default()).unwrap_or_default();
        Ok(text.lines().map(str::to_owned).collect())
    }

    pub fn keep_servers(&self, servers: &[String]) -> Result<(), LedgerError> {
        self.replace("servers", format!("{}\n", servers.join("\n")).as_bytes())
    }

    fn bytes(&self, name: &str) -> Result<Option<Vec<u8>>, LedgerError> {
        let path = self.dir.join(name);
        match fs::read(&path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(cause) => Err(LedgerError::Disk { what: "read", path, cause }),
        }
    }

    fn save<T: Record>(&self, name: &str, value: &T) -> Result<(), LedgerError> {
        let split = value.to_json().and_then(later_fields::split);
        let (body, later) = split.map_err(|cause| LedgerError::Encode { path: self.dir.join(name), cause })?;
        let digest = sha256_hex(&body);
        let later = later.map(|later| format!(" {} {later} {digest}", sha256_hex(later.as_bytes())));
        let mut bytes = format!("{MAGIC} {VERSION} {digest}{}\n", later.unwrap_or_default()).into_bytes();
        bytes.extend_from_slice(&body);
        self.replace(name, &bytes)
    }

    fn load<T: Record>(&self, name: &str) -> Result<StoredFile<T>, LedgerError> {
        let path = self.dir.join(name);
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|mut file| file.read_to_end(&mut bytes)) {
            Ok(_) => {}
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(StoredFile::Absent),
            Err(cause) => return Err(LedgerError::Disk { what: "read", path, cause }),
        }
        match parse(&bytes) {
            Parsed::Whole(value) => Ok(StoredFile::Whole(value)),
            Parsed::Newer(version) => Err(LedgerError::Newer { path, version }),
            Parsed::Damaged(cause) => {
                tracing::error!(path = %path.display(), cause, "a state file is corrupt; \
                    the agent renames it to *.damaged and recovers by itself, but restart counts may be lost");
                let aside = self.dir.join(format!("{name}.damaged"));
                fs::rename(&path, &aside).map_err(disk("move aside", &path))?;
                Ok(StoredFile::Lost)
            }
        }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), LedgerError> {
        let path = self.dir.join(name);
        let beside = self.dir.join(format!("{name}.new"));
        let mut file = OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(true)
            .mode(0o600)
            .open(&beside)
            .map_err(disk("write", &beside))?;
        file.write_all(bytes).map_err(disk("write", &beside))?;
        file.sync_all().map_err(disk("sync", &beside))?;
        fs::rename(&beside, &path).map_err(disk("replace", &path))?;
        File::open(&self.dir).and_then(|dir| dir.sync_all()).map_err(disk("sync", &self.dir))
    }
}

enum Parsed<T> {
    Whole(T),
    Newer(u32),
    Damaged(String),
}

fn parse<T: Record>(bytes: &[u8]) -> Parsed<T> {
    let Some(end) = bytes.iter().position(|b| *b == b'\n') else { return Parsed::Damaged("missing header".into()) };
    let (head, body) = (String::from_utf8_lossy(&bytes[..end]), &bytes[end + 1..]);
    let mut words = head.splitn(5, ' ');
    let (magic, version, digest) = (words.next(), words.next().and_then(|v| v.parse::<u32>().ok()), words.next());
    match (magic, version, digest) {
        (Some(MAGIC), Some(version), _) if version > VERSION => Parsed::Newer(version),
        (Some(MAGIC), Some(_), Some(digest)) if digest == sha256_hex(body) => {
            let read = match (words.next(), words.next().and_then(|rest| rest.rsplit_once(' '))) {
                (None, _) => T::from_json(body),
                (Some(digest), Some((later, _))) if digest == sha256_hex(later.as_bytes()) => {
                    later_fields::join(body, later).and_then(|whole| T::from_json(&whole))
                }
                _ => return Parsed::Damaged("checksum mismatch".into()),
            };
            read.map_or_else(|cause| Parsed::Damaged(cause.to_string()), Parsed::Whole)
        }
        (Some(MAGIC), Some(_), Some(_)) => Parsed::Damaged("checksum mismatch".into()),
        _ => Parsed::Damaged("invalid header".into()),
    }
}

fn disk(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> LedgerError + use<> {
    let path = path.to_owned();
    move |cause| LedgerError::Disk { what, path, cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::TaskMemory;
    use proto::id::TaskId;

    fn memory(floor: u32) -> Memory {
        Memory { floor, ..Memory::default() }
    }

    #[test]
    fn what_was_kept_is_read_by_the_next_agent() {
        let dir = tempfile::tempdir().unwrap();
        let first = Ledger::open(dir.path()).unwrap();
        let id = first.node_id().unwrap();
        assert_eq!(first.memory().unwrap(), StoredFile::Absent);
        first.keep_memory(&memory(1)).unwrap();
        first.keep_memory(&memory(2)).unwrap();
        drop(first);
        let second = Ledger::open(dir.path()).unwrap();
        assert_eq!(second.node_id().unwrap(), id);
        assert_eq!(second.memory().unwrap(), StoredFile::Whole(memory(2)));
        let mode = fs::metadata(dir.path().join("memory.json")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::metadata(dir.path()).unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn later_fields_are_kept_where_an_earlier_version_does_not_look() {
        use proto::inventory::DataCheck;
        use proto::spec::Mount;
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(dir.path()).unwrap();
        let mut task = crate::engine::world::assignment(17, "web", 1, "app");
        (task.fingerprints.settings, task.kept_paths) = (u64::MAX, ["/a b".to_owned()].into());
        task.data_checks = vec![DataCheck { is_reverted: true, ..DataCheck::default() }];
        let mount = r#"{"source":{"image":{"reference":"app","image_id":"built"}},"target":"/a","read_only":true}"#;
        std::sync::Arc::make_mut(&mut task.container).mounts.push(serde_json::from_str::<Mount>(mount).unwrap());
        let mut table = EndpointTable::default();
        let gateway = std::sync::Arc::make_mut(&mut table.gateway);
        (gateway.health_port, gateway.middleware_fingerprints) = (80, vec![7]);
        let mut service = proto::endpoint::ServiceEndpoints::default();
        service.network.maintenance = "back\nsoon".to_owned();
        table.services.insert(task.service.clone(), service.into());
        let set = AssignmentSet {
            cluster: proto::id::ClusterId(1),
            epoch: table.epoch,
            node: NodeId(1),
            session: proto::id::SessionId(1),
            revision: table.revision,
            network: serde_json::from_str(r#"{"subnet":"10.0.0.0","prefix":24,"gateway":"10.0.0.1"}"#).unwrap(),
            tasks: [(task.task, task)].into(),
            forwards: Vec::new(),
            verdicts: Default::default(),
            remove_volumes: Vec::new(),
            keep_removed_as: Default::default(),
            asked_data: Default::default(),
            hold_volumes: Default::default(),
        };
        ledger.keep_assignments(&set).unwrap();
        ledger.keep_endpoints(&table).unwrap();
        assert_eq!(
            (ledger.assignments().unwrap().whole(), ledger.endpoints().unwrap().whole()),
            (Some(set), Some(table))
        );
        for name in ["assignments.json", "endpoints.json"] {
            let text = fs::read_to_string(dir.path().join(name)).unwrap();
            let (head, json) = text.split_once('\n').unwrap();
            let digest = sha256_hex(json.as_bytes());
            assert!(head.starts_with(&format!("{MAGIC} 1 {digest} ")) && head.ends_with(&digest), "{head}");
            for later in ["fingerprints", "kept_paths", "is_reverted", "built", "maintenance"] {
                assert!(!json.contains(later), "{later} in {json}");
            }
        }
    }

    #[test]
    fn two_agents_cannot_share_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let first = Ledger::open(dir.path()).unwrap();
        assert!(matches!(Ledger::open(dir.path()), Err(LedgerError::InUse { .. })));
        drop(first);
        assert!(Ledger::open(dir.path()).is_ok());
    }

    #[test]
    fn a_half_written_successor_is_never_read() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(dir.path()).unwrap();
        ledger.keep_memory(&memory(1)).unwrap();
        fs::write(dir.path().join("memory.json.new"), b"wherry-agent-led").unwrap();
        assert_eq!(ledger.memory().unwrap(), StoredFile::Whole(memory(1)));
        ledger.keep_memory(&memory(2)).unwrap();
        assert_eq!(ledger.memory().unwrap(), StoredFile::Whole(memory(2)));
    }

    #[test]
    fn every_cut_and_every_flipped_byte_is_noticed_and_put_aside() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(dir.path()).unwrap();
        ledger.keep_memory(&memory(7)).unwrap();
        let path = dir.path().join("memory.json");
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            fs::write(&path, &whole[..at]).unwrap();
            assert_eq!(ledger.memory().unwrap(), StoredFile::Lost, "cut at {at}");
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            fs::write(&path, &flipped).unwrap();
            match ledger.memory() {
                Ok(StoredFile::Lost) => assert!(!path.exists()),
                // A flip in the version makes it a later one, or an earlier one of the same form.
                Ok(StoredFile::Whole(read)) => assert_eq!(read, memory(7), "flip at {at}"),
                Err(LedgerError::Newer { .. }) => {}
                other => panic!("flip at {at}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_later_version_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(dir.path()).unwrap();
        let path = dir.path().join("memory.json");
        fs::write(&path, "wherry-agent-ledger 2 whatever\n{}").unwrap();
        let error = ledger.memory().unwrap_err().to_string();
        assert!(error.contains("version 2") && error.contains("upgrade the agent"), "{error}");
        assert!(path.exists());
    }

    #[test]
    fn a_spoilt_identity_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(dir.path()).unwrap();
        fs::write(dir.path().join("node-id"), "").unwrap();
        assert!(matches!(ledger.node_id(), Err(LedgerError::NoIdentity { .. })));
    }

    #[test]
    fn what_is_restored_is_kept_before_anything_is_told_from_it() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(dir.path()).unwrap();
        let mut memory = Memory::default();
        memory.tasks.insert(TaskId(1), TaskMemory::default());
        ledger.keep_memory(&memory).unwrap();
        let told = || {
            let memory = ledger.restore_memory(None, 0, Clock::real()).unwrap();
            memory.tasks[&TaskId(1)].status.sequence
        };
        // Killed before it wrote anything again.
        let (first, second) = (told(), told());
        assert!(second > first, "{first} {second}");
    }
}
