//! A wall clock that is wrong for some processes alone, through libfaketime. The machine's clock is never set.

use std::path::{Path, PathBuf};

use rustix::process::Pid;

pub const DAY_S: i64 = 86_400;
pub const YEAR_S: i64 = 365 * DAY_S;

/// Its offset from the machine's clock is kept in a file. Monotonic clocks are not changed.
#[derive(Debug, Clone)]
pub struct WallClock {
    file: PathBuf,
}

impl WallClock {
    /// A clock that is right at first.
    pub fn in_file(file: PathBuf) -> WallClock {
        let clock = WallClock { file };
        clock.set_offset(0);
        clock
    }

    /// The environment of a program that is to use this clock.
    #[track_caller]
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
        assert!(Path::new(&library).exists(), "{library} is missing: install libfaketime");
        let switches = ["FAKETIME_CACHE_DURATION", "FAKETIME_DONT_FAKE_MONOTONIC", "FAKETIME_DISABLE_SHM"];
        let paths = [("LD_PRELOAD", library), ("FAKETIME_TIMESTAMP_FILE", self.file.display().to_string())];
        paths.into_iter().chain(switches.map(|name| (name, "1".to_owned()))).collect()
    }

    /// Running programs follow within two seconds.
    pub fn set_offset(&self, seconds: i64) {
        // A program that read a half-written file would exit.
        let next = self.file.with_extension("next");
        std::fs::write(&next, format!("{seconds:+}")).expect("a writable directory");
        std::fs::rename(next, &self.file).expect("a writable directory");
    }
}

/// Unlinks the shared memory that older versions of libfaketime leave behind when a process is killed.
pub fn remove_shared_memory(pid: Pid) {
    for name in ["faketime_shm", "sem.faketime_sem"] {
        let _ = std::fs::remove_file(format!("/dev/shm/{name}_{}", pid.as_raw_nonzero()));
    }
}
