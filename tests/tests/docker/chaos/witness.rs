//! Who ran when, as the containers themselves tell it: five times a second each appends a line to one shared file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use tests::docker::dev::service;

/// The service of which no two containers may ever run at once.
pub const FENCED: &str = "fenced";

/// A service that writes `SERVICE RUN DATA UPTIME`. RUN is new at each start, DATA whenever its volume is empty.
pub fn witnessed(name: &str, dir: &Path, has_volume: bool, more: &str) -> String {
    let data = if has_volume { "[ -s /data/id ] || echo $run >/data/id; read data </data/id" } else { "data=-" };
    let script = format!(
        "read run </proc/sys/kernel/random/uuid; {data}; trap exit TERM; \
         while read up idle </proc/uptime; do echo {name} $run $data $up >>/witness/log; sleep 0.2; done"
    );
    let volume = if has_volume { ", 'data:/data'" } else { "" };
    let (dir, fence) = (dir.display(), if name == FENCED { ", on_lost: fence" } else { "" });
    // All hosts see the same directory.
    let mounts =
        format!("    volumes: ['{dir}:/witness'{volume}]\n    x-wherry: {{shared_storage: ['{dir}']{fence}}}\n");
    service(name, &script, &format!("    user: '0'\n{mounts}{more}"))
}

pub struct Witness {
    log: BufReader<File>,
    unfinished: String,
    data: BTreeMap<String, String>,
    /// The runs of the fenced service, in order.
    fenced: Vec<String>,
}

impl Witness {
    pub fn new(dir: &Path) -> Witness {
        std::fs::create_dir_all(dir).and_then(|()| File::create(dir.join("log"))).expect("a writable directory");
        let log = BufReader::new(File::open(dir.join("log")).expect("it was made"));
        Witness { log, unfinished: String::new(), data: BTreeMap::new(), fenced: Vec::new() }
    }

    /// The runs that have written since the last call, but for the fenced service's. Checks what must always hold.
    pub fn runs(&mut self) -> BTreeSet<String> {
        let mut runs = BTreeSet::new();
        while self.log.read_line(&mut self.unfinished).is_ok() && self.unfinished.ends_with('\n') {
            let line = std::mem::take(&mut self.unfinished);
            let [name, run, data, _] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("torn line: {line}") };
            assert_eq!(
                self.data.entry(name.to_owned()).or_insert_with(|| data.to_owned()),
                data,
                "an empty twin: {line}"
            );
            if name != FENCED {
                runs.insert(format!("{name} {run}"));
            } else if self.fenced.last().is_none_or(|last| last != run) {
                assert!(self.fenced.iter().all(|earlier| earlier != run), "a fenced task ran twice: {line}");
                self.fenced.push(run.to_owned());
            }
        }
        runs
    }

    pub fn fenced_starts(&self) -> usize {
        self.fenced.len()
    }

    /// Returns the runs since the last call, and waits for so many that write from now on.
    pub fn past_and_present(&mut self, count: usize) -> [BTreeSet<String>; 2] {
        let (past, mut present) = (self.runs(), BTreeSet::new());
        tests::docker::until_true("all containers write", || {
            present.extend(self.runs());
            present.len() >= count
        });
        [past, present]
    }
}
