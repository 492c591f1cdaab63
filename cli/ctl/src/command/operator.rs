//! `ctl operator`: list and revoke the users who have remote access.

use proto::states::TokenKind;
use proto::v1;
use serde::Serialize;

use super::roles;
use crate::args::Output;
use crate::exit::{Exit, Failure};
use crate::output::json::List;
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::{age_since, rfc3339};

pub async fn revoke(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    let request =
        v1::RevokeIdentityRequest { request: None, kind: TokenKind::Operator.to_string(), name: name.to_owned() };
    session.client().await?.call(request).await?;
    session.terminal.say(&format!("operator {name} can no longer access the cluster"));
    Ok(Exit::Done)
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
    let mut table = Table::new(&["NAME", "ROLE", "PROJECT", "TOKEN", "AGE"]);
    for o in &answer.identities {
        let [role, project] = roles::cells(&o.role, &o.project, &o.more_roles);
        table.row(vec![
            Cell::from(o.name.as_str()),
            Cell::from(role),
            Cell::from(project),
            Cell::from(o.token.as_str()),
            Cell::from(age_since(answer.at_unix_ms, o.enrolled_at_unix_ms)),
        ]);
    }
    if table.is_empty() { String::new() } else { table.render(width) }
}
