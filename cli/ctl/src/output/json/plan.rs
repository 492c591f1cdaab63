//! The stable JSON and YAML output of `ctl plan`.
//!
//! Separate from the protobuf types. Fields may be added, never renamed or removed. Called by `command/plan`.

use proto::v1;
use serde::Serialize;

use crate::name::full;

/// What applying would do.
#[derive(Debug, Clone, Serialize)]
pub struct Plan {
    kind: &'static str,
    project: String,
    /// The release number after the apply.
    release: u64,
    /// The current release; 0 for a new project.
    present_release: u64,
    /// The cluster revision that the plan is based on.
    revision: u64,
    changed: bool,
    /// All services; `state` is the planned change.
    items: Vec<Service>,
    /// The predicted steps, in order.
    steps: Vec<Step>,
    /// False if `steps` was cut short.
    complete: bool,
    unplaced: Vec<Unplaced>,
    notices: Vec<String>,
}

#[derive(Debug, Clone, Serialize)]
struct Service {
    name: String,
    state: String,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, Serialize)]
struct Field {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    hidden: bool,
}

#[derive(Debug, Clone, Serialize)]
struct Step {
    step: u32,
    change: String,
    reason: String,
    message: String,
    /// The step happens immediately; other steps depend on earlier ones succeeding.
    at_once: bool,
    /// The step concerns another project.
    elsewhere: bool,
}

#[derive(Debug, Clone, Serialize)]
struct Unplaced {
    name: String,
    state: &'static str,
    reason: String,
    nodes: u32,
    filters: Vec<Filter>,
}

#[derive(Debug, Clone, Serialize)]
struct Filter {
    name: String,
    nodes: u32,
    example: String,
    message: String,
}

// === impl Plan ===

impl Plan {
    pub fn of(project: &str, answer: &v1::PlanProjectResponse) -> Plan {
        let applied = answer.apply.clone().unwrap_or_default();
        let items = applied.services.iter().map(|s| {
            let difference = answer.differences.iter().find(|d| d.service == s.service);
            let fields = difference.map(|d| d.fields.iter().map(field).collect()).unwrap_or_default();
            Service { name: format!("{project}/{}", s.service), state: s.change.clone(), fields }
        });
        let now = answer.changes.iter().map(|c| step(c, true));
        Plan {
            kind: "Plan",
            project: project.to_owned(),
            release: applied.release,
            present_release: answer.present_release,
            revision: answer.revision,
            changed: applied.changed,
            items: items.collect(),
            steps: now.chain(answer.foreseen.iter().map(|c| step(c, false))).collect(),
            complete: !answer.cut,
            unplaced: answer.unplaced.iter().map(unplaced).collect(),
            notices: applied.notices,
        }
    }
}

fn field(f: &v1::FieldChange) -> Field {
    Field { name: f.field.clone(), before: f.before.clone(), after: f.after.clone(), hidden: f.hidden }
}

fn step(c: &v1::PlannedChange, at_once: bool) -> Step {
    Step {
        step: c.step,
        change: c.change.clone(),
        reason: c.kind.clone(),
        message: c.reason.clone(),
        at_once,
        elsewhere: c.elsewhere,
    }
}

fn unplaced(u: &v1::UnplacedSlot) -> Unplaced {
    let filter = |f: &v1::FilterCount| Filter {
        name: f.filter.clone(),
        nodes: f.nodes,
        example: f.example.clone(),
        message: f.refusal.clone(),
    };
    Unplaced {
        name: format!("{}.{}", full(&u.service.clone().unwrap_or_default()), u.slot),
        state: "unplaced",
        reason: u.why.clone(),
        nodes: u.nodes,
        filters: u.filters.iter().map(filter).collect(),
    }
}
