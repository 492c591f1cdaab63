//! Finds the permissions that a project lacks. An admin is asked once; a deployer is told what to ask for.

use proto::command;
use proto::needs::{self, Grants, Permission};
use proto::spec::ProjectSpec;

use super::cluster::Deployment;
use super::{Purpose, Shipment};
use crate::exit::Failure;
use crate::session::Session;

/// What to grant just before the apply, so that one which fails earlier leaves the permissions as they are.
/// Also whether some are missing even then, which only a plan accepts.
pub fn to_grant(session: &mut Session, shipment: Shipment<'_>, spec: &ProjectSpec) -> Result<(Grants, bool), Failure> {
    let cluster = shipment.cluster;
    let given: Grants = shipment.args.allow.iter().copied().filter(|word| !cluster.granted.contains(word)).collect();
    let usable = if cluster.is_admin { &cluster.granted | &given } else { cluster.granted.clone() };
    let missing = missing(cluster, spec, &usable);
    let words: Grants = missing.iter().map(|(permission, _)| *permission).collect();
    let (project, listed) = (&spec.name, needs::words(&words));
    if missing.is_empty() {
        if !cluster.is_admin && !given.is_empty() {
            session.terminal.notes([format!(
                "--allow {} has no effect, because only an admin can grant permissions",
                needs::words(&given)
            )]);
        }
        return Ok((if cluster.is_admin { given } else { Grants::new() }, false));
    }
    let head = format!("project {project} needs permissions that it does not have");
    let lines = missing.iter().map(|(permission, what)| format!("{permission}: {what}"));
    let hint = match cluster.is_admin {
        true => format!("add {}; the cluster remembers the granted permissions", command!("--allow {}", listed)),
        false => format!("ask an admin to run `{}`", command!("ctl permission grant {} -p {}", listed, project)),
    };
    if shipment.purpose == Purpose::Plan {
        session.terminal.notes([format!("{head}; {hint}")]);
        return Ok((given, true));
    }
    if cluster.is_admin && session.terminal.can_ask {
        session.terminal.say(&format!("{head}:"));
        lines.clone().for_each(|line| session.terminal.say_wrapped("  ", &line));
        if session.agrees("Grant these permissions? Anyone who can deploy this project can then use them on the nodes.")
        {
            return Ok((&given | &words, false));
        }
    }
    Err(Failure::refused(format!("{head}; nothing was applied")).lines(lines).hint(hint))
}

/// What no node allows yet, but some node would with a grant. What none would is for placement to explain.
fn missing(cluster: &Deployment, spec: &ProjectSpec, granted: &Grants) -> Vec<(Permission, String)> {
    let would_help = |permission| {
        let mut policies = cluster.nodes.iter().map(|node| node.policy());
        policies.clone().any(|policy| policy.delegates(permission))
            && !policies.any(|policy| policy.allows(permission, granted))
    };
    let mut missing = Vec::new();
    for (name, service) in &spec.services {
        let asks =
            needs::asks(&service.container, &spec.volumes, &[]).into_iter().filter(|(word, _)| would_help(*word));
        missing.extend(asks.map(|(permission, what)| (permission, format!("{name} requests {what}"))));
    }
    if !cluster.is_admin && cluster.can_ship {
        let asks = needs::missing_grants(spec, cluster.release.as_ref(), granted).into_iter();
        missing.extend(asks.map(|(name, permission, what)| (permission, format!("{name} requests {what}"))));
    }
    missing
}
