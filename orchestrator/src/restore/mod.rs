//! The subcommands of `orchestrator` that prepare the data directory of a stopped server, and exit.
//!
//! Nothing is changed unless the source can be read and the sealing key fits. Called by `program`.

pub mod backup_file;
mod replay;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use proto::id::{ClusterId, ServerId};
use proto::ranges::{Cidr, Ranges};

use crate::engine::apply::trust_nodes_since;
use crate::engine::model::{Asker, RecoveryStep};
use crate::engine::{CONTENTS, Command, Outcome, Stamped, State, apply};
use crate::pki::sealer::Sealer;
use crate::raft::disk;
use crate::raft::{Clock, OfflineLog, SystemClock};

pub use replay::{DATA_DIR, SEAL_KEY, recover_command};

#[derive(Debug, Subcommand)]
pub enum Preparation {
    /// Make this the only server, with the state of a backup
    Restore {
        file: PathBuf,
        /// Send no alerts and exports, and start no jobs and backups on a schedule
        #[arg(long)]
        rehearsal: bool,
        #[command(flatten)]
        key: KeyChoice,
    },
    /// Make this the only server, with the state that it has
    ///
    /// Prints the host names of the other servers, which have to join again. Then start the server, and run `ctl cluster
    /// adopt`.
    Recover {
        /// Leave out the commands of this log entry that the server keeps crashing on; can be repeated
        #[arg(long, value_name = "N")]
        skip_entry: Vec<u64>,
        #[command(flatten)]
        key: KeyChoice,
    },
    /// Make this the only server of a cluster whose state is lost, to adopt what its nodes run
    Rebuild { cluster: ClusterId, containers: Cidr, services: Cidr },
    /// Move this server's data and sealing key aside, so that it can join as a new one
    Reset,
}

#[derive(Debug, Args)]
pub struct KeyChoice {
    /// Make a new sealing key and certificate authority: secrets are dropped, and everybody has to join again
    #[arg(long)]
    new_key: bool,
}

/// Returns what to tell the operator.
pub fn run(preparation: &Preparation, data_dir: &Path, seal_key: &Path) -> anyhow::Result<Vec<String>> {
    let log = OfflineLog::open(data_dir)?;
    let (mut before_gap, mut others) = (None, Vec::new());
    let (mut state, new_key) = match preparation {
        Preparation::Restore { file, key, .. } => (backup_file::read(file)?, key.new_key),
        Preparation::Recover { .. } if crate::servers::fenced(data_dir).is_some() => bail!(
            "this server is fenced (excluded from the cluster), because its state is damaged or out of date. Run \
             the recovery on another server. If no other server is left, restore a backup. As a last resort, \
             delete {} and try again",
            data_dir.join(crate::servers::FENCED).display()
        ),
        Preparation::Recover { skip_entry, key } => {
            let replayed = replay::own_log(&log, skip_entry, &recover_command(data_dir, seal_key, false))?;
            (before_gap, others) = (replayed.before_gap, other_servers(&replayed.state, log.server_id()));
            (replayed.state, key.new_key)
        }
        Preparation::Rebuild { cluster, containers, services } => {
            let (mut state, ranges) = (State::empty(), Ranges { containers: *containers, services: *services }.into());
            change(&mut state, Command::Bootstrap { cluster: *cluster, ranges })?;
            (state, false)
        }
        Preparation::Reset => return Ok(kept([log.move_aside()?, move_key_aside(seal_key)?])),
    };
    ensure!(
        state.cluster().is_some(),
        "{} contains no cluster data; run the recovery on a server that still has its data, or restore a backup",
        data_dir.display()
    );
    if !new_key {
        check_key(&state, seal_key)?;
    }
    let server = ServerId(getrandom::u64().map_err(|e| anyhow::anyhow!("cannot generate a server id: {e}"))?.max(1));
    let restore = Command::Recover { step: RecoveryStep::Restore { server, new_key } };
    let commands = match preparation {
        Preparation::Restore { rehearsal: true, .. } => {
            vec![Command::RaiseVersion { to: CONTENTS }, restore, Command::Recover { step: RecoveryStep::Rehearse }]
        }
        _ => vec![restore],
    };
    commands.into_iter().try_for_each(|command| change(&mut state, command))?;
    if let Some(before) = &before_gap {
        trust_nodes_since(&mut state, before);
    }
    let old_key = if new_key { move_key_aside(seal_key)? } else { None };
    Sealer::open(seal_key, true)?;
    let aside = log.replace(server, state)?;
    others.iter().for_each(|name| println!("{name}"));
    Ok(kept([aside, old_key]))
}

/// Their host names. A server without an address is the one that an interrupted restore has made.
fn other_servers(state: &State, own: Option<ServerId>) -> Vec<String> {
    let others = state.servers().filter(|server| Some(server.info.id) != own && !server.info.peers.is_empty());
    others.map(|server| server.info.hostname.replace(char::is_control, " ")).collect()
}

fn change(state: &mut State, command: Command) -> anyhow::Result<()> {
    let by = Some(Asker { who: "local".to_owned(), from: String::new(), project: None });
    match apply(state, &Stamped { at: state.clock(), wall: SystemClock::default().wall(), request: None, by, command })
    {
        Outcome::Rejected(why) => bail!(why),
        _ => Ok(()),
    }
}

fn check_key(state: &State, path: &Path) -> anyhow::Result<()> {
    let Some(needed) = state.key_in_use() else { return Ok(()) };
    let sealer = path.exists().then(|| Sealer::open(path, false)).transpose()?;
    ensure!(
        sealer.is_some_and(|sealer| sealer.holds(needed)),
        "the secrets and the certificate authority are encrypted with key {needed}, which is not in {}. Copy the \
         key file to that path, with mode 0600. If the key is lost, add --new-key: the secrets are then deleted, \
         and all hosts and operators must join again",
        path.display()
    );
    Ok(())
}

fn move_key_aside(path: &Path) -> anyhow::Result<Option<PathBuf>> {
    if !path.exists() {
        return Ok(None);
    }
    let aside = disk::unused_path(|number| path.with_added_extension(format!("before-{number}")));
    std::fs::rename(path, &aside).with_context(|| format!("cannot move {} aside", path.display()))?;
    Ok(Some(aside))
}

fn kept(paths: [Option<PathBuf>; 2]) -> Vec<String> {
    paths
        .into_iter()
        .flatten()
        .map(|path| format!("kept the previous data in {}; delete that data once the cluster works", path.display()))
        .collect()
}
