//! Orphaned containers: stops those whose task has already ended, and keeps and reports the rest.

use proto_model::assignment::Verdict;

use super::draft::Draft;
use crate::plan::Change;
use crate::reason::Reason;

pub(super) fn pass(draft: &mut Draft<'_>) {
    for node in draft.state.nodes().filter(|n| n.is_up()) {
        for orphan in &node.conditions.strangers {
            if node.verdicts.contains_key(&orphan.container_id) {
                continue;
            }
            let may_be_newer = draft.state.recovery().is_some_and(|recovery| orphan.task < recovery.first_task)
                || draft.state.lineage().may_have_skipped(orphan.task);
            let was_ours =
                !may_be_newer && orphan.task < draft.state.next_task() && draft.state.task(orphan.task).is_none();
            let (verdict, reason) =
                if was_ours { (Verdict::Stop, Reason::StoppedBefore) } else { (Verdict::Keep, Reason::NeverMade) };
            let change = Change::DecideOrphan {
                node: node.info.id,
                container: orphan.container_id.clone(),
                verdict: Some(verdict),
            };
            draft.change(change, Vec::new(), reason);
        }
        let gone = node.verdicts.keys().filter(|id| !node.conditions.strangers.iter().any(|s| s.container_id == **id));
        for container in gone {
            let change = Change::DecideOrphan { node: node.info.id, container: container.clone(), verdict: None };
            draft.change(change, Vec::new(), Reason::ContainerGone);
        }
    }
}
