//! Contexts: the remote clusters that this user has joined, each a file (0600) with key and certificate.
//!
//! A certificate past half its lifetime is renewed on use, also during long commands. Never prints. Called by
//! `session`, `client` and `command/context`.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto::command;
use proto::compat::causes::is_key_refused;
use proto::join_token::JoinToken;
use proto::peer::{
    self, EnrolError, IdentityFileError, KeyError, PrivateKey, Remote, StoredIdentity, usable_addresses,
};

use crate::exit::{Exit, Failure, cannot};
use crate::paths::Places;
use crate::platform::files;
use crate::time::now_ms;

/// The file that names the context in use.
const CURRENT: &str = "current-context";

#[derive(Debug, Clone)]
pub struct Contexts {
    dir: PathBuf,
}

// === impl Contexts ===

impl Contexts {
    pub fn of(places: &Places) -> Contexts {
        Contexts { dir: places.config.clone() }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.join("contexts").join(format!("{name}.json"))
    }

    /// The names of all contexts, sorted.
    pub fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir.join("contexts")).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".json")?.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort();
        names
    }

    /// The name of the default context, if any.
    pub fn current(&self) -> Result<Option<String>, Failure> {
        match fs::read_to_string(self.dir.join(CURRENT)) {
            Ok(text) => Ok(Some(text.trim().to_owned()).filter(|name| !name.is_empty())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(cannot("read", &self.dir.join(CURRENT))(e)),
        }
    }

    /// Makes `name` the default context.
    pub fn choose(&self, name: &str) -> Result<(), Failure> {
        self.kept(name)?;
        self.write(&self.dir.join(CURRENT), format!("{name}\n").as_bytes())
    }

    /// Loads a context's stored identity.
    pub fn kept(&self, name: &str) -> Result<StoredIdentity, Failure> {
        check(name)?;
        let path = self.file(name);
        match fs::read(&path) {
            Ok(bytes) => StoredIdentity::read(&bytes).map_err(|e| unusable(name, &e)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Err(absent(name, &self.names())),
            Err(e) => Err(cannot("read", &path)(e)),
        }
    }

    /// Fails unless a new context can get this name.
    pub fn refuse_taken(&self, name: &str) -> Result<(), Failure> {
        check(name)?;
        if !self.file(name).exists() {
            return Ok(());
        }
        let remove = command!("ctl context remove {}", name);
        Err(Failure::refused(format!("context {name} already exists")).hint(format!(
            "choose another --name. To replace the context, revoke its operator, which `ctl context list` shows, and \
             run `{remove}`"
        )))
    }

    /// Joins the token's cluster. An existing context reuses its key, and so remains the same operator.
    pub async fn join(&self, name: &str, servers: Vec<String>, token: &JoinToken) -> Result<StoredIdentity, Failure> {
        check(name)?;
        let earlier = if self.file(name).exists() { Some(self.kept(name)?) } else { None };
        let pending = self.dir.join("contexts").join(format!("{name}.key"));
        let key = match &earlier {
            Some(kept) if kept.cluster().map_err(|e| unusable(name, &e))? != token.cluster => {
                return Err(Failure::refused(format!("context {name} belongs to a different cluster than the token"))
                    .hint(format!(
                        "choose another name, or first remove the context with `{}`",
                        command!("ctl context remove {}", name)
                    )));
            }
            Some(kept) => kept.key().map_err(|e| unusable(name, &e))?,
            None => self.pending_key(&pending)?,
        };
        let mut enrolled = peer::enrol(servers.clone(), token, &key, "").await;
        if earlier.is_none() && matches!(&enrolled, Err(EnrolError::Refused(why)) if is_key_refused(why)) {
            // A cluster with servers of the first release takes only Ed25519.
            enrolled = peer::enrol(servers, token, &self.save_key(&pending, PrivateKey::generate())?, "").await;
        }
        let kept = enrolled.map_err(|error| {
            let exit = if error.may_pass() { Exit::Unreachable } else { Exit::Refused };
            Failure::new(exit, format!("cannot get a client certificate: {error}"))
        })?;
        self.write(&self.file(name), &kept.write())?;
        // The pending key is now stored in the context file.
        let _ = fs::remove_file(&pending);
        Ok(kept)
    }

    /// Replaces a context's addresses, but only if a server there proves that it belongs to the context's cluster.
    pub async fn set_servers(&self, name: &str, servers: Vec<String>) -> Result<StoredIdentity, Failure> {
        let mut kept = self.kept(name)?;
        (kept.servers, kept.learned) = (servers, Vec::new());
        if kept.is_over(now_ms()) {
            return Err(expired(name, &kept));
        }
        if let Err(error) = kept.remote().map_err(|e| unusable(name, &e))?.connect().await {
            let message = format!("cannot connect to {}: {}", kept.servers.join(","), peer::explain(&error));
            return Err(Failure::new(Exit::Unreachable, message).hint(format!("context {name} is unchanged")));
        }
        self.write(&self.file(name), &kept.write())?;
        Ok(kept)
    }

    /// Reuses the key of an unfinished join, whose response may have been lost, or generates and saves a new one.
    fn pending_key(&self, path: &Path) -> Result<PrivateKey, Failure> {
        if let Some(key) = fs::read(path).ok().and_then(|bytes| PrivateKey::from_pkcs8(&bytes).ok()) {
            return Ok(key);
        }
        self.save_key(path, PrivateKey::generate_p256())
    }

    fn save_key(&self, path: &Path, key: Result<PrivateKey, KeyError>) -> Result<PrivateKey, Failure> {
        let key = key.map_err(|e| Failure::refused(e.to_string()))?;
        self.write(path, key.pkcs8())?;
        Ok(key)
    }

    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        check(name)?;
        let path = self.file(name);
        match fs::remove_file(&path) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Err(absent(name, &self.names())),
            Err(e) => return Err(cannot("remove", &path)(e)),
        }
        if self.current()?.is_some_and(|current| current == name) {
            fs::remove_file(self.dir.join(CURRENT)).map_err(cannot("remove", &self.dir.join(CURRENT)))?;
        }
        Ok(())
    }

    /// The TLS transport for a context. Renews the certificate first if it is past half its lifetime.
    pub async fn open(&self, name: &str) -> Result<Arc<Remote>, Failure> {
        let kept = self.kept(name)?;
        let now = now_ms();
        if kept.is_over(now) {
            return Err(expired(name, &kept));
        }
        let remote = kept.remote().map_err(|e| unusable(name, &e))?;
        // The old certificate is still valid, and the command's own call will report any connection error.
        let _ = self.renew_if_due(name, &kept, &remote).await;
        Ok(remote)
    }

    /// Renews the certificate if it is past half its lifetime, then uses and saves the new one.
    async fn renew_if_due(&self, name: &str, kept: &StoredIdentity, remote: &Arc<Remote>) -> Result<(), Failure> {
        if now_ms() < kept.half_unix_ms() && !kept.is_from_future(now_ms()) {
            return Ok(());
        }
        let renewed = peer::renew(kept, remote).await.map_err(|e| Failure::refused(e.to_string()))?;
        remote.show(renewed.credentials().map_err(|e| unusable(name, &e))?);
        self.write(&self.file(name), &renewed.write())
    }

    /// Saves the current server addresses, since the original ones may all be replaced over time.
    pub fn learn(&self, name: &str, remote: &Remote, servers: Vec<String>) {
        let servers = usable_addresses(servers);
        if servers.is_empty() || !remote.learn(servers.clone()) {
            return;
        }
        if let Ok(mut kept) = self.kept(name) {
            kept.learned = servers;
            // If saving fails, the addresses still apply to this run.
            let _ = self.write(&self.file(name), &kept.write());
        }
    }

    /// Keeps the certificate renewed during a long command. Ends if the context is removed or changes identity.
    pub async fn keep(self, name: String, remote: Arc<Remote>) {
        let Ok(mut shown) = self.kept(&name) else { return };
        let mut due = shown.half_unix_ms();
        loop {
            peer::sleep_until(due).await;
            let Ok(kept) = self.kept(&name) else { return };
            if !kept.is_same_identity(&shown) {
                return;
            }
            // Another ctl process may have renewed the certificate.
            if kept.until_unix_ms > shown.until_unix_ms
                && let Ok(credentials) = kept.credentials()
            {
                remote.show(credentials);
            }
            let _ = self.renew_if_due(&name, &kept, &remote).await;
            shown = self.kept(&name).unwrap_or(kept);
            due = shown.half_unix_ms().max(now_ms() + shown.retry_ms());
        }
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), Failure> {
        let parent = path.parent().unwrap_or(&self.dir);
        // A unique temporary file, because several ctl processes may write at once. The last rename wins.
        let beside =
            path.with_extension(format!("{:08x}.new", getrandom::u32().unwrap_or_else(|_| std::process::id())));
        let written = files::private_directory().recursive(true).create(parent).and_then(|()| {
            let mut file = files::private_file().create(true).truncate(true).open(&beside)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            fs::rename(&beside, path)
        });
        written.map_err(|e| {
            let _ = fs::remove_file(&beside);
            cannot("write", path)(e)
        })
    }
}

/// Validates a context name, which is used as a file name.
fn check(name: &str) -> Result<(), Failure> {
    proto::id::check_like_project(name)
        .map_err(|why| Failure::usage(format!("`{name}` is not a valid context name: {why}")))
}

fn absent(name: &str, others: &[String]) -> Failure {
    let failure = Failure::new(Exit::Unreachable, format!("there is no context `{name}`"));
    match others {
        [] => failure.hint(format!(
            "add the context with `{}`",
            command!("ctl context add {} --server HOST --token-file FILE", name)
        )),
        others => failure.hint(format!("available: {}", others.join(", "))),
    }
}

fn expired(name: &str, kept: &StoredIdentity) -> Failure {
    Failure::refused(format!("the certificate of context {name} has expired"))
        .hint("ask an admin to create a new token with `ctl token create operator`")
        .hint(format!(
            "then run `{}`",
            command!("ctl context add {} --server {} --token-file FILE", name, kept.servers.join(","))
        ))
}

fn unusable(name: &str, error: &IdentityFileError) -> Failure {
    Failure::refused(format!("context {name} cannot be used: {error}"))
        .hint(format!("remove the context with `{}`, and add it again", command!("ctl context remove {}", name)))
}
