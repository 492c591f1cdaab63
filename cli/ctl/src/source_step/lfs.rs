//! Replaces the pointers of Git LFS with their files, through the batch API of the repository's own server.
//!
//! `curl` transfers, as the unprivileged user, and reads its settings from a file, so no token is in `ps`. Each file is
//! compared with its pointer. `.lfsconfig` is not read: whoever can push could send the token anywhere with it.

use std::io::Read;
use std::path::{Path, PathBuf};

use proto::digest::hex;
use proto::source::Scheme;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::git::Git;
use super::jail::of_node;
use super::tool;
use crate::exit::{Exit, Failure, FailureKind};

const POINTER_MAX_BYTES: u64 = 1_024;
const VERSION_LINE: &str = "version https://git-lfs.github.com/spec/v1";
/// What forges accept in one request.
pub(super) const BATCH_MAX: usize = 100;
const RESPONSE_MAX_BYTES: u64 = 4 << 20;
const MEDIA_TYPE: &str = "application/vnd.git-lfs+json";
const TRANSFER: &str =
    "silent\nshow-error\nfail\ngloboff\nretry = 2\nconnect-timeout = 20\nspeed-limit = 1000\nspeed-time = 60\n";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Pointer {
    pub path: PathBuf,
    oid: String,
    pub size: u64,
}

impl Pointer {
    /// `None` for a file that was committed as it is.
    pub(super) fn read(path: PathBuf) -> Option<Pointer> {
        path.symlink_metadata().ok().filter(|found| found.is_file() && found.len() < POINTER_MAX_BYTES)?;
        let text = std::fs::read_to_string(&path).ok().filter(|text| is_pointer(text.as_bytes()))?;
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        Some(Pointer { oid: value("oid sha256:")?.to_owned(), size: value("size ")?.parse().ok()?, path })
    }
}

pub(super) fn is_pointer(content: &[u8]) -> bool {
    content.starts_with(VERSION_LINE.as_bytes()) && (content.len() as u64) < POINTER_MAX_BYTES
}

/// A URL with its headers, as the API describes a request.
#[derive(Debug, Clone)]
struct Request {
    url: String,
    headers: Vec<(String, String)>,
}

impl Request {
    fn of(action: &Value) -> Option<Request> {
        let headers = action["header"].as_object().into_iter().flatten();
        let headers = headers.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect();
        Some(Request { url: action["href"].as_str()?.to_owned(), headers })
    }

    /// The scheme, host and port.
    fn origin(&self) -> Vec<&str> {
        self.url.split('/').take(3).collect()
    }

    fn authorization(&self) -> Option<&(String, String)> {
        self.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("authorization"))
    }

    /// For curl's file of settings.
    fn settings(&self, git: &Git<'_>) -> String {
        let protocols = if git.access.url.scheme == Scheme::Http { "=http,https" } else { "=https" };
        let mut text =
            [TRANSFER, &setting("url", &self.url), &setting("proto", protocols), &setting("proto-redir", protocols)]
                .concat();
        // A header that begins with `@` would name a file.
        let headers = self.headers.iter().filter(|(name, _)| !name.starts_with('@'));
        text.extend(headers.map(|(name, value)| setting("header", &format!("{name}: {value}"))));
        let is_own = self.origin().last().is_some_and(|place| place.split(':').next() == Some(&git.access.url.host));
        text.extend(git.access.ca.iter().filter(|_| is_own).map(|file| setting("cacert", &file.to_string_lossy())));
        text
    }
}

fn setting(name: &str, value: &str) -> String {
    format!("{name} = \"{}\"\n", value.replace(char::is_control, "").replace('\\', "\\\\").replace('"', "\\\""))
}

/// Fetches at most `BATCH_MAX` files, and returns those that the server does not have. A failure with
/// `Exit::Unreachable` may pass.
pub(super) fn fetch<'a>(git: &Git<'_>, pointers: &'a [Pointer]) -> Result<Vec<&'a Pointer>, Failure> {
    let mut batch = endpoint(git)?;
    batch.url = format!("{}/objects/batch", batch.url.trim_end_matches('/'));
    batch.headers.extend(["Accept", "Content-Type"].map(|name| (name.to_owned(), MEDIA_TYPE.to_owned())));
    let objects = Vec::from_iter(pointers.iter().map(|one| json!({"oid": one.oid, "size": one.size})));
    let body = json!({"operation": "download", "transfers": ["basic"], "objects": objects}).to_string();
    let answer: Value =
        serde_json::from_slice(&curl(git, &(batch.settings(git) + &setting("data", &body)))?).unwrap_or_default();
    let objects = answer["objects"].as_array().ok_or_else(|| Failure::refused("the server does not speak Git LFS"))?;
    let (mut transfers, mut files, mut absent) = (Vec::new(), Vec::new(), Vec::new());
    for (index, pointer) in pointers.iter().enumerate() {
        let object = objects.iter().find(|object| object["oid"] == pointer.oid.as_str());
        let Some(mut download) = object.and_then(|object| Request::of(&object["actions"]["download"])) else {
            absent.push(pointer);
            continue;
        };
        if download.origin() == batch.origin() && download.authorization().is_none() {
            download.headers.extend(batch.authorization().cloned());
        }
        // curl sends `Authorization` to no other host than the first.
        let (file, size) = (git.repository.join(format!("lfs-{index}")), pointer.size);
        let output = setting("output", &file.to_string_lossy());
        transfers.push(format!("{}{output}location\nmax-redirs = 5\nmax-filesize = {size}\n", download.settings(git)));
        files.push((file, pointer));
    }
    if !transfers.is_empty() {
        curl(git, &transfers.join("next\n"))?;
    }
    files.iter().try_for_each(|(file, pointer)| install(file, pointer))?;
    Ok(absent)
}

/// Over SSH, the server hands out a URL and a token that is valid for a short time.
fn endpoint(git: &Git<'_>) -> Result<Request, Failure> {
    let (access, url) = (git.access, &git.url);
    if url.scheme != Scheme::Ssh {
        let own = access.authorization.clone().filter(|_| url.origin() == access.url.origin());
        let headers = Vec::from_iter(own.map(|value| ("Authorization".to_owned(), value)));
        return Ok(Request { url: format!("{}/{}.git/info/lfs", url.origin(), url.repository()), headers });
    }
    let mut ssh = tool::command(access.scratch, "ssh");
    ssh.args(&access.ssh_options).args([
        "--",
        &url.host,
        "git-lfs-authenticate",
        url.path.trim_start_matches('/'),
        "download",
    ]);
    let answer = tool::text(&mut ssh).map_err(|failure| match failure.message.to_lowercase().contains("connect") {
        true => Failure { exit: Exit::Unreachable, ..failure },
        false => failure,
    })?;
    let answer = serde_json::from_str(&answer).unwrap_or_default();
    Request::of(&answer).ok_or_else(|| Failure::refused("the SSH server does not speak Git LFS"))
}

fn curl(git: &Git<'_>, settings: &str) -> Result<Vec<u8>, Failure> {
    let file = git.access.scratch.write("curl", settings)?;
    let mut curl = tool::command(git.access.scratch, "curl");
    let output = tool::stream(curl.args(["--disable", "--fail-early", "--config"]).arg(&file), |output| {
        let mut bytes = Vec::new();
        output.take(RESPONSE_MAX_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    });
    std::fs::remove_file(file).map_err(of_node("remove the settings for curl"))?;
    output.map_err(|failure| {
        let status =
            failure.message.split("returned error: ").nth(1).and_then(|rest| rest.get(..3)?.parse::<u16>().ok());
        let has_exit = |codes: &[u8]| codes.iter().any(|code| failure.message.contains(&format!("curl: ({code})")));
        if has_exit(&[60, 77]) {
            return Failure::refused("the certificate of the LFS server is not trusted")
                .hint("give the source its CA with the option --ca of `ctl source set`");
        }
        // An unsupported protocol, a malformed URL, or a file that is larger than its pointer says.
        let is_lasting =
            failure.kind == FailureKind::NodeUnfit || matches!(status, Some(400..429 | 501)) || has_exit(&[1, 3, 63]);
        Failure { exit: if is_lasting { Exit::Refused } else { Exit::Unreachable }, ..failure }
    })
}

fn install(file: &Path, pointer: &Pointer) -> Result<(), Failure> {
    let verified = || {
        let (mut digest, mut content, mut part) = (Sha256::new(), std::fs::File::open(file)?, vec![0; 64 << 10]);
        while let length @ 1.. = content.read(&mut part)? {
            digest.update(&part[..length]);
        }
        content.set_permissions(pointer.path.metadata()?.permissions())?;
        let is_right = content.metadata()?.len() == pointer.size && hex(&digest.finalize()) == pointer.oid;
        is_right.then(|| std::fs::rename(file, &pointer.path)).transpose()
    };
    let wrong = || Failure::new(Exit::Unreachable, "the server has sent other content than a pointer names");
    verified().map_err(of_node("store a file of Git LFS"))?.ok_or_else(wrong)
}
