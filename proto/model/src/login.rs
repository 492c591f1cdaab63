//! The credentials for an image registry. They are wiped from memory when dropped, and never printed.

use base64::Engine;
use std::fmt;
use zeroize::Zeroizing;

use crate::image_name::DOCKER_HUB;

/// The user name by which credential helpers say that the secret is an identity token.
pub const TOKEN_USER: &str = "<token>";
/// Docker Hub's key in `config.json`, and its address for the engine.
pub const DOCKER_HUB_ADDRESS: &str = "https://index.docker.io/v1/";

#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// As `image_name::normal_registry` writes it.
    pub registry: String,
    pub username: String,
    pub password: Zeroizing<String>,
}

/// What a node may use to pull one image for a project.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistryAccess {
    /// The login that the cluster has for the image's registry.
    pub login: Option<Login>,
    /// The node may use its own host's `config.json` and credential helpers first.
    pub host_logins: bool,
}

impl Login {
    /// The JSON in which the engine takes it.
    pub fn json(&self) -> Zeroizing<String> {
        let address = if self.registry == DOCKER_HUB { DOCKER_HUB_ADDRESS } else { &self.registry };
        let (username, password) = (&self.username, self.password.as_str());
        let json = match username.as_str() {
            TOKEN_USER => serde_json::json!({"serveraddress": address, "identitytoken": password}),
            _ => serde_json::json!({"serveraddress": address, "username": username, "password": password}),
        };
        Zeroizing::new(json.to_string())
    }

    /// The value of `X-Registry-Auth`. The engine silently drops one in the standard base64 alphabet, which bollard uses.
    pub fn header(&self) -> Zeroizing<String> {
        Zeroizing::new(base64::prelude::BASE64_URL_SAFE.encode(self.json().as_bytes()))
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({} at {})", self.username, self.registry)
    }
}

/// Whether the engine's message says that a registry has refused the credentials, or the lack of them.
pub fn is_refusal(message: &str) -> bool {
    let words = message.to_lowercase();
    let signs = ["unauthorized", "authentication required", "no basic auth", "access denied", "is denied", "denied:"];
    signs.iter().chain(&["incorrect username", "403 forbidden"]).any(|sign| words.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_url_safe_and_the_password_is_never_shown() {
        let password = Zeroizing::new("ab???cd>>>~~~".to_owned());
        let login = Login { registry: "r.example".to_owned(), username: "ada".to_owned(), password };
        assert!(base64::prelude::BASE64_STANDARD.encode(login.json().as_bytes()).contains(['+', '/']));
        assert!(!login.header().contains(['+', '/']));
        assert!(!format!("{login:?}").contains("???"));
    }
}
