//! Takes the keys of a source's SSH server from public keys, or from the lines of `ssh-keyscan` or a `known_hosts`.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::source::GitUrl;
use ring::hmac;
use tonic::Status;

use super::settings::LIST_MAX;
use crate::api::refusal::wrong_field;

/// An RSA key of 16 384 bits.
const HOST_KEY_MAX_BYTES: usize = 3_000;

/// One `TYPE KEY` on each line. The keys of other hosts, revoked ones and those of CAs are left out.
pub(super) fn of_host(text: &str, url: &GitUrl) -> Result<String, Status> {
    let name = url.port.filter(|port| *port != 22).map_or(url.host.clone(), |port| format!("[{}]:{port}", url.host));
    let (mut keys, mut revoked) = (Vec::new(), BTreeSet::new());
    for line in text.lines() {
        match Vec::from_iter(line.split_whitespace().take(4))[..] {
            ["@revoked", _, _, key] => _ = revoked.insert(key),
            [kind, key, ..] if is_key(kind, key) => keys.push((kind, key)),
            [hosts, kind, key, ..] if is_key(kind, key) && is_among(&name, hosts) => keys.push((kind, key)),
            _ => {}
        }
    }
    keys.retain(|(_, key)| revoked.insert(key));
    let why = match keys.len() {
        0 => format!("has no key for {name}, and no public key such as `ssh-ed25519 AAAA...`"),
        1..=LIST_MAX => return Ok(Vec::from_iter(keys.iter().map(|(kind, key)| format!("{kind} {key}"))).join("\n")),
        _ => format!("may have at most {LIST_MAX} keys for {name}"),
    };
    Err(wrong_field("host_keys", &why, ""))
}

/// A key begins with its type, after the length of that.
fn is_key(kind: &str, key: &str) -> bool {
    let is_of_type = |key: Vec<u8>| key.get(4..).is_some_and(|rest| rest.starts_with(kind.as_bytes()));
    key.len() <= HOST_KEY_MAX_BYTES && BASE64_STANDARD.decode(key).is_ok_and(is_of_type)
}

fn is_among(name: &str, hosts: &str) -> bool {
    let Some((salt, hash)) = hosts.strip_prefix("|1|").and_then(|hashed| hashed.split_once('|')) else {
        return hosts.split(',').any(|host| host.eq_ignore_ascii_case(name));
    };
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &BASE64_STANDARD.decode(salt).unwrap_or_default());
    BASE64_STANDARD.encode(hmac::sign(&key, name.as_bytes())) == hash
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> String {
        format!("ssh-ed25519 {}", BASE64_STANDARD.encode(format!("\0\0\0\x0bssh-ed25519{number}")))
    }

    #[test]
    fn only_the_keys_of_the_host_are_taken_from_a_whole_known_hosts() {
        // As `ssh-keygen -H` has written it for git.test.
        let hashed = "|1|cCZ5Q7Gx2lDcbm7GJs3d0wcYu38=|Rdh0EMo2WL7TMde+R8YZ2U9Mhe0=";
        let hosts = [
            "laptop.test",
            "10.0.0.1,Git.test",
            hashed,
            "[git.test]:2222",
            "@cert-authority git.test",
            "git.test",
            "",
            "#",
        ];
        let mut text =
            String::from_iter(hosts.iter().zip(0..).map(|(hosts, number)| format!("{hosts} {} x\n", key(number))));
        text += &format!("@revoked * {}\n", key(5));
        let of = |text: &str, url: &str| of_host(text, &url.parse().unwrap()).ok();
        assert_eq!(of(&text, "git@git.test:shop"), Some([1, 2, 6].map(key).join("\n")));
        assert_eq!(of(&text, "ssh://git@git.test:2222/shop"), Some([3, 6].map(key).join("\n")));
        assert_eq!(of(&format!("laptop.test {}", key(0)), "git@git.test:shop"), None);
        let many = |count| of(&Vec::from_iter((0..count).map(key)).join("\n"), "git@git.test:shop").is_some();
        assert_eq!([many(LIST_MAX), many(LIST_MAX + 1)], [true, false]);
    }
}
