//! A node is lost only after its lease ran out: it was silent that long, and the leader was there to hear it. A lost one
//! comes back only by its own word: it was heard after it was found lost.

use orchestrator::engine::plan::Change;
use proto::id::NodeId;
use proto::limits::LEASE_MS;
use std::collections::BTreeMap;

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

#[derive(Debug, Default)]
pub(super) struct Leases {
    /// When each node was last found lost.
    lost_at: BTreeMap<NodeId, u64>,
}

impl Promise for Leases {
    fn name(&self) -> &'static str {
        "leases"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        let Fact::Reconciled { plan, .. } = fact else { return Ok(()) };
        for planned in &plan.changes {
            let (Change::MarkDown { node } | Change::MarkUp { node }) = &planned.change else { continue };
            let Some(agent) = world.agents.iter().position(|a| a.info.id == *node) else { continue };
            let heard = world.leader.beats.get(&agent).copied();
            if matches!(planned.change, Change::MarkUp { .. }) {
                let lost_at = self.lost_at.get(node).copied().unwrap_or(0);
                if heard.is_none_or(|at| at < lost_at) {
                    return Err(format!("{node} is marked up, and was not heard since it was lost"));
                }
                continue;
            }
            self.lost_at.insert(*node, world.now);
            let resumed = Some(world.leader.resumed).filter(|at| *at <= world.now).unwrap_or(0);
            let from = heard.unwrap_or(0).max(resumed).max(world.leader.began);
            if world.now < from + LEASE_MS {
                return Err(format!("{node} is marked down {} ms after it could be heard", world.now - from));
            }
        }
        Ok(())
    }
}
