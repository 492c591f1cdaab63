//! Only a node whose directory was reverted is named as such. That no container is stopped for it is `untouched`'s.

use orchestrator::engine::Command;

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

#[derive(Debug)]
pub(super) struct Reverted;

impl Promise for Reverted {
    fn name(&self) -> &'static str {
        "reverted"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        let Fact::Committed { stamped, .. } = fact else { return Ok(()) };
        let Command::ReportConditions { node, conditions } = &stamped.command else { return Ok(()) };
        let was_reverted = world.agents.iter().any(|agent| agent.info.id == *node && agent.reverts > 0);
        if conditions.is_reverted && !was_reverted { Err(format!("{node} was never reverted")) } else { Ok(()) }
    }
}
