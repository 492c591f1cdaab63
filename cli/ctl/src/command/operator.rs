//! `ctl operator`: list and revoke the users who have remote access.

use proto::states::TokenKind;
use proto::v1;
use serde::Serialize;

use super::revocation::{self, Access, Revoked, issuers_cell};
use super::roles;
use super::token::Issuer;
use crate::args::{OperatorRevokeArgs, Output};
use crate::exit::{Exit, Failure};
use crate::output::json::List;
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::{age_since, rfc3339};

pub async fn revoke(session: &mut Session, args: &OperatorRevokeArgs) -> Result<Exit, Failure> {
    let (client, name) = (session.client().await?, &args.name);
    // If this fails, so does the revocation, with the better message.
    let before = Access::read(&client).await;
    let title = format!("operator {name}");
    let is_named = |one: &&v1::Identity| one.kind() == Some(TokenKind::Operator) && one.name == *name;
    if let Ok(before) = &before
        && args.tokens
        && !before.identities.iter().any(|one| is_named(&one))
        && !before.left_by(name).is_empty()
    {
        session.terminal.say(&format!("{title} was already revoked"));
        for (id, joined_with) in &before.left_by(name) {
            let revoked = Revoked { id, title: &title, joined_with, with_tokens: true };
            // The links that a kept token has made since then are still valid, and must not be reported as ended.
            let mut before = before.clone();
            before.tokens.retain(|token| token.kind().is_some());
            Box::pin(revocation::follow(session, &client, revoked, before)).await?;
        }
        return Ok(Exit::Done);
    }
    let request =
        v1::RevokeIdentityRequest { request: None, kind: TokenKind::Operator.to_string(), name: name.to_owned() };
    client.call(request).await?;
    session.terminal.say(&format!("{title} is revoked: its certificate is no longer accepted"));
    let before = before.map_err(|error| revocation::unchecked(error, &title))?;
    let known = before.identities.iter().find(is_named);
    let (id, token) = known.map(|one| (one.id.clone(), one.token.clone())).unwrap_or_default();
    Box::pin(revocation::follow(
        session,
        &client,
        Revoked { id: &id, title: &title, joined_with: &token, with_tokens: args.tokens },
        before,
    ))
    .await
}

#[derive(Debug, Serialize)]
struct Operator {
    name: String,
    state: &'static str,
    role: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    project: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    more_roles: Vec<String>,
    joined: Option<String>,
    token: String,
    invited_by: Vec<Issuer>,
}

pub async fn list(session: &mut Session, output: Output) -> Result<Exit, Failure> {
    let mut answer = session.client().await?.call(v1::GetIdentitiesRequest {}).await?;
    answer.identities.retain(|identity| identity.kind() == Some(TokenKind::Operator));
    let operator = |o: &v1::Identity| Operator {
        name: o.name.clone(),
        state: "valid",
        role: o.role.clone(),
        project: o.project.clone(),
        more_roles: o.more_roles.clone(),
        joined: rfc3339(o.enrolled_at_unix_ms),
        token: o.token.clone(),
        invited_by: o.invited_by.iter().map(Issuer::from).collect(),
    };
    let items: Vec<Operator> = answer.identities.iter().map(operator).collect();
    if items.is_empty() {
        session.terminal.say(
            "no operators yet, so only users with access to the server's socket can use the cluster; \
                 invite an operator with `ctl token create operator`",
        );
    }
    let list = List { kind: "OperatorList", revision: answer.revision, items };
    let names = list.items.iter().map(|item| &item.name);
    let text = output.format.render(&list, names, || table(&answer, session.terminal.width));
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

fn table(answer: &v1::GetIdentitiesResponse, width: Option<usize>) -> String {
    let mut table = Table::new(&["NAME", "ROLE", "PROJECT", "TOKEN", "AGE", "INVITED BY"]);
    for o in &answer.identities {
        let [role, project] = roles::cells(&o.role, &o.project, &o.more_roles);
        table.row(vec![
            Cell::from(o.name.as_str()),
            Cell::from(role),
            Cell::from(project),
            Cell::from(o.token.as_str()),
            Cell::from(age_since(answer.at_unix_ms, o.enrolled_at_unix_ms)),
            Cell::from(issuers_cell(&o.invited_by)),
        ]);
    }
    if table.is_empty() { String::new() } else { table.render(width) }
}
