//! Names the admin who sets a cluster up after the user who runs ctl.

use std::collections::BTreeMap;

use proto::identity::{OperatorName, OperatorRole};
use proto::join_token::TokenKind;
use proto::v1;

use crate::client::{CallError, Client};

/// Whoever invites a cluster's first admin on a server's host, and gives no name, invites themselves.
pub async fn name_first_admin(
    env: &BTreeMap<String, String>,
    client: &Client,
    mut token: v1::CreateTokenRequest,
) -> Result<v1::CreateTokenRequest, CallError> {
    let operator = TokenKind::Operator.as_str();
    let is_for_one_admin = token.kind == operator && token.role == OperatorRole::Admin.as_str() && token.uses == 1;
    if is_for_one_admin
        && token.name.is_empty()
        && client.socket().is_some()
        && let Some(user) = name(env, &[])
        && client.call(v1::GetIdentitiesRequest {}).await?.identities.iter().all(|known| known.kind != operator)
        && client.tokens().await?.tokens.iter().all(|known| known.kind != operator)
    {
        token.name = user;
    }
    Ok(token)
}

/// `ada`, or `ada-2` if that is `taken`. `None` leaves the choice to the server.
pub fn name(env: &BTreeMap<String, String>, taken: &[&str]) -> Option<String> {
    let variables = ["SUDO_USER", "DOAS_USER", "USER", "LOGNAME", "USERNAME"];
    let user = variables.iter().filter_map(|name| env.get(*name)).find(|user| !user.is_empty())?.to_lowercase();
    let parts = user.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty());
    free(&Vec::from_iter(parts).join("-"), taken)
}

/// `plain`, with a number if that is `taken`. `None` if that is no operator's name.
pub fn free(plain: &str, taken: &[&str]) -> Option<String> {
    let mut names =
        [plain.to_owned()].into_iter().chain((2..taken.len() + 2).map(|number| format!("{plain}-{number}")));
    names.find(|name| !taken.contains(&name.as_str())).filter(|name| name.parse::<OperatorName>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_founder_is_the_person_behind_sudo_under_a_free_and_valid_name() {
        let of = |user: &str, taken: &[&str]| {
            name(&[("SUDO_USER", user), ("USER", "root")].map(|(k, v)| (k.to_owned(), v.to_owned())).into(), taken)
        };
        assert_eq!(of("Ada.Lovelace", &[]).unwrap(), "ada-lovelace");
        assert_eq!(of("ada", &["ada", "ada-2"]).unwrap(), "ada-3");
        assert_eq!(of("", &[]).unwrap(), "root");
        assert_eq!([of("愛", &[]), name(&BTreeMap::new(), &[])], [None, None]);
    }
}
