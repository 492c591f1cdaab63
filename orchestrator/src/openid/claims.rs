//! Checks what a provider says of a person, and finds their name and role. Pure.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use proto::command;
use proto::revision::Wall;
use serde_json::{Map, Value};

use crate::engine::model::ConsoleUser;
use crate::engine::model::console::OpenIdProvider;

const CLOCK_SKEW_S: f64 = 60.0;

pub type Claims = Map<String, Value>;

/// Whether it can stand for a person in the audit.
pub fn is_user_name(name: &str) -> bool {
    (1..=100).contains(&name.len()) && name.chars().all(|c| c.is_alphanumeric() || "@._-+|:='".contains(c))
}

/// The token must have come straight from the provider: its signature is not checked.
pub(super) fn of_id_token(token: &str, issuer: &str, client: &str, nonce: &str, now: Wall) -> Result<Claims, String> {
    let payload = token.split('.').nth(1).and_then(|part| BASE64_URL_SAFE_NO_PAD.decode(part).ok());
    let claims: Claims =
        payload.and_then(|json| serde_json::from_slice(&json).ok()).ok_or("the provider sent a malformed ID token")?;
    let expires_s = claims.get("exp").and_then(Value::as_f64).unwrap_or(0.0);
    let is_ours = texts(&claims, "aud").contains(&client) && texts(&claims, "azp").iter().all(|party| *party == client);
    let faults = [
        (texts(&claims, "iss") != [issuer], "is from another issuer"),
        (!is_ours, "is for another client"),
        (expires_s + CLOCK_SKEW_S < now.0 as f64 / 1e3, "has expired; check the server's clock"),
        (texts(&claims, "nonce") != [nonce], "belongs to another sign-in; sign in again"),
        (texts(&claims, "sub").len() != 1, "does not identify a user"),
    ];
    faults
        .iter()
        .find(|(applies, _)| *applies)
        .map_or(Ok(claims), |(_, fault)| Err(format!("the provider's ID token {fault}")))
}

/// Adds the answer of the UserInfo endpoint.
pub(super) fn joined(mut claims: Claims, user_info: Claims) -> Result<Claims, String> {
    if claims.get("sub") != user_info.get("sub") {
        return Err(
            "the sign-in provider returned the details of a different user than the one who signed in; sign in \
             again"
                .to_owned(),
        );
    }
    if user_info.get("email").is_some_and(|email| Some(email) != claims.get("email")) {
        claims.remove("email_verified");
    }
    claims.extend(user_info);
    Ok(claims)
}

/// At many providers anybody can enter any email address, so only a verified one counts.
pub fn user(claims: &Claims, provider: &OpenIdProvider) -> Result<ConsoleUser, String> {
    let is_verified = claims.get("email_verified").is_some_and(|value| *value == true || value == "true");
    let trusted = |claim: &str| if claim == "email" && !is_verified { Vec::new() } else { texts(claims, claim) };
    // A name that people choose themselves must not pass for an address.
    let chosen = trusted("preferred_username").into_iter().map(|name| name.replace('@', "+"));
    let [email, subject] = ["email", "sub"].map(|claim| trusted(claim).into_iter().map(str::to_owned));
    let mut names = email.chain(chosen).chain(subject);
    let name = names.find(|name| is_user_name(name)).ok_or(
        "the OpenID Connect provider did not return a usable user name; ask its admin to include a verified \
         `email` or a `preferred_username`",
    )?;
    let (claim, groups) = (&provider.groups_claim, trusted(&provider.groups_claim));
    match provider.groups.iter().find(|mapped| groups.contains(&mapped.group.as_str())) {
        Some(mapped) => {
            let more_roles = provider.roles_of(&mapped.group).0.split_off(1);
            Ok(ConsoleUser { name, role: mapped.role, project: mapped.project.clone(), more_roles })
        }
        None if claim == "email" && !is_verified && claims.contains_key("email") => Err(unverified(claims)),
        None => {
            let found = if groups.is_empty() { "no usable value".to_owned() } else { groups.join(", ") };
            Err(format!(
                "{name} is not in any group that is allowed to use this console. The sign-in provider reported \
                 these groups (claim `{claim}`): {found:.200}"
            ))
        }
    }
}

/// Some providers never mark an address as verified. The subject always works: it is required, and nobody chooses it.
fn unverified(claims: &Claims) -> String {
    let [email, subject] = ["email", "sub"].map(|claim| format!("{:.255}", texts(claims, claim).concat()));
    let found = if claims.get("email_verified").is_none_or(Value::is_null) { "absent" } else { "false" };
    format!(
        "the sign-in provider has not verified the address {email}: the claim `email_verified` is {found}. Verify the \
         address at the provider. If that is not possible, an admin can publish the console again, and list everybody \
         by their subject instead of their address. For you, the options are `{}`",
        command!("--groups-claim sub --group {}=ROLE", subject)
    )
}

/// A claim that is one text or a list of them.
fn texts<'a>(claims: &'a Claims, name: &str) -> Vec<&'a str> {
    match claims.get(name) {
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
        one => Vec::from_iter(one.and_then(Value::as_str)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::model::console::GroupRole;
    use proto::identity::OperatorRole::{Admin, Viewer};
    use serde_json::json;

    fn with(changes: &Value) -> Result<Claims, String> {
        let mut claims = json!({"iss": "https://id.test", "aud": ["us"], "exp": 1_000, "nonce": "n", "sub": "7"});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let token = format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
        of_id_token(&token, "https://id.test", "us", "n", Wall(1_000_000))
    }

    #[test]
    fn a_token_must_be_for_this_client_and_this_sign_in() {
        let good = with(&json!({"aud": "us"})).unwrap();
        for claim in ["iss", "aud", "exp", "nonce"] {
            assert!(with(&json!({claim: "other"})).is_err() && with(&json!({claim: null})).is_err(), "{claim}");
        }
        for wrong in [json!({"exp": 900}), json!({"azp": "other"}), json!({"sub": null})] {
            assert!(with(&wrong).is_err(), "{wrong}");
        }
        assert!(joined(good, with(&json!({"sub": "8"})).unwrap()).is_err());
    }

    #[test]
    fn the_first_mapping_counts_and_an_unverified_address_does_not() {
        let user_by = |claim: &str, changes| {
            let groups = [("ops", Admin), ("all", Viewer), ("ada@a.test", Admin)];
            let groups = groups.map(|(group, role)| GroupRole { group: group.to_owned(), role, project: None }).into();
            let (issuer, client_id, client_secret, ca) = Default::default();
            let provider = OpenIdProvider {
                issuer,
                client_id,
                client_secret,
                groups_claim: claim.to_owned(),
                groups,
                ca,
                scopes: Vec::new(),
            };
            user(&with(&changes).unwrap(), &provider).map_or("refused".to_owned(), |user| user.to_string())
        };
        assert_eq!(user_by("groups", json!({"groups": ["all", "ops"], "email": "ada@a.test"})), "7, admin");
        assert_eq!(
            user_by("groups", json!({"groups": "all", "preferred_username": "ada@a.test"})),
            "ada+a.test, viewer"
        );
        assert_eq!(user_by("groups", json!({"groups": ["devops"]})), "refused");
        assert_eq!(user_by("email", json!({"email": "ada@a.test"})), "refused");
        assert_eq!(user_by("email", json!({"email": "ada@a.test", "email_verified": true})), "ada@a.test, admin");
    }
}
