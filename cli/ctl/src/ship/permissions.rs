//! Finds the permissions that a project lacks. An admin is asked once; a deployer is told what to ask for.

use std::collections::BTreeSet;

use proto::needs::{self, Grants, Permission};
use proto::route::is_label_proxy;
use proto::spec::ProjectSpec;
use proto::{command, v1};

use super::cluster::Deployment;
use super::{Purpose, Shipment};
use crate::exit::Failure;
use crate::notice::NoticeKind;
use crate::session::Session;

/// What a spec needs beyond the permissions that its project has.
#[derive(Debug)]
pub struct Needed {
    /// What to grant just before the apply, so that one which fails earlier leaves the permissions as they are.
    pub to_grant: Grants,
    /// What is missing even then, each with a setting that needs it.
    missing: Vec<(Permission, String)>,
}

impl Needed {
    pub fn of(session: &mut Session, shipment: Shipment<'_>, spec: &ProjectSpec) -> Needed {
        let cluster = shipment.cluster;
        let mut to_grant: Grants =
            shipment.args.allow.iter().copied().filter(|word| !cluster.granted.contains(word)).collect();
        let usable = if cluster.is_admin { &cluster.granted | &to_grant } else { cluster.granted.clone() };
        let missing = missing(cluster, spec, &usable);
        let previews_grant = shipment.purpose == Purpose::Plan && !missing.is_empty();
        if !cluster.is_admin && !previews_grant && !to_grant.is_empty() {
            let words = needs::words(&std::mem::take(&mut to_grant));
            let text = format!("--allow {words} has no effect, because only an admin can grant permissions");
            session.terminal.notice(NoticeKind::FlagIgnored, text);
        }
        Needed { to_grant, missing }
    }

    pub fn all(&self) -> Grants {
        &self.to_grant | &self.words()
    }

    fn words(&self) -> Grants {
        self.missing.iter().map(|(permission, _)| *permission).collect()
    }

    /// Offers an admin at a terminal to grant what is missing.
    pub fn ask(&mut self, session: &mut Session, cluster: &Deployment) {
        let Some(obstacle) = self.obstacle(cluster).filter(|_| cluster.is_admin && session.terminal.can_ask) else {
            return;
        };
        session.terminal.say(&format!("{}:", obstacle.message));
        obstacle.detail.iter().for_each(|line| session.terminal.say_wrapped("  ", line));
        if session.agrees("Grant these permissions? Anyone who can deploy this project can then use them on the nodes.")
        {
            *self = Needed { to_grant: self.all(), missing: Vec::new() };
        }
    }

    pub fn obstacle(&self, cluster: &Deployment) -> Option<Failure> {
        self.missing.first()?;
        let (project, listed) = (&cluster.project, needs::words(&self.words()));
        let mut failure = Failure::refused(format!("project {project} needs permissions that it does not have"));
        for word in self.words() {
            let requests = self.missing.iter().filter(|(permission, _)| *permission == word);
            failure.detail.push(format!("{word} allows {}", allows(word)));
            failure.detail.extend(requests.map(|(_, what)| format!("  {what}")));
        }
        Some(failure.hint(match cluster.is_admin {
            true => format!("add {}; the cluster remembers the granted permissions", command!("--allow {}", listed)),
            false => format!("ask an admin to run `{}`", command!("ctl permission grant {} -p {}", listed, project)),
        }))
    }
}

/// What the project must be granted for this spec.
pub fn lacking(cluster: &Deployment, spec: &ProjectSpec) -> Vec<v1::NeededPermission> {
    let mut missing = missing(cluster, spec, &cluster.granted);
    let proxy = |spec: &ProjectSpec| {
        spec.services.iter().find(|(_, it)| is_label_proxy(&it.container.image)).map(|(name, _)| name.to_string())
    };
    if !cluster.granted.contains(&Permission::CrossProject) && cluster.release.as_ref().and_then(proxy).is_none() {
        let what = |name| format!("{name} is a reverse proxy, which ends the label-based routes of all projects");
        missing.extend(proxy(spec).map(|name| (Permission::CrossProject, what(name))));
    }
    let needed = |word: Permission| {
        let requests = missing.iter().filter(|(permission, _)| *permission == word).map(|(_, what)| what.clone());
        let requests = BTreeSet::from_iter(requests).into_iter().collect();
        v1::NeededPermission { name: word.to_string(), allows: allows(word).to_owned(), requests }
    };
    Grants::from_iter(missing.iter().map(|(permission, _)| *permission)).into_iter().map(needed).collect()
}

/// All that a grant allows, which is usually more than the Compose file requests.
fn allows(permission: Permission) -> &'static str {
    match permission {
        Permission::Privileged => "running containers without isolation, which is equivalent to root on the node",
        Permission::Devices => "using any device of a node, including its disks",
        Permission::Capabilities => "adding any Linux capability, some of which give root on the node",
        Permission::NetRaw => "sending packets that pretend to come from other containers",
        Permission::SecurityOpt => "replacing or turning off seccomp, AppArmor and SELinux profiles",
        Permission::HostPaths => "reading and writing any file of a node, which is nearly equivalent to root",
        Permission::EngineSocket => {
            "controlling Docker and all its containers, which is equivalent to root on the node"
        }
        Permission::HostPid => "seeing and signalling all processes of a node",
        Permission::HostIpc => "using the shared memory and message queues of a node",
        Permission::HostUts => "sharing the namespace that holds a node's hostname",
        Permission::HostUserns => "running as a node's own users where Docker would remap them",
        Permission::HostCgroup => "seeing the cgroups of a node and of all its containers",
        Permission::HostNetwork => "listening on any port of a node, and reaching the services on its localhost",
        Permission::Build => "building images on a node, which gives full access to its Docker Engine",
        Permission::HostLogins => "pulling any image that a node's own registry logins can read",
        Permission::RemoteLogging => "sending logs to any address, from a node's own network",
        Permission::Runtime => "choosing any container runtime that a node has",
        Permission::CgroupParent => "placing containers in any cgroup of a node",
        Permission::CrossProject => "making changes that affect other projects",
        Permission::Cluster => "whatever an admin has granted to a project",
    }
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
