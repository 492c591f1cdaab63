//! What follows the revocation of an operator or a token: says what has ended with it and what is left, and offers to
//! revoke the tokens that are left.

use proto::states::{ConsoleTokenKind, TokenKind, TokenState};
use proto::{command, v1};
use std::collections::BTreeSet;

use crate::client::{CallError, Client};
use crate::exit::{Exit, Failure};
use crate::output::style::{MOVING, paint};
use crate::output::table::one_line;
use crate::session::Session;
use crate::time::{age, age_since};

/// Everything that gives access to the cluster.
#[derive(Debug, Clone)]
pub(super) struct Access {
    pub tokens: Vec<v1::Token>,
    pub identities: Vec<v1::Identity>,
    now_ms: u64,
}

impl Access {
    pub async fn read(client: &Client) -> Result<Access, CallError> {
        let v1::GetTokensResponse { tokens, at_unix_ms, .. } = client.tokens().await?;
        let identities = client.call(v1::GetIdentitiesRequest {}).await?.identities;
        Ok(Access { tokens, identities, now_ms: at_unix_ms })
    }

    fn valid(&self) -> impl Iterator<Item = &v1::Token> {
        self.tokens.iter().filter(|token| TokenState::parse(&token.state) == Some(TokenState::Valid))
    }

    fn made_by<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a v1::Token> {
        self.valid().filter(move |token| has(&token.made_by, id))
    }

    /// The valid tokens whose secrets the revoked one has seen.
    fn known_to<'a>(&'a self, revoked: &'a Revoked<'_>) -> impl Iterator<Item = &'a v1::Token> {
        self.valid().filter(|token| has(&token.made_by, revoked.id) || token.id == revoked.joined_with)
    }

    /// The id and the join token of each revoked operator of this name who still knows a valid token. Either may be empty.
    pub fn left_by(&self, name: &str) -> BTreeSet<(String, String)> {
        let subject = format!("{}/{name}", TokenKind::Operator);
        let makers = self.valid().flat_map(|token| &token.made_by).filter(|one| one.revoked && one.name == subject);
        // A token with several uses gives its name to each operator, with a number.
        let stem = name.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok()).map(|(stem, _)| stem);
        let is_shared = |it: &&v1::Token| it.used > 0 && !it.warnings.is_empty() && Some(it.name.as_str()) == stem;
        let shared = self.valid().filter(is_shared).map(|token| (String::new(), token.id.clone()));
        makers.map(|one| (one.id.clone(), String::new())).chain(shared).collect()
    }

    /// With those that they have invited in turn.
    fn invited_by(&self, id: &str) -> Vec<&v1::Identity> {
        let mut found = Vec::from_iter(self.identities.iter().filter(|one| has(&one.invited_by, id)));
        let mut next = 0;
        while let Some(host) = found.get(next).copied() {
            let is_new = |one: &&v1::Identity| has(&one.invited_by, &host.id) && !found.contains(one);
            let guests = Vec::from_iter(self.identities.iter().filter(is_new));
            found.extend(guests);
            next += 1;
        }
        found
    }

    fn describe(&self, token: &v1::Token) -> String {
        let name = if token.name.is_empty() { String::new() } else { format!(" {}", one_line(&token.name)) };
        let used = match token.last_used_at_unix_ms {
            0 => "no recorded use".to_owned(),
            at => format!("last used {} ago", age_since(self.now_ms, at)),
        };
        let left = age(token.expires_at_unix_ms.saturating_sub(self.now_ms));
        format!("{} ({}{name}, {used}, expires in {left})", token.id, token.kind)
    }
}

/// An older server sends no ids.
fn has(issuers: &[v1::TokenIssuer], id: &str) -> bool {
    !id.is_empty() && issuers.iter().any(|issuer| issuer.id == id)
}

fn is_console(token: &v1::Token) -> bool {
    ConsoleTokenKind::parse(&token.kind).is_some()
}

/// Such as `program/ci, from operator/carol (revoked)`. It leaves out the tokens between the maker and the person.
pub(super) fn issuers_cell(issuers: &[v1::TokenIssuer]) -> String {
    let name =
        |one: &v1::TokenIssuer| format!("{}{}", one_line(&one.name), if one.revoked { " (revoked)" } else { "" });
    match issuers {
        [] => "unknown".to_owned(),
        [maker] => name(maker),
        [maker, .., person] => format!("{}, from {}", name(maker), name(person)),
    }
}

pub(super) fn warn(session: &mut Session, text: &str) {
    session.terminal.say_wrapped(&paint(MOVING, "warning: "), text);
}

/// For a revocation that has succeeded although `Access::read` had failed.
pub(super) fn unchecked(error: CallError, title: &str) -> Failure {
    Failure::from(error).hint(format!("{title} is revoked; look for the tokens that it made in `ctl token list`"))
}

/// The operator or token that has just been revoked.
#[derive(Debug)]
pub(super) struct Revoked<'a> {
    pub id: &'a str,
    /// Such as `operator carol`.
    pub title: &'a str,
    /// The id of an operator's join token, which may have uses left. Empty for a token.
    pub joined_with: &'a str,
    /// Revoke its tokens without a question.
    pub with_tokens: bool,
}

pub(super) async fn follow(
    session: &mut Session,
    client: &Client,
    revoked: Revoked<'_>,
    before: Access,
) -> Result<Exit, Failure> {
    let Revoked { id, title, joined_with, with_tokens } = revoked;
    for token in before.made_by(id).filter(|token| is_console(token)) {
        session.terminal.say(&format!("ended the {} {} of {}", token.kind, token.id, one_line(&token.name)));
    }
    // A token with a recorded maker is younger than all those without.
    let may_have_unknown = before.tokens.iter().all(|token| token.id != id || token.made_by.is_empty());
    let (mut access, mut kept) = (before, Vec::new());
    access.tokens.retain(|token| token.id != id && !(is_console(token) && has(&token.made_by, id)));
    // A token can make another until it is revoked, so look again after each.
    let failure = loop {
        match Access::read(client).await {
            Ok(present) => access = present,
            Err(error) => break Some(error),
        }
        let Some(token) = access.known_to(&revoked).find(|token| !kept.contains(&token.id)).cloned() else {
            break None;
        };
        let described = access.describe(&token);
        let how = if token.id == joined_with { "can use to join again" } else { "made" };
        if !with_tokens && !session.agrees(&format!("Also revoke the token {described}, which {title} {how}?")) {
            kept.extend(
                access
                    .known_to(&revoked)
                    .filter(|it| !session.terminal.can_ask || it.id == token.id)
                    .map(|it| it.id.clone()),
            );
            continue;
        }
        match client.call(v1::RevokeTokenRequest { request: None, id: token.id.clone() }).await {
            Ok(_) | Err(CallError::NotFound { .. }) => session.terminal.say(&format!("revoked the token {described}")),
            Err(error) => break Some(error),
        }
        access.tokens.retain(|other| other.id != token.id);
    };
    report(session, &access, &revoked, may_have_unknown);
    match failure {
        // Whoever has revoked their own access cannot look again.
        Some(error) if with_tokens && access.known_to(&revoked).next().is_some() => {
            Err(Failure::from(error).hint(format!("{title} is revoked, but the tokens above are not")))
        }
        Some(error) => {
            warn(session, &format!("cannot check whether anything else is left: {error}"));
            Ok(Exit::Done)
        }
        None => Ok(Exit::Done),
    }
}

fn report(session: &mut Session, access: &Access, revoked: &Revoked<'_>, may_have_unknown: bool) {
    let (ctl, &Revoked { id, title, joined_with, .. }) = (session.ctl(), revoked);
    let token = |it: &v1::Token| (access.describe(it), command!("{} token revoke {}", ctl, it.id));
    let operator =
        |it: &v1::Identity| (format!("{} ({})", it.name, it.role), command!("{} operator revoke {}", ctl, it.name));
    let (invited, hosts): (Vec<_>, Vec<_>) =
        access.invited_by(id).into_iter().partition(|one| one.kind() == Some(TokenKind::Operator));
    let own = access.valid().filter(|it| it.id == joined_with);
    let siblings = access.identities.iter().filter(|one| one.token == joined_with && one.id != id);
    let lists: [(String, Vec<_>); 4] = [
        (format!("{title} can join again with this token:"), own.map(token).collect()),
        (format!("these tokens were made by {title}, and are still valid:"), access.made_by(id).map(token).collect()),
        (format!("these operators joined with the same token as {title}:"), siblings.map(operator).collect()),
        (
            format!("these operators were invited by {title}, and keep their access:"),
            invited.into_iter().map(operator).collect(),
        ),
    ];
    for (heading, lines) in lists.into_iter().filter(|(_, lines)| !lines.is_empty()) {
        warn(session, &heading);
        lines.iter().for_each(|(what, revoke)| session.terminal.say(&format!("  {what}: `{revoke}`")));
    }
    let list = command!("{} token list", ctl);
    if may_have_unknown && access.valid().any(|token| token.origin_unknown || token.made_by.is_empty()) {
        let audit = command!("{} get audit --limit 5000", ctl);
        warn(
            session,
            &format!(
                "some valid tokens date from before Wherry recorded their makers, and may come from {title}; see \
                 `{list}`, and look for CreateToken and CreateLink in `{audit}`"
            ),
        );
    }
    let of_hosts = (!hosts.is_empty()).then(|| {
        format!(
            "these joined with tokens of {title}, and stay in the cluster: {}; their ids are in `{}` and `{}`",
            Vec::from_iter(hosts.iter().map(|one| format!("{} {}", one.kind, one.name))).join(", "),
            command!("{} get nodes -o wide", ctl),
            command!("{} get servers", ctl)
        )
    });
    let of_console = access.valid().any(is_console).then(|| {
        format!("other console links and sessions stay valid, even if they are for the same person; see `{list}`")
    });
    session.terminal.notes(of_hosts.into_iter().chain(of_console));
}
