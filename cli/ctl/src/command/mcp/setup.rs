//! `ctl mcp setup`: creates an operator and a context for an assistant. The context never becomes the default.

use std::path::Path;

use proto::identity::OperatorRole;
use proto::join_token::{JoinToken, TokenKind};
use proto::roles::ScopedRole;
use proto::{command, v1};
use serde_json::json;

use super::super::roles::{self, RoleFields};
use super::runner;
use crate::args::McpArgs;
use crate::client::Client;
use crate::context::Contexts;
use crate::exit::{Exit, Failure, cannot};
use crate::founder;
use crate::output::json::to_json;
use crate::session::Session;

/// It is used at once.
const TOKEN_VALID_MS: u64 = 300_000;

pub(super) async fn run(session: &mut Session, args: &McpArgs, asked: &[ScopedRole]) -> Result<Exit, Failure> {
    let (contexts, name) = (Contexts::of(&session.places), &args.name);
    if asked.iter().any(|one| one.role == OperatorRole::Admin) {
        return Err(Failure::usage("no tool needs an admin's rights").hint("use --role deployer:PROJECT"));
    }
    contexts.refuse_taken(name)?;
    let root = runner::root(session, args)?;
    let program = std::env::current_exe().map_err(cannot("find", Path::new("ctl")))?;
    let client = session.client().await?;
    let operator = Box::pin(enrol(session, &client, name, asked)).await?;

    let mut words = vec![json!("mcp"), json!("--name"), json!(name)];
    if runner::has_keys(session, &root) {
        let note = "`check`, `plan` and `apply` need `--dir` with the project's directory, unless the client starts the \
            server there";
        session.terminal.notes([note]);
    } else {
        words.extend([json!("--dir"), json!(root.to_string_lossy())]);
    }
    let roles = Vec::from_iter(asked.iter().map(ToString::to_string)).join(", ");
    session
        .terminal
        .say(&format!("operator {operator} ({roles}) has the context {name}. Add this to the assistant's client:"));
    let server = json!({"command": program.to_string_lossy(), "args": words});
    session.terminal.print(&to_json(&json!({"mcpServers": {"wherry": server}})))?;
    session
        .terminal
        .say(&format!("to end its access, run `{}`", command!("{} operator revoke {}", session.ctl(), operator)));
    Ok(Exit::Done)
}

/// Returns the operator's name.
async fn enrol(session: &Session, client: &Client, context: &str, asked: &[ScopedRole]) -> Result<String, Failure> {
    let RoleFields { role, project, more_roles } = roles::fields(asked, None)?;
    if asked.len() > 1 {
        roles::check_servers(client, "several roles").await?;
    }
    let known = client.call(v1::GetIdentitiesRequest {}).await?.identities;
    let own = founder::name(&session.env, &[]).map_or(context.to_owned(), |user| format!("{user}-{context}"));
    let name = founder::free(&own, &Vec::from_iter(known.iter().map(|one| one.name.as_str()))).unwrap_or_default();
    let (kind, valid_ms) = (TokenKind::Operator.to_string(), TOKEN_VALID_MS);
    let made = client.call(v1::CreateTokenRequest { kind, uses: 1, valid_ms, role, project, more_roles, name }).await?;
    let token =
        JoinToken::read(&made.token, TokenKind::Operator).map_err(|error| Failure::refused(error.to_string()))?;
    // A laptop may reach the servers by other addresses than they know of.
    let mut servers = session.server_addresses();
    servers.extend(Some(made.address).filter(|address| !address.is_empty() && !servers.contains(address)));
    if servers.is_empty() {
        let why = "the server accepts only local connections, on which every caller is an admin";
        return Err(Failure::refused(why).hint("set up a cluster with `ctl cluster init`"));
    }
    let kept = Contexts::of(&session.places).join(context, servers, &token).await?;
    Ok(kept.subject().map(|subject| subject.name()).unwrap_or_default())
}
