//! Proposes random values in place of the example passwords of a repository, which everybody can read.
//!
//! A password must change everywhere or nowhere. So one that another party has issued, or that the Compose file has as
//! plain text, stays.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::hex;

type Values = BTreeMap<String, String>;

const PASSWORD_ENDINGS: [&str; 4] = ["PASSWORD", "PASSWD", "_PASS", "_PWD"];
const KEY_ENDINGS: [&str; 4] = ["SECRET", "SECRET_KEY", "SECRET_KEY_BASE", "SALT"];
/// The official images of these create their users from such variables.
const DATABASES: [&str; 5] = ["POSTGRES", "MYSQL", "MARIADB", "MONGO_INITDB", "RABBITMQ_DEFAULT"];
/// Words in the names of what another party has issued.
#[rustfmt::skip]
const ISSUED: [&str; 16] = [
    "API", "AWS", "AZURE", "CAPTCHA", "CLIENT", "EMAIL", "GITHUB", "GOOGLE", "MAIL", "OAUTH", "OIDC", "RECAPTCHA", "S3",
    "SMTP", "STRIPE", "WEBHOOK",
];
/// Some databases take no longer password than 32 characters.
const PASSWORD_BYTES: usize = 16;
const KEY_BYTES: usize = 32;

fn ends_in(name: &str, endings: &[&str]) -> bool {
    endings.iter().any(|ending| name.to_ascii_uppercase().ends_with(ending))
}

/// The new values by name. `interpolated` are the names that the Compose file uses, and `environments` its services' variables.
pub(super) fn generate<'a>(
    examples: &Values,
    interpolated: &BTreeSet<String>,
    environments: impl Iterator<Item = (&'a String, &'a String)>,
) -> Values {
    let fixed = Vec::from_iter(environments.filter(|(_, value)| !value.is_empty()));
    let is_fixed = |example: &str| {
        fixed.iter().any(|(name, value)| {
            ends_in(name, &PASSWORD_ENDINGS) && *value == example || replaced(value, example, "") != **value
        })
    };
    let own = examples.iter().filter(|(name, example)| {
        !name.split('_').any(|word| ISSUED.contains(&word))
            && *example != "null"
            && (example.is_empty() || !is_fixed(example))
    });
    let (mut new, mut by_example) = (Values::new(), BTreeMap::new());
    for (name, example) in own.clone() {
        let is_ours = interpolated.contains(name) || DATABASES.iter().any(|database| name.starts_with(database));
        if ends_in(name, &KEY_ENDINGS) {
            new.extend(random(KEY_BYTES).map(|key| (name.clone(), key)));
        } else if name == "APP_KEY" {
            // Laravel takes exactly 32 characters.
            new.extend(random(PASSWORD_BYTES).map(|key| (name.clone(), key)));
        } else if ends_in(name, &PASSWORD_ENDINGS) && is_ours && !name.contains("EMPTY") && !name.contains("RANDOM") {
            let shared = by_example.entry(if example.is_empty() { name } else { example });
            new.extend(
                shared.or_insert_with(|| random(PASSWORD_BYTES)).clone().map(|password| (name.clone(), password)),
            );
        }
    }
    // Such as the app's DB_PASSWORD beside the database's POSTGRES_PASSWORD.
    let twins = own.filter(|(name, example)| ends_in(name, &PASSWORD_ENDINGS) && !example.is_empty());
    new.extend(twins.filter_map(|(name, example)| Some((name.clone(), by_example.get(example)?.clone()?))));
    new
}

fn random(bytes: usize) -> Option<String> {
    let mut drawn = vec![0; bytes];
    getrandom::fill(&mut drawn).ok().map(|()| hex(&drawn))
}

/// Where it is the password of a URL, or of a connection string such as `Host=db;Password=old`.
fn replaced(value: &str, old: &str, new: &str) -> String {
    let (mut text, mut done) = (String::new(), 0);
    for (start, _) in value.match_indices(old) {
        let (before, next) = (&value.as_bytes()[..start], value.as_bytes().get(start + old.len()));
        let follows = |key: &str| before[start.saturating_sub(key.len())..].eq_ignore_ascii_case(key.as_bytes());
        let is_option = (follows("password=") || follows("pwd=")) && next.is_none_or(|next| b";& ".contains(next));
        if is_option || follows(":") && next == Some(&b'@') {
            text.extend([&value[done..start], new]);
            done = start + old.len();
        }
    }
    text + &value[done..]
}

/// An env file with the new values, so that those which refer to them follow.
pub(super) fn rewrite(text: &str, new: &Values) -> String {
    let line = |line: &str| {
        let name = line.split_once('=').map_or("", |(name, _)| name.trim().trim_start_matches("export ").trim());
        new.get(name).map_or_else(|| format!("{line}\n"), |value| format!("{name}={value}\n"))
    };
    text.lines().map(line).collect()
}

/// Sets the new values, also where a URL or a connection string has a password's example as text.
pub(super) fn replace_in(mut values: Values, examples: &Values, new: &Values) -> Values {
    for (name, password) in new {
        if let Some(old) = examples.get(name).filter(|old| !old.is_empty() && ends_in(name, &PASSWORD_ENDINGS)) {
            values.values_mut().for_each(|value| *value = replaced(value, old, password));
        }
    }
    values.extend(new.clone());
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Values {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn a_password_changes_everywhere_or_nowhere() {
        let examples = values(
            "POSTGRES_PASSWORD=pw DB_PASSWORD=pw URL=pg://app:pw@db SMTP_PASSWORD=pw JWT_SECRET= REDIS_PASSWORD= \
             MYSQL_PASSWORD=root ADMIN_PASS= STRIPE_SECRET_KEY=sk PORT=80",
        );
        let new = generate(&examples, &["ADMIN_PASS".to_owned()].into(), values("OTHER_PASSWORD=root").iter());
        assert_eq!(Vec::from_iter(new.keys()), ["ADMIN_PASS", "DB_PASSWORD", "JWT_SECRET", "POSTGRES_PASSWORD"]);
        let (all, password) = (replace_in(examples.clone(), &examples, &new), &new["POSTGRES_PASSWORD"]);
        assert_eq!([&all["DB_PASSWORD"], &all["URL"]], [password, &format!("pg://app:{password}@db")]);
        assert_eq!(replaced("User=pw;Password=pw;pwd=pw2&PWD=pw", "pw", "x"), "User=pw;Password=x;pwd=pw2&PWD=x");
        assert!(password.len() == 2 * PASSWORD_BYTES && *password != new["ADMIN_PASS"]);
        assert_eq!(
            rewrite("export JWT_SECRET=\"\" # new\nA=$JWT_SECRET", &new),
            format!("JWT_SECRET={}\nA=$JWT_SECRET\n", new["JWT_SECRET"])
        );
    }
}
