//! The State that `recover` starts from: the server's own log, without the entries that an admin leaves out.

use std::path::Path;

use anyhow::bail;
use proto::command;

use crate::raft::{OfflineLog, Replayed};

pub const DATA_DIR: &str = "/var/lib/wherry/server";
pub const SEAL_KEY: &str = "/etc/wherry/seal.key";

/// The command that recovers the server with these files. The host commands know two layouts, and no dev cluster.
pub fn recover_command(data_dir: &Path, seal_key: &Path, is_dev: bool) -> String {
    let [data_dir, seal_key] = [data_dir, seal_key].map(|path| std::path::absolute(path).unwrap_or(path.to_owned()));
    let is_layout = |dir: &&Path| data_dir == dir.join("server") && seal_key == dir.join("keys/seal.key");
    let line = match data_dir.parent().filter(is_layout) {
        _ if data_dir == Path::new(DATA_DIR) && seal_key == Path::new(SEAL_KEY) => command!("wherry server recover"),
        Some(dir) if !is_dev => command!("wherry server recover --dir {}", dir.display()),
        _ => {
            command!("wherry orchestrator --data-dir {} --seal-key {} recover", data_dir.display(), seal_key.display())
        }
    };
    line.into()
}

/// Prints its findings at once, because the process may not survive the next entry.
pub(super) fn own_log(log: &OfflineLog, skip: &[u64], recover: &str) -> anyhow::Result<Replayed> {
    if let Some(state) = log.state_without_log()? {
        return Ok(Replayed::whole(state));
    }
    let replay = log.replay()?;
    if replay.blamed.commands.iter().any(|command| !skip.contains(&command.entry())) {
        eprintln!("warning: {}", replay.blamed.advice(recover).unwrap_or_default());
    }
    let replayed = replay.run(skip)?;
    if let Some(entry) = skip.iter().find(|entry| replayed.left_out.iter().all(|command| command.entry() != **entry)) {
        bail!(
            "nothing was changed, because this server does not crash on entry {entry}. Start the server again, or \
             repeat this command without `{}`",
            command!("--skip-entry {}", entry)
        );
    }
    report(&replayed).iter().for_each(|line| eprintln!("{line}"));
    Ok(replayed)
}

fn report(replayed: &Replayed) -> Vec<String> {
    let mut lines = Vec::from_iter(replayed.left_out.iter().map(|command| format!("leaving out {command}")));
    if !replayed.refused.is_empty() {
        lines.push("these later changes do not apply; some may also have been refused when they were made:".to_owned());
    } else if !lines.is_empty() {
        lines.push("no later change is refused".to_owned());
    }
    let refused = replayed.refused.iter().map(|(command, why)| format!("  {command}: {why}"));
    lines.extend(refused.map(|line| line.replace(char::is_control, " ")));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_fits_the_servers_files() {
        let of = |data: &str, key: &str, is_dev| recover_command(data.as_ref(), key.as_ref(), is_dev);
        assert_eq!(of(DATA_DIR, SEAL_KEY, false), "wherry server recover");
        assert_eq!(of("/a b/server", "/a b/keys/seal.key", false), "wherry server recover --dir '/a b'");
        let direct = "wherry orchestrator --data-dir /d/server --seal-key /d/keys/seal.key recover";
        assert_eq!(of("/d/server", "/d/keys/seal.key", true), direct);
        assert_eq!(of("/data", "/key", false), "wherry orchestrator --data-dir /data --seal-key /key recover");
    }
}
