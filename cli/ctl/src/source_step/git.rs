//! Reads a branch and fetches one commit with the real `git`.
//!
//! It gets none of the host's settings, so no hook, filter, submodule or credential helper runs. It may use only the
//! protocol of an admin's URL, sends the token only to the source's own server, and follows no redirect.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::source::{GitUrl, Scheme, is_branch, is_full_commit};
use proto::v1;

use super::jail::{Scratch, of_node};
use super::tree::Usage;
use super::{ssh, tool};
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
    "if the host has a new key for a good reason, give it with `ctl source set PROJECT --host-key-file FILE`";

/// What `git`, `ssh` and `curl` need to read from the source's server.
#[derive(Debug)]
pub(super) struct Access<'a> {
    pub scratch: &'a Scratch,
    pub url: &'a GitUrl,
    /// The value of the header `Authorization`.
    pub authorization: Option<String>,
    pub ca: Option<PathBuf>,
    pub ssh_options: Vec<String>,
}

impl<'a> Access<'a> {
    pub(super) fn new(scratch: &'a Scratch, url: &'a GitUrl, remote: &v1::GitRemote) -> Result<Access<'a>, Failure> {
        let is_ssh = url.scheme == Scheme::Ssh;
        let login = format!("{}:{}", url.user.as_deref().unwrap_or(TOKEN_USER), remote.credential);
        let authorization =
            (!is_ssh && !remote.credential.is_empty()).then(|| format!("Basic {}", BASE64_STANDARD.encode(login)));
        let ca = (!remote.ca.is_empty()).then(|| scratch.write("ca.pem", &remote.ca)).transpose()?;
        let origin = if is_ssh { format!("https://{}", url.host) } else { url.origin() };
        let mut settings = format!("{SETTINGS}[http \"{origin}/\"]\n");
        settings.extend(authorization.iter().map(|value| format!("extraHeader = Authorization: {value}\n")));
        settings.extend(ca.iter().map(|file| format!("sslCAInfo = {}\n", file.display())));
        scratch.write(".gitconfig", &settings)?;
        let ssh_options = if is_ssh { ssh::options(scratch, url, remote)? } else { Vec::new() };
        Ok(Access { scratch, url, authorization, ca, ssh_options })
    }

    pub(super) fn own(&'a self) -> Git<'a> {
        Git {
            access: self,
            url: self.url.clone(),
            repository: self.scratch.repository(),
            work_tree: self.scratch.work_tree(),
        }
    }
}

/// The source's repository, or a submodule's.
#[derive(Debug)]
pub(super) struct Git<'a> {
    pub access: &'a Access<'a>,
    pub url: GitUrl,
    pub repository: PathBuf,
    pub work_tree: PathBuf,
}

impl Git<'_> {
    fn command(&self, words: &[&str]) -> Command {
        let mut git = tool::command(self.access.scratch, "git");
        let protocol = if self.url.scheme == Scheme::Ssh { "ext" } else { self.url.scheme.as_str() };
        git.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_ATTR_NOSYSTEM", "1").env("GIT_TERMINAL_PROMPT", "0");
        git.env("GIT_ALLOW_PROTOCOL", protocol).env("GIT_DIR", &self.repository);
        git.env("GIT_ALLOC_LIMIT", "1g").args(words);
        git
    }

    fn connect(&self, words: &[&str], wanted: &str) -> Result<String, Failure> {
        let address = match self.url.scheme {
            Scheme::Ssh => ssh::address(&self.access.ssh_options, &self.url),
            _ => self.url.to_string(),
        };
        tool::text(self.command(words).args(["--", &address, wanted])).map_err(|failure| {
            let remedy = REMEDIES.iter().find(|(words, _)| failure.message.contains(words));
            remedy.into_iter().fold(failure, |failure, (_, remedy)| failure.hint(*remedy))
        })
    }

    pub(super) fn newest_commit(&self, branch: &str) -> Result<String, Failure> {
        if !is_branch(branch) {
            return Err(Failure::refused("the name of the branch is invalid"));
        }
        let name = format!("refs/heads/{branch}");
        let listed = self.connect(&["ls-remote", "--heads"], &name)?;
        // The pattern also matches a branch that only ends in that name.
        let found = listed.lines().filter_map(|line| line.split_once('\t')).find(|(_, listed)| *listed == name);
        let absent = || Failure::refused(format!("the repository has no branch {branch}"));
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

    /// Returns the path and the commit of each submodule, whose directory stays empty.
    pub(super) fn check_out(&self, commit: &str, usage: &mut Usage) -> Result<Vec<(PathBuf, String)>, Failure> {
        // These attributes would make files many times larger than their listing says.
        let info = self.repository.join("info");
        let written = std::fs::create_dir(&info).and_then(|()| std::fs::write(info.join("attributes"), NO_EXPANSION));
        written.map_err(of_node("write the settings for git"))?;
        let mut list = self.command(&["ls-tree", "-r", "-t", "-l", "-z", commit]);
        let submodules = tool::stream(&mut list, |listing| usage.add_tree(listing))?;
        tool::text(self.command(&["read-tree", "--reset", "-u", commit]).env("GIT_WORK_TREE", &self.work_tree))?;
        Ok(submodules)
    }

    /// The URL that `.gitmodules` has for each path, as it is written there.
    pub(super) fn submodule_urls(&self, commit: &str) -> BTreeMap<PathBuf, String> {
        let mut list =
            self.command(&["config", "--no-includes", "-z", "--list", "--blob", &format!("{commit}:.gitmodules")]);
        let listed = tool::text(&mut list).unwrap_or_default();
        let settings = BTreeMap::from_iter(listed.split('\0').filter_map(|setting| setting.split_once('\n')));
        let url_of =
            |key: &str| settings.get(&*format!("{}.url", key.strip_suffix(".path")?)).map(|url| (*url).to_owned());
        settings.iter().filter_map(|(key, path)| Some((PathBuf::from(path), url_of(key)?))).collect()
    }

    /// The files of the checkout that `.gitattributes` assigns to Git LFS.
    pub(super) fn lfs_files(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut list = self.command(&["ls-files", "-z", "--", ":(top,attr:filter=lfs)"]);
        tool::stream(list.env("GIT_WORK_TREE", &self.work_tree).current_dir(&self.work_tree), |listing| {
            let paths = BufReader::new(listing).split(0).map(|path| Ok(self.work_tree.join(OsString::from_vec(path?))));
            paths.collect()
        })
    }
}
