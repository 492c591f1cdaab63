//! A node is named as reverted only if it was, and always if it lost a set that it had confirmed to the present leader.
//! That no container is stopped for it is `untouched`'s.

use std::collections::BTreeMap;

use orchestrator::engine::Command;
use orchestrator::engine::model::EventKind;
use proto::revision::Revision;

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

#[derive(Debug, Default)]
pub(super) struct Reverted {
    /// How many reverts of each agent were looked at.
    counted: BTreeMap<usize, u64>,
    /// The agents that must be named, with the leader's term and the set that they lost.
    unnamed: BTreeMap<usize, (u64, Revision)>,
}

impl Promise for Reverted {
    fn name(&self) -> &'static str {
        "reverted"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        let saved = |agent: usize| world.agents[agent].disk.assignments.as_ref().map(|set| set.revision);
        for (at, agent) in world.agents.iter().enumerate().filter(|(_, agent)| agent.reverts > 0) {
            if self.counted.insert(at, agent.reverts) != Some(agent.reverts) {
                let lost = world.leader.confirmed.get(&at).filter(|confirmed| saved(at) < Some(**confirmed));
                self.unnamed.extend(lost.map(|lost| (at, (world.leader.term, *lost))));
            }
        }
        self.unnamed.retain(|_, (term, _)| world.leader.leads && *term == world.leader.term);
        match fact {
            Fact::Committed { before, stamped, after, .. } => {
                let node = match &stamped.command {
                    Command::ReportConditions { node, conditions } if conditions.is_reverted => *node,
                    Command::NoteNodeRevert { node } => *node,
                    _ => return Ok(()),
                };
                let at = world.agents.iter().position(|agent| agent.info.id == node && agent.reverts > 0);
                let at = at.ok_or_else(|| format!("{node} was never reverted"))?;
                if after.events_after(before.events_made()).any(|(_, event)| event.kind == EventKind::NodeReverted) {
                    self.unnamed.remove(&at);
                }
                Ok(())
            }
            Fact::Rested { agent, .. } if !world.leader.has_proposals() => match self.unnamed.get(agent) {
                Some((_, lost)) if saved(*agent) >= Some(*lost) => {
                    Err(format!("agent {agent} had lost set {lost} and has caught up, but no event names it"))
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}
