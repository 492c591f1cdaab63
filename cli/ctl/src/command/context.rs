//! `ctl context`: manages saved connections to remote clusters.

use proto::join_token::TokenKind;
use proto::peer::{OPERATORS_PORT, with_port};
use serde::Serialize;

use crate::args::{ContextAddArgs, Output};
use crate::context::Contexts;
use crate::exit::{Exit, Failure};
use crate::output::json::List;
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::{age, now_ms, rfc3339};
use crate::token_text;

pub async fn add(session: &mut Session, args: &ContextAddArgs) -> Result<Exit, Failure> {
    let servers = args.server.iter().map(|server| with_port(server, OPERATORS_PORT)).collect();
    let contexts = Contexts::of(&session.places);
    let Some(given) = token_text::read(session, args.token_file.as_deref(), TokenKind::Operator)? else {
        if !contexts.names().contains(&args.name) {
            return Err(Failure::usage("no join token was given")
                .hint("specify a token file with --token-file, or use `--token-file -` for standard input"));
        }
        let kept = contexts.set_servers(&args.name, servers).await?;
        session.terminal.say(&format!("context {} now uses {}", args.name, kept.servers.join(",")));
        return Ok(Exit::Done);
    };
    let kept = contexts.join(&args.name, servers, &given.token).await?;
    let who = kept.subject().map(|subject| subject.name()).unwrap_or_default();
    session.terminal.say(&format!("context {} added: you are operator {who} in that cluster", args.name));
    if contexts.current()?.is_none() {
        contexts.choose(&args.name)?;
        session.terminal.say(&format!("ctl now uses context {} by default", args.name));
    }
    Ok(Exit::Done)
}

/// Implements `ctl context use`.
pub fn choose(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    Contexts::of(&session.places).choose(name)?;
    session.terminal.say(&format!("ctl now uses context {name} by default"));
    Ok(Exit::Done)
}

pub fn remove(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    Contexts::of(&session.places).remove(name)?;
    let note = "If a copy of that key exists elsewhere, an admin can disable it with `ctl operator revoke NAME`";
    session.terminal.say(&format!("context {name} removed from this machine, with its private key. {note}"));
    Ok(Exit::Done)
}

#[derive(Debug, Serialize)]
struct ContextRow {
    name: String,
    state: &'static str,
    current: bool,
    operator: String,
    servers: Vec<String>,
    cluster: String,
    expires: Option<String>,
    #[serde(skip)]
    left_ms: u64,
}

pub fn list(session: &mut Session, output: Output) -> Result<Exit, Failure> {
    let contexts = Contexts::of(&session.places);
    let (current, now) = (contexts.current()?, now_ms());
    let mut items = Vec::new();
    for name in contexts.names() {
        let current = current.as_ref() == Some(&name);
        items.push(match contexts.kept(&name) {
            Ok(kept) => ContextRow {
                state: if kept.is_over(now) { "expired" } else { "valid" },
                current,
                operator: kept.subject().map(|subject| subject.name()).unwrap_or_default(),
                servers: kept.remote().map_or_else(|_| kept.servers.clone(), |remote| remote.addresses()),
                cluster: kept.cluster().map(|cluster| cluster.to_string()).unwrap_or_default(),
                expires: rfc3339(kept.until_unix_ms),
                left_ms: kept.until_unix_ms.saturating_sub(now),
                name,
            },
            Err(failure) => {
                session.terminal.say(&failure.message);
                continue;
            }
        });
    }
    if items.is_empty() {
        session
            .terminal
            .say("no contexts; connect to a cluster with `ctl context add NAME --server HOST --token-file FILE`");
    }
    let list = List { kind: "ContextList", revision: 0, items };
    let names = list.items.iter().map(|item| &item.name);
    let text = output.format.render(&list, names, || table(&list.items, session.terminal.width));
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

fn table(items: &[ContextRow], width: Option<usize>) -> String {
    let mut table = Table::new(&["NAME", "IN USE", "OPERATOR", "SERVERS", "CERTIFICATE"]);
    for context in items {
        let left = if context.left_ms == 0 { "expired".to_owned() } else { format!("{} left", age(context.left_ms)) };
        table.row(vec![
            Cell::from(context.name.as_str()),
            Cell::from(if context.current { "yes" } else { "" }),
            Cell::from(context.operator.as_str()),
            Cell::from(context.servers.join(",")),
            Cell::from(left),
        ]);
    }
    if table.is_empty() { String::new() } else { table.render(width) }
}
