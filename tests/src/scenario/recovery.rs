//! The commands of a script that begin with `recovery`.

use orchestrator::engine::model::{RecoveryStep, Volume};
use orchestrator::engine::{Command, Leases, Outcome, State, adoption, assignments, endpoints};
use orchestrator::explain::dry_run;
use proto::id::{ServerId, SessionId};

use super::{Done, World};

#[derive(Debug, Default)]
pub(super) struct SavedStates {
    backup: Option<State>,
    /// What the servers had when they were lost. The nodes still have their parts of it.
    lost: Option<State>,
}

impl World {
    pub(super) fn obey_about_recovery(&mut self, words: &[&str]) -> Done {
        match *words {
            ["backup"] => self.saved.backup = Some(self.state.clone()),
            ["restore"] => {
                let backup = self.saved.backup.clone().ok_or("there is no backup")?;
                self.saved.lost = Some(std::mem::replace(&mut self.state, backup));
                self.recover(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
                self.leases = Leases::new_term(&self.state, self.now);
            }
            ["report", ref names @ ..] => names.iter().try_for_each(|name| self.report_inventory(name, true))?,
            ["report-unlabelled", name] => self.report_inventory(name, false)?,
            ["list"] => {
                for adopted in dry_run::adoption(&self.state) {
                    self.say(
                        format!("{} [{}] {}", adopted.service, adopted.nodes.join(" "), adopted.difference).trim_end(),
                    );
                }
            }
            [verb @ ("adopt" | "force")] => {
                self.recover(Command::Recover { step: RecoveryStep::Adopt { force: verb == "force" } });
                self.leases.sync_nodes(&self.state, self.now);
            }
            _ => return Err("no such command".to_owned()),
        }
        Ok(())
    }

    fn report_inventory(&mut self, name: &str, has_labels: bool) -> Done {
        let (id, lost) = (self.id(name)?, self.saved.lost.clone().ok_or("nothing was restored")?);
        let (node, set) = lost.node(id).zip(assignments(&lost, id, SessionId(0))).ok_or("it was no node")?;
        let statuses = lost.tasks_on(id).map(|task| (task.id, task.status.clone())).collect();
        let volumes = lost.volumes().filter(|volume| volume.key.node == id && !volume.removing);
        let labels = |volume: &Volume| {
            has_labels.then(|| (proto::label::PROJECT.to_owned(), volume.key.project.to_string())).into_iter().collect()
        };
        let volumes = volumes.map(|volume| (volume.docker_name.clone(), labels(volume))).collect();
        for command in adoption::report(&self.state, (*node.info).clone(), &set, &endpoints(&lost), &statuses, &volumes)
        {
            self.recover(command);
        }
        Ok(())
    }

    fn recover(&mut self, command: Command) {
        if let Outcome::Rejected(why) = self.command(command) {
            self.say(format!("refused: {why}"));
        }
    }
}
