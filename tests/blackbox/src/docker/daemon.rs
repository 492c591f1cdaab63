//! A program of somebody else that runs in a test's network namespace, and ends when it is dropped.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::netns::Netns;

const STOPS_WITHIN: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct Daemon(Child);

impl Daemon {
    /// Runs a command line in `dir`, with its output in the file `log` there.
    pub fn start(net: &Netns, dir: &Path, log: &str, line: &str) -> Daemon {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", net.path())).args(["setpriv", "--pdeathsig", "TERM", "sh", "-c"]);
        command.arg(format!("exec {line} >{log} 2>&1")).current_dir(dir).stdin(Stdio::null());
        Daemon(command.spawn().expect("nsenter starts"))
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        // Gitea can hang in its graceful shutdown.
        let asked = Instant::now();
        while matches!(self.0.try_wait(), Ok(None)) && asked.elapsed() < STOPS_WITHIN {
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
