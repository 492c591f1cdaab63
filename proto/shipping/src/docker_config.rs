//! Reads the Docker client's own settings: which engine it uses, its proxies, and its registry logins.
//!
//! A login comes from `credHelpers`, else `credsStore`, else `auths`, as `docker login` stores it. Nothing is cached, so
//! short-lived tokens are always fresh.

use base64::Engine as _;
use proto_model::digest::sha256_hex;
use proto_model::image_name::{DOCKER_HUB, normal_registry};
use proto_model::login::{DOCKER_HUB_ADDRESS, Login, TOKEN_USER};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use zeroize::Zeroizing;

use crate::platform::{DEFAULT_ENDPOINT, HOME_VARIABLE};

/// A helper may ask a cloud, or wait for somebody to unlock a keychain.
const HELPER_WITHIN: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub struct DockerConfig {
    dir: PathBuf,
    env: BTreeMap<String, String>,
}

impl DockerConfig {
    /// That of a process with this environment. systemd gives services of root no `HOME`.
    pub fn of(env: impl Fn(&str) -> Option<String>) -> DockerConfig {
        let names = ["DOCKER_CONFIG", "DOCKER_CONTEXT", "DOCKER_HOST", HOME_VARIABLE];
        let env: BTreeMap<String, String> =
            names.iter().filter_map(|name| Some(((*name).to_owned(), env(name).filter(|v| !v.is_empty())?))).collect();
        let home = Path::new(env.get(HOME_VARIABLE).map_or("/root", String::as_str));
        DockerConfig { dir: env.get("DOCKER_CONFIG").map_or_else(|| home.join(".docker"), PathBuf::from), env }
    }

    /// The endpoint that the `docker` command would use, such as `unix:///var/run/docker.sock`.
    pub fn endpoint(&self) -> String {
        let of_context = || {
            let current = || self.read("config.json").ok()?["currentContext"].as_str().map(str::to_owned);
            let name = self.env.get("DOCKER_CONTEXT").cloned().or_else(current)?;
            let context = self.read(&format!("contexts/meta/{}/meta.json", sha256_hex(name.as_bytes()))).ok()?;
            context["Endpoints"]["docker"]["Host"].as_str().map(str::to_owned)
        };
        self.env.get("DOCKER_HOST").cloned().or_else(of_context).unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned())
    }

    /// The build arguments for the `proxies` of the engine at `endpoint`. They may hold passwords.
    pub fn proxy_arguments(&self, endpoint: &str) -> BTreeMap<String, String> {
        let config = self.read("config.json").unwrap_or_default();
        let proxies = config["proxies"].get(endpoint).unwrap_or(&config["proxies"]["default"]);
        let mut arguments = BTreeMap::new();
        for (key, value) in proxies.as_object().into_iter().flatten() {
            // Docker reads these keys in any case.
            if let Some(kind @ ("http" | "https" | "ftp" | "all" | "no")) = key.to_lowercase().strip_suffix("proxy")
                && let Some(value) = value.as_str().filter(|value| !value.is_empty())
            {
                arguments.insert(format!("{}_PROXY", kind.to_uppercase()), value.to_owned());
            }
        }
        arguments
    }

    /// The login for a registry, written as `normal_registry` does. An error says which file or helper has failed.
    pub async fn login(&self, registry: &str) -> Result<Option<Login>, String> {
        let config = self.read("config.json")?;
        let entry = |section: &str| {
            config[section].as_object()?.iter().find(|(key, _)| normal_registry(key) == registry).map(|(_, one)| one)
        };
        let helper = entry("credHelpers").unwrap_or(&config["credsStore"]).as_str().filter(|name| !name.is_empty());
        let pair = match helper {
            Some(helper) => ask_helper(helper, registry).await?,
            None => entry("auths").and_then(stored),
        };
        Ok(pair.map(|(username, password)| Login {
            registry: registry.to_owned(),
            username,
            password: Zeroizing::new(password),
        }))
    }

    fn read(&self, file: &str) -> Result<Value, String> {
        let path = self.dir.join(file);
        match std::fs::read(&path).map(Zeroizing::new) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Value::Null),
            Err(error) => Err(format!("cannot read {}: {error}", path.display())),
            Ok(bytes) if bytes.trim_ascii().is_empty() => Ok(Value::Null),
            Ok(bytes) => serde_json::from_slice(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes))
                .map_err(|error| format!("{} is not valid JSON, on line {}", path.display(), error.line())),
        }
    }
}

fn stored(entry: &Value) -> Option<(String, String)> {
    if let Some(token) = entry["identitytoken"].as_str().filter(|token| !token.is_empty()) {
        return Some((TOKEN_USER.to_owned(), token.to_owned()));
    }
    let written = || Some((entry["username"].as_str()?.to_owned(), entry["password"].as_str()?.to_owned()));
    let encoded = || {
        let decoded = Zeroizing::new(base64::prelude::BASE64_STANDARD.decode(entry["auth"].as_str()?).ok()?);
        let (username, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
        Some((username.to_owned(), password.to_owned()))
    };
    encoded().or_else(written)
}

async fn ask_helper(name: &str, registry: &str) -> Result<Option<(String, String)>, String> {
    let program = format!("docker-credential-{name}");
    let ask = async {
        let mut command = tokio::process::Command::new(&program);
        command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            let address = if registry == DOCKER_HUB { DOCKER_HUB_ADDRESS } else { registry };
            // A helper that answers without reading has closed its end.
            let _ = stdin.write_all(address.as_bytes()).await;
        }
        child.wait_with_output().await
    };
    let late = |_| format!("{program} did not answer within {} s", HELPER_WITHIN.as_secs());
    let output = tokio::time::timeout(HELPER_WITHIN, ask).await.map_err(late)?;
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    let said = Zeroizing::new(String::from_utf8_lossy(&output.stdout).into_owned());
    if !output.status.success() {
        return if said.contains("credentials not found") {
            Ok(None)
        } else {
            // By the protocol a helper prints its error to stdout. Its stderr may be a trace with secrets.
            let first = said.lines().map(str::trim).find(|line| !line.is_empty() && !line.contains("Secret"));
            let status = output.status.to_string();
            Err(format!("{program} has failed: {}", proto_model::chain::shorten(first.unwrap_or(&status), 200)))
        };
    }
    let answer: Value = serde_json::from_str(&said).map_err(|_| format!("{program} did not print JSON"))?;
    let pair = answer["Username"].as_str().zip(answer["Secret"].as_str().filter(|secret| !secret.is_empty()));
    Ok(pair.map(|(username, secret)| (username.to_owned(), secret.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn config(dir: &Path, json: &Value) -> DockerConfig {
        std::fs::write(dir.join("config.json"), json.to_string()).unwrap();
        DockerConfig::of(|name| (name == "DOCKER_CONFIG").then(|| dir.display().to_string()))
    }

    #[tokio::test]
    async fn logins_are_read_as_docker_stores_them() {
        let dir = tempfile::tempdir().unwrap();
        let auth = base64::prelude::BASE64_STANDARD.encode("ada:a:b");
        let auths = json!({DOCKER_HUB_ADDRESS: {"auth": auth}, "t.example": {"identitytoken": "t"}, "h.example": {}});
        let config = config(dir.path(), &json!({"auths": auths, "credHelpers": {"h.example": "absent"}}));
        let pair =
            async |registry| config.login(registry).await.map(|l| l.map(|l| format!("{} {}", l.username, *l.password)));
        assert_eq!(pair("docker.io").await, Ok(Some("ada a:b".to_owned())));
        assert_eq!(pair("t.example").await, Ok(Some("<token> t".to_owned())));
        assert_eq!(pair("other.example").await, Ok(None));
        assert!(pair("h.example").await.unwrap_err().contains("docker-credential-absent"));
    }

    #[test]
    fn the_engine_is_that_of_the_current_context() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(config(dir.path(), &json!({})).endpoint(), "unix:///var/run/docker.sock");
        let meta = dir.path().join("contexts/meta").join(sha256_hex(b"desktop"));
        std::fs::create_dir_all(&meta).unwrap();
        std::fs::write(meta.join("meta.json"), json!({"Endpoints": {"docker": {"Host": "unix:///d"}}}).to_string())
            .unwrap();
        assert_eq!(config(dir.path(), &json!({"currentContext": "desktop"})).endpoint(), "unix:///d");
    }

    #[test]
    fn an_engines_own_proxies_replace_the_default_ones() {
        let dir = tempfile::tempdir().unwrap();
        let proxies = json!({"default": {"httpsProxy": "a", "ftpProxy": ""}, "unix:///d": {"noProxy": "b"}});
        let config = config(dir.path(), &json!({"proxies": proxies}));
        assert_eq!(json!(config.proxy_arguments("unix:///e")), json!({"HTTPS_PROXY": "a"}));
        assert_eq!(json!(config.proxy_arguments("unix:///d")), json!({"NO_PROXY": "b"}));
    }
}
