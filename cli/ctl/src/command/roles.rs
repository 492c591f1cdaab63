//! `--role` and `--project` as the API takes them, and the roles of a list as table cells.

use proto::compat::versions::SEVERAL_ROLES;
use proto::roles::{Roles, ScopedRole};

use crate::client::Client;
use crate::exit::Failure;

#[derive(Debug, Default)]
pub(super) struct RoleFields {
    pub role: String,
    pub project: String,
    pub more_roles: Vec<String>,
}

pub(super) fn fields(roles: &[ScopedRole], project: Option<&str>) -> Result<RoleFields, Failure> {
    let Some((first, more)) = roles.split_first() else {
        return Ok(RoleFields { project: project.unwrap_or_default().to_owned(), ..RoleFields::default() });
    };
    if project.is_some() && (first.project.is_some() || !more.is_empty()) {
        return Err(Failure::usage("--project can be used only with a single --role that names no project")
            .hint("give each role its project, as in --role deployer:staging --role viewer:shop"));
    }
    Roles(roles.to_vec()).check().map_err(Failure::usage)?;
    Ok(RoleFields {
        role: first.role.as_str().to_owned(),
        project: project.unwrap_or(first.project_name()).to_owned(),
        more_roles: more.iter().map(ToString::to_string).collect(),
    })
}

/// An older server would silently ignore further roles, and scopes.
pub(super) async fn check_servers(client: &Client, feature: &str) -> Result<(), Failure> {
    // Any project tells the State version, even one that does not exist.
    match client.deployment("default").await? {
        Some(cluster) if cluster.state_version >= SEVERAL_ROLES => Ok(()),
        _ => Err(Failure::refused(format!("some servers are too old for {feature}"))
            .hint("upgrade the cluster with `ctl cluster upgrade`")),
    }
}

/// The columns ROLE and PROJECT. Several roles are shown as they are typed.
pub(super) fn cells(role: &str, project: &str, more: &[String]) -> [String; 2] {
    match (project, more) {
        (_, []) => [role.to_owned(), project.to_owned()],
        ("", _) => [format!("{role}, {}", more.join(", ")), String::new()],
        _ => [format!("{role}:{project}, {}", more.join(", ")), String::new()],
    }
}
