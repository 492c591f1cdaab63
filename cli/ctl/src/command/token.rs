//! `ctl token`: join tokens, and those of programs and of the console. Only the token itself goes to stdout, so that it can be piped.

use std::time::Duration;

use proto::finding::{Finding, Level};
use proto::states::TokenKind;
use proto::{command, v1};
use serde::Serialize;

use super::revocation::{self, Access, Revoked, issuers_cell};
use super::roles::{self, RoleFields};
use crate::args::{Joining, Output, TokenCreateArgs, TokenRevokeArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::founder;
use crate::output::json::List;
use crate::output::style::{DIM, paint};
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::{age, age_since, rfc3339};

pub async fn create(session: &mut Session, args: &TokenCreateArgs) -> Result<Exit, Failure> {
    let RoleFields { role, project, more_roles } = roles::fields(&args.role, args.project.as_deref())?;
    let role = match args.kind {
        Joining::Agent | Joining::Server if !role.is_empty() => {
            return Err(Failure::usage("only tokens for operators and programs have a role; remove --role"));
        }
        Joining::Operator if role.is_empty() => "viewer",
        _ => role.as_str(),
    };
    let kind = match args.kind {
        Joining::Agent => TokenKind::Agent,
        Joining::Operator => TokenKind::Operator,
        Joining::Server => TokenKind::Server,
        Joining::Program => TokenKind::Program,
    };
    let usual = Duration::from_secs(if args.kind == Joining::Program { 365 * 86_400 } else { 3_600 });
    let asked = v1::CreateTokenRequest {
        kind: kind.to_string(),
        uses: args.uses,
        valid_ms: u64::try_from(args.expires.unwrap_or(usual).as_millis()).unwrap_or(u64::MAX),
        role: role.to_owned(),
        project,
        more_roles,
        name: args.name.clone().unwrap_or_default(),
    };
    let valid = age(asked.valid_ms);
    let client = session.client().await?;
    if args.role.len() > 1 {
        roles::check_servers(&client, "several roles").await?;
    }
    let made = client.call(founder::name_first_admin(&session.env, &client, asked).await?).await?;
    session.terminal.line(&made.token)?;
    if let Some(file) = &args.ca_file {
        std::fs::write(session.dir.join(file), &made.authority).map_err(|error| {
            Failure::refused(format!(
                "token {} was created, but {} cannot be written: {error}",
                made.id,
                file.display()
            ))
        })?;
    }
    let times = match (args.kind, args.uses) {
        (Joining::Program, _) => "any number of times".to_owned(),
        (_, 1) => "once".to_owned(),
        (_, uses) => format!("{uses} times"),
    };
    let mut notes =
        vec![format!("token {}: can be used {times}, expires in {valid}; its secret is printed only once", made.id)];
    notes.push(match (made.address.as_str(), args.kind) {
        ("", Joining::Program) => "API clients cannot connect yet, because the server was started without \
             --listen and accepts only local connections. For access from other machines, set up the cluster \
             with `ctl cluster init`"
            .to_owned(),
        (address, Joining::Program) if role.is_empty() => {
            format!("this token can only read metrics: https://{address}/metrics/targets")
        }
        (address, Joining::Program) => format!("send the token as `authorization: Bearer TOKEN` to https://{address}"),
        ("", _) => "other hosts cannot join yet, because the server was started without --listen and accepts \
             only local connections. For access from other machines, set up the cluster \
             with `ctl cluster init`"
            .to_owned(),
        (address, Joining::Agent | Joining::Server) => format!(
            "save the token in FILE on the other host, and run there: {}",
            command!("wherry cluster join {} --token-file FILE", address)
        ),
        (address, Joining::Operator) => {
            format!(
                "save the token in FILE on the other machine, and run there: {}",
                command!("ctl context add NAME --server {} --token-file FILE", address)
            )
        }
    });
    for note in notes {
        session.terminal.say(&paint(DIM, &note));
    }
    Ok(Exit::Done)
}

pub async fn revoke(session: &mut Session, args: &TokenRevokeArgs) -> Result<Exit, Failure> {
    // The servers accept any spelling of the number, but list only this one.
    let id = u64::from_str_radix(&args.id, 16).map_or_else(|_| args.id.clone(), |id| format!("{id:016x}"));
    let client = session.client().await?;
    // If this fails, so does the revocation, with the better message.
    let before = Access::read(&client).await;
    client.call(v1::RevokeTokenRequest { request: None, id: id.clone() }).await?;
    let title = format!("token {id}");
    let before = before.map_err(|error| revocation::unchecked(error, &title))?;
    if before.tokens.iter().any(|token| token.id == id && is_join_token(token)) {
        session
            .terminal
            .say(&format!("{title} revoked: hosts and operators that already joined with it keep their access"));
        return Ok(Exit::Done);
    }
    session.terminal.say(&format!("{title} revoked: it is no longer accepted"));
    Box::pin(revocation::follow(
        session,
        &client,
        Revoked { id: &id, title: &title, joined_with: "", with_tokens: args.tokens },
        before,
    ))
    .await
}

fn is_join_token(token: &v1::Token) -> bool {
    token.kind().is_some_and(|kind| kind != TokenKind::Program)
}

/// For `ctl doctor`.
pub(super) async fn findings(client: &Client) -> Vec<Finding> {
    let tokens = client.tokens().await.map(|answer| answer.tokens).unwrap_or_default();
    let warnings = tokens.into_iter().flat_map(|token| token.warnings);
    warnings.map(|it| Finding::new("tokens", Level::Warning, it.problem).remedy(it.remedy)).collect()
}

#[derive(Debug, Serialize)]
pub(super) struct Issuer {
    name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    id: String,
    revoked: bool,
}

impl From<&v1::TokenIssuer> for Issuer {
    fn from(issuer: &v1::TokenIssuer) -> Issuer {
        Issuer { name: issuer.name.clone(), id: issuer.id.clone(), revoked: issuer.revoked }
    }
}

#[derive(Debug, Serialize)]
struct Token {
    name: String,
    state: String,
    kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    role: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    project: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    more_roles: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    operator: String,
    uses: u32,
    used: u32,
    made: Option<String>,
    expires: Option<String>,
    made_by: Vec<Issuer>,
    last_used: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl From<&v1::Token> for Token {
    fn from(t: &v1::Token) -> Token {
        Token {
            name: t.id.clone(),
            state: t.state.clone(),
            kind: t.kind.clone(),
            role: t.role.clone(),
            project: t.project.clone(),
            more_roles: t.more_roles.clone(),
            operator: t.name.clone(),
            uses: t.uses,
            used: t.used,
            made: rfc3339(t.made_at_unix_ms),
            expires: rfc3339(t.expires_at_unix_ms),
            made_by: t.made_by.iter().map(Issuer::from).collect(),
            last_used: rfc3339(t.last_used_at_unix_ms),
            warnings: t.warnings.iter().map(|it| format!("{}; {}", it.problem, it.remedy)).collect(),
        }
    }
}

pub async fn list(session: &mut Session, output: Output) -> Result<Exit, Failure> {
    let answer = session.client().await?.tokens().await?;
    let items: Vec<Token> = answer.tokens.iter().map(Token::from).collect();
    if items.is_empty() {
        session.terminal.say("no tokens; create a join token with `ctl token create agent`");
    }
    let list = List { kind: "TokenList", revision: answer.revision, items };
    let names = list.items.iter().map(|item| &item.name);
    let text = output.format.render(&list, names, || table(&answer, session.terminal.width));
    session.terminal.print(&text)?;
    list.items.iter().flat_map(|item| &item.warnings).for_each(|warning| revocation::warn(session, warning));
    Ok(Exit::Done)
}

fn table(answer: &v1::GetTokensResponse, width: Option<usize>) -> String {
    let mut table = Table::new(&[
        "ID",
        "FOR",
        "STATE",
        "ROLE",
        "PROJECT",
        "NAME",
        "USED",
        "EXPIRES",
        "AGE",
        "LAST USED",
        "MADE BY",
    ]);
    for t in &answer.tokens {
        let left = t.expires_at_unix_ms.saturating_sub(answer.at_unix_ms);
        let [role, project] = roles::cells(&t.role, &t.project, &t.more_roles);
        table.row(vec![
            Cell::from(t.id.as_str()),
            Cell::from(t.kind.as_str()),
            Cell::state(&t.state),
            Cell::from(role),
            Cell::from(project),
            Cell::from(t.name.as_str()),
            Cell::from(if is_join_token(t) { format!("{}/{}", t.used, t.uses) } else { String::new() }),
            Cell::from(if left == 0 { String::new() } else { format!("in {}", age(left)) }),
            Cell::from(age_since(answer.at_unix_ms, t.made_at_unix_ms)),
            Cell::from(match t.last_used_at_unix_ms {
                0 => String::new(),
                at => format!("{} ago", age_since(answer.at_unix_ms, at)),
            }),
            Cell::from(issuers_cell(&t.made_by)),
        ]);
    }
    if table.is_empty() { String::new() } else { table.render(width) }
}
