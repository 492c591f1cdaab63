//! Reads the kernel's log for the containers that its OOM killer has hit.
//!
//! Docker learns of a kill from the container's cgroup, which may be gone before a starved containerd has read it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read, Seek, SeekFrom};

use rustix::fs::{Mode, OFlags};

/// The kernel refuses a buffer that is smaller than the record.
const RECORD_MAX_BYTES: usize = 8_192;
/// Records that one call reads, in case the kernel writes faster.
const RECORDS_MAX: usize = 100_000;
/// All are forgotten when there are more.
const VICTIMS_MAX: usize = 1_000;
const ID_DIGITS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct OomKills {
    log: Option<File>,
    /// By container id: the end of the run that was hit, once Docker has shown it.
    victims: BTreeMap<String, Option<String>>,
}

impl OomKills {
    /// Knows of no kill if the log cannot be read, as without `CAP_SYSLOG`.
    pub(super) fn from_now_on() -> OomKills {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let log = rustix::fs::open("/dev/kmsg", flags, Mode::empty()).ok().map(File::from);
        OomKills { log: log.filter(|mut log| log.seek(SeekFrom::End(0)).is_ok()), victims: BTreeMap::new() }
    }

    /// Whether a process was killed in the container's run that ended at `finished_at`. Must be asked of each run.
    pub(super) fn have_hit(&mut self, container: &str, finished_at: &str) -> bool {
        self.read();
        let run = self.victims.get_mut(container);
        run.is_some_and(|run| run.get_or_insert_with(|| finished_at.to_owned()) == finished_at)
    }

    fn read(&mut self) {
        let mut record = [0; RECORD_MAX_BYTES];
        for _ in 0..RECORDS_MAX {
            match self.log.as_ref().map(|mut log| log.read(&mut record)) {
                Some(Ok(length @ 1..)) => self.note(&String::from_utf8_lossy(&record[..length])),
                // The kernel has overwritten records that were not read.
                Some(Err(error)) if error.kind() == ErrorKind::BrokenPipe => {}
                _ => return,
            }
        }
    }

    fn note(&mut self, record: &str) {
        // What a program writes to the log has another priority.
        let text = record.strip_prefix("6,").and_then(|rest| rest.split_once(';'));
        let fields = text.and_then(|(_, text)| text.strip_prefix("oom-kill:")).unwrap_or_default();
        let cgroup = fields.split(',').find_map(|field| field.strip_prefix("task_memcg=")).unwrap_or_default();
        for id in cgroup.split(|c: char| !c.is_ascii_hexdigit()).filter(|word| word.len() == ID_DIGITS) {
            if self.victims.len() >= VICTIMS_MAX {
                self.victims.clear();
            }
            self.victims.insert(id.to_owned(), None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(cpuset: &str, cgroup: &str) -> String {
        format!(
            "6,812,273396802,-;oom-kill:constraint=CONSTRAINT_NONE,nodemask=(null),cpuset={cpuset},mems_allowed=0,\
             global_oom,task_memcg={cgroup},task=tail,pid=883,uid=0\n"
        )
    }

    #[test]
    fn a_kill_belongs_to_the_next_exit_of_its_victim() {
        let [victim, trigger] = ["c2", "ab"].map(|digits| digits.repeat(32));
        for cgroup in [format!("/system.slice/docker-{victim}.scope"), format!("/docker/{victim}/init")] {
            let mut kills = OomKills::default();
            kills.note(&record(&trigger, &cgroup));
            assert!(!kills.have_hit(&trigger, "first"), "it only asked for the memory");
            assert!(kills.have_hit(&victim, "first") && kills.have_hit(&victim, "first"));
            assert!(!kills.have_hit(&victim, "second"));
            kills.note(&record("/", &cgroup).replacen("6,", "14,", 1));
            assert!(!kills.have_hit(&victim, "second"), "a program wrote that");
            kills.note(&record("/", &cgroup));
            assert!(kills.have_hit(&victim, "third"));
        }
    }

    #[test]
    fn only_so_many_victims_are_remembered() {
        let mut kills = OomKills::default();
        (0..=VICTIMS_MAX).for_each(|n| kills.note(&record("/", &format!("/docker/{n:064x}"))));
        assert!(kills.victims.len() <= VICTIMS_MAX && kills.have_hit(&format!("{VICTIMS_MAX:064x}"), "first"));
    }
}
