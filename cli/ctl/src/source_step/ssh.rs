//! SSH for a source: generates its deploy key, reads the host's keys, and makes the address by which `git` connects.

use proto::source::GitUrl;
use proto::v1;

use super::jail::{Scratch, of_node};
use super::tool;
use crate::exit::{Failure, FailureKind};

const PORT: u16 = 22;
/// The pinned keys are stored under this name, whatever the host is called.
const HOST_ALIAS: &str = "source";

/// Gets what `remote` lacks.
pub(super) fn prepare(scratch: &Scratch, url: &GitUrl, remote: &v1::GitRemote) -> Result<v1::SourceResult, Failure> {
    let mut result = v1::SourceResult::default();
    if remote.credential.is_empty() {
        let file = scratch.home.join("new-key");
        let mut keygen = tool::command(scratch, "ssh-keygen");
        tool::text(keygen.args(["-q", "-t", "ed25519", "-N", "", "-C", "wherry", "-f"]).arg(&file))?;
        let read = |file| std::fs::read_to_string(file).map_err(of_node("read the new deploy key"));
        (result.public_key, result.private_key) = (read(file.with_extension("pub"))?, read(file)?);
    }
    if remote.host_keys.is_empty() {
        let port = url.port.unwrap_or(PORT).to_string();
        let scanned = tool::text(tool::command(scratch, "ssh-keyscan").args(["-T", "5", "-p", &port, "--", &url.host]));
        let silent = || {
            Failure::refused(format!("no SSH server answers on port {port} of {}", url.host))
                .hint("for another port, write ssh://USER@HOST:PORT/PATH")
        };
        result.host_keys = match scanned {
            Err(failure) if failure.kind == FailureKind::NodeUnfit => return Err(failure),
            scanned => scanned.ok().filter(|keys| !keys.is_empty()).ok_or_else(silent)?,
        };
    }
    Ok(result)
}

/// The options with which `ssh` logs in to the source's server.
pub(super) fn options(scratch: &Scratch, url: &GitUrl, remote: &v1::GitRemote) -> Result<Vec<String>, Failure> {
    let key = scratch.write("key", &remote.credential)?;
    let known = remote.host_keys.lines().map(|key| format!("{HOST_ALIAS} {key}\n"));
    let known = scratch.write("known_hosts", &String::from_iter(known))?;
    let options = [
        "BatchMode=yes",
        "IdentitiesOnly=yes",
        "ConnectTimeout=10",
        "ServerAliveInterval=20",
        "StrictHostKeyChecking=yes",
        "CheckHostIP=no",
        "UpdateHostKeys=no",
        "GlobalKnownHostsFile=/dev/null",
        &format!("UserKnownHostsFile={}", known.display()),
        &format!("HostKeyAlias={HOST_ALIAS}"),
        &format!("IdentityFile={}", key.display()),
        &format!("Port={}", url.port.unwrap_or(PORT)),
        &format!("User={}", url.user.as_deref().unwrap_or("git")),
    ];
    let options = options.into_iter().flat_map(|option| ["-o", option]);
    Ok(["-F", "/dev/null"].into_iter().chain(options).map(str::to_owned).collect())
}

/// An address for Git's `ext` transport, which splits it at spaces and starts `ssh` itself. `GIT_SSH_COMMAND` would go
/// through a shell. No part of a `GitUrl` for SSH has a space, a quote or a `%`.
pub(super) fn address(options: &[String], url: &GitUrl) -> String {
    let path = if url.path.starts_with("/~") { &url.path[1..] } else { &url.path };
    ["ext::ssh", &options.join(" "), "--", &url.host, "%S", &format!("'{path}'")].join(" ")
}
