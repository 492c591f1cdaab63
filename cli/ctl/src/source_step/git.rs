//! Reads a branch and fetches one commit with the real `git`.
//!
//! It gets none of the host's settings, so no hook, filter, submodule or credential helper runs. It may use only the
//! source's own protocol, and follows no redirect, which could carry the token elsewhere.

use std::path::PathBuf;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::source::{GitUrl, Scheme, is_branch, is_full_commit};
use proto::v1;

use super::jail::{Scratch, of_node};
use super::{ssh, tool, tree};
use crate::exit::{Exit, Failure};

const SETTINGS: &str = "\
[core]
hooksPath = /dev/null
[gc]
auto = 0
[maintenance]
auto = false
[transfer]
fsckObjects = true
unpackLimit = 1
[pack]
threads = 1
[http]
followRedirects = false
lowSpeedLimit = 1000
lowSpeedTime = 60
";
const NO_EXPANSION: &str = "* -ident -working-tree-encoding\n";
/// Forges take any name with a token, unless the token belongs to one name.
const TOKEN_USER: &str = "x-access-token";
/// What `git` or `ssh` may say, and what to do about it.
const REMEDIES: [(&str, &str); 7] = [
    ("could not read Username", "the repository needs a token that may read it; give one with --token-file"),
    ("Authentication failed", "the token was refused; give another with --token-file"),
    ("returned error: 30", "redirects are not followed; use the repository's own URL, which often ends in .git"),
    ("certificate", "if a private CA has issued the certificate, give that CA's certificate with --ca"),
    ("Permission denied (", "add the source's deploy key to the repository; `ctl source list -o wide` shows it"),
    ("IDENTIFICATION HAS CHANGED", NEW_HOST_KEY),
    ("Host key verification failed", NEW_HOST_KEY),
];
const NEW_HOST_KEY: &str =
    "if the host has a new key for a good reason, add the source again with --replace and --host-key-file";

pub(super) struct Git<'a> {
    scratch: &'a Scratch,
    address: String,
    protocol: &'static str,
    branch: &'a str,
}

impl<'a> Git<'a> {
    pub(super) fn new(scratch: &'a Scratch, url: &GitUrl, remote: &'a v1::GitRemote) -> Result<Git<'a>, Failure> {
        if !is_branch(&remote.branch) {
            return Err(Failure::refused("the name of the branch is invalid"));
        }
        let mut settings = SETTINGS.to_owned();
        let (address, protocol) = if url.scheme == Scheme::Ssh {
            (ssh::address(scratch, url, remote)?, "ext")
        } else {
            if !remote.credential.is_empty() {
                let login = format!("{}:{}", url.user.as_deref().unwrap_or(TOKEN_USER), remote.credential);
                settings += &format!("extraHeader = Authorization: Basic {}\n", BASE64_STANDARD.encode(login));
            }
            if !remote.ca.is_empty() {
                settings += &format!("sslCAInfo = {}\n", scratch.write("ca.pem", &remote.ca)?.display());
            }
            (url.to_string(), url.scheme.as_str())
        };
        scratch.write(".gitconfig", &settings)?;
        Ok(Git { scratch, address, protocol, branch: &remote.branch })
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut git = tool::command(self.scratch, "git");
        git.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_ATTR_NOSYSTEM", "1").env("GIT_TERMINAL_PROMPT", "0");
        git.env("GIT_ALLOW_PROTOCOL", self.protocol).env("GIT_DIR", self.scratch.repository());
        git.env("GIT_ALLOC_LIMIT", "1g").args(words);
        git
    }

    fn connect(&self, words: &[&str], wanted: &str) -> Result<String, Failure> {
        tool::text(self.command(words).args(["--", &self.address, wanted])).map_err(|failure| {
            let remedy = REMEDIES.iter().find(|(words, _)| failure.message.contains(words));
            remedy.into_iter().fold(failure, |failure, (_, remedy)| failure.hint(*remedy))
        })
    }

    pub(super) fn newest_commit(&self) -> Result<String, Failure> {
        let name = format!("refs/heads/{}", self.branch);
        let listed = self.connect(&["ls-remote", "--heads"], &name)?;
        // The pattern also matches a branch that only ends in that name.
        let found = listed.lines().filter_map(|line| line.split_once('\t')).find(|(_, listed)| *listed == name);
        let absent = || Failure::refused(format!("the repository has no branch {}", self.branch));
        found.map(|(commit, _)| commit.to_owned()).ok_or_else(absent)
    }

    /// Fetches the commit without its history, and returns its subject.
    pub(super) fn fetch(&self, commit: &str) -> Result<String, Failure> {
        if !is_full_commit(commit) {
            return Err(Failure::refused("the name of the commit is invalid"));
        }
        let format = (commit.len() == 64).then_some("--object-format=sha256");
        tool::text(self.command(&["init", "--quiet", "--bare", "--template="]).args(format))?;
        let fetched = self.connect(&["fetch", "--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules"], commit);
        // The forge may be away for a moment, or the branch may have moved on.
        fetched.map_err(|failure| Failure { exit: Exit::Unreachable, ..failure })?;
        let subject = ["log", "-1", "--no-show-signature", "--format=%<(300,trunc)%s", commit];
        Ok(tool::text(&mut self.command(&subject))?.trim().to_owned())
    }

    /// Returns the paths of the submodules, which stay empty.
    pub(super) fn check_out(&self, commit: &str) -> Result<Vec<PathBuf>, Failure> {
        // These attributes would make files many times larger than their listing says.
        let info = self.scratch.repository().join("info");
        let written = std::fs::create_dir(&info).and_then(|()| std::fs::write(info.join("attributes"), NO_EXPANSION));
        written.map_err(of_node("write the settings for git"))?;
        let submodules = tool::stream(&mut self.command(&["ls-tree", "-r", "-t", "-l", "-z", commit]), tree::check)?;
        tool::text(
            self.command(&["read-tree", "--reset", "-u", commit]).env("GIT_WORK_TREE", self.scratch.work_tree()),
        )?;
        Ok(submodules)
    }

    pub(super) fn uses_lfs(&self, commit: &str) -> bool {
        let search = ["grep", "--quiet", "--fixed-strings", "filter=lfs", commit, "--", "*.gitattributes"];
        tool::text(&mut self.command(&search)).is_ok()
    }
}
