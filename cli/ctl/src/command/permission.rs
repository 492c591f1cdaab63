//! `ctl permission`: what an admin has granted to projects, for the nodes that leave that to the cluster.

use proto::needs::{Grants, words};
use proto::v1;

use crate::args::PermissionCommand;
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::stored::{self, Item};

pub async fn run(session: &mut Session, command: &PermissionCommand) -> Result<Exit, Failure> {
    let (args, is_grant) = match command {
        PermissionCommand::Grant(args) => (args, true),
        PermissionCommand::Revoke(args) => (args, false),
        PermissionCommand::List(args) => {
            let items = |settings: v1::ProjectSettings| {
                settings.permissions.into_iter().map(|name| Item { name, ..Item::default() }).collect()
            };
            return stored::list(session, args, ("PermissionList", &["PERMISSION", "PROJECT"]), items).await;
        }
    };
    let (project, client) = (stored::project(session, args.project.as_ref())?, session.client().await?);
    let (named, none): (Grants, _) = (args.words.iter().copied().collect(), Grants::new());
    if is_grant {
        client.set_permissions(&project, &named, &none).await?;
        session.terminal.say(&format!("granted {} to project {project}", words(&named)));
    } else {
        client.set_permissions(&project, &none, &named).await?;
        let later = "running containers keep their permissions, but new containers do not get the revoked permissions";
        session.terminal.say(&format!("revoked {} from project {project}; {later}", words(&named)));
    }
    Ok(Exit::Done)
}
