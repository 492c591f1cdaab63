//! Reads a branch and fetches one commit with the real `git`.
//!
//! It gets none of the host's settings, so no hook, filter, submodule or credential helper runs. It may use only the
//! protocol of an admin's URL, sends the token only to the source's own server, and follows redirects only there.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::process::{ChildStdout, Command};

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::git_refs::{DEFAULT_REF, TAGS, USUAL_BRANCH, by_version, is_candidate, is_followable, tag_pattern};
use proto::source::{GitUrl, Scheme, is_branch, is_full_commit};
use proto::{command, v1};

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
const HEADS: &str = "refs/heads/";
const NO_EXPANSION: &str = "* -ident -working-tree-encoding\n";
/// Forges take any name with a token, unless the token belongs to one name.
const TOKEN_USER: &str = "x-access-token";
/// What `git` or `ssh` may say, and what to do about it.
const REMEDIES: [(&str, &str); 6] = [
    ("could not read Username", NEEDS_TOKEN),
    ("Authentication failed", NEEDS_TOKEN),
    ("certificate", "if a private CA has issued the certificate, give that CA's certificate with --ca"),
    ("Permission denied (", "add the source's deploy key to the repository; `ctl source list -o wide` shows it"),
    ("IDENTIFICATION HAS CHANGED", NEW_HOST_KEY),
    ("Host key verification failed", NEW_HOST_KEY),
];
const NEEDS_TOKEN: &str = "the repository needs a token that may read it; give one with --token-file";
const TOKEN_REFUSED: &str = "the token was refused; give another with --token-file. If it belongs to a user name, as \
    GitLab's deploy tokens do, write the URL as https://NAME@HOST/PATH";
const REDIRECTS_MAX: usize = 3;
/// Of one line of `git ls-remote`.
const REF_MAX_BYTES: usize = 1_000;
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

    /// Follows redirects on the same server, and then has the new URL.
    fn connect<T>(&mut self, words: &[&str], wanted: &[&str], read: impl Fn(ChildStdout) -> T) -> Result<T, Failure> {
        let mut redirects = 0..REDIRECTS_MAX;
        loop {
            let address = match self.url.scheme {
                Scheme::Ssh => ssh::address(&self.access.ssh_options, &self.url),
                _ => self.url.to_string(),
            };
            match tool::stream(self.command(words).args(["--", &address]).args(wanted), |output| Ok(read(output))) {
                Err(failure) if failure.message.contains("returned error: 30") && redirects.next().is_some() => {
                    self.url = self.redirected(&address).map_err(|hint| failure.hint(hint))?;
                }
                result => return result.map_err(|failure| self.with_remedy(failure)),
            }
        }
    }

    fn with_remedy(&self, failure: Failure) -> Failure {
        let has_token = self.access.authorization.is_some() && self.url.origin() == self.access.url.origin();
        match REMEDIES.iter().find(|(words, _)| failure.message.contains(words)) {
            // Git's own words are about a prompt that it could not show.
            Some((_, NEEDS_TOKEN)) if has_token => Failure { message: TOKEN_REFUSED.to_owned(), ..failure },
            Some((_, remedy)) => failure.hint(*remedy),
            None => failure,
        }
    }

    /// Only Git's trace says where a redirect leads. The error is a hint.
    fn redirected(&self, address: &str) -> Result<GitUrl, String> {
        let trace = self.access.scratch.home.join("trace");
        let _ = std::fs::remove_file(&trace);
        let mut ask = self.command(&["ls-remote", "--", address, "HEAD"]);
        let _ = tool::text(ask.env("GIT_TRACE_CURL", &trace).env("GIT_TRACE_CURL_NO_DATA", "1"));
        let trace = String::from_utf8_lossy(&std::fs::read(trace).unwrap_or_default()).into_owned();
        let mut headers = trace.lines().filter_map(|line| line.split_once("<= Recv header: ")?.1.split_once(':'));
        let to = headers.rfind(|(name, _)| name.eq_ignore_ascii_case("location")).map_or("", |(_, to)| to.trim());
        let to = to.split('?').next().unwrap_or_default();
        let to = if to.starts_with('/') { format!("{}{to}", self.url.origin()) } else { to.to_owned() };
        match to.strip_suffix("/info/refs").and_then(|repository| repository.parse::<GitUrl>().ok()) {
            Some(url) if url.origin() == self.url.origin() => Ok(GitUrl { user: self.url.user.clone(), ..url }),
            Some(url) => {
                Err(format!("the server redirects to {url}, which is another server; if you trust it, use that URL"))
            }
            None => Err(format!(
                "the server redirects to {:.200}, which is no repository; check the URL and the token",
                to.replace('`', "'")
            )),
        }
    }

    /// Gives each target and name of the references to `add`. The pattern also matches a name that only ends in it.
    fn list<T: Default>(&mut self, patterns: &[&str], add: impl Fn(&mut T, &str, &str)) -> Result<T, Failure> {
        self.connect(&["ls-remote", "--symref"], patterns, |output| {
            let (mut output, mut found, mut line) = (BufReader::new(output), T::default(), Vec::new());
            while (&mut output).take(REF_MAX_BYTES as u64).read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
                let text = String::from_utf8_lossy(&line);
                text.trim_end().split_once('\t').into_iter().for_each(|(target, name)| add(&mut found, target, name));
                line.clear();
            }
            found
        })
    }

    /// The newest commit of what a source follows, and the name of its branch or tag.
    pub(super) fn newest_commit(&mut self, branch: &str) -> Result<(String, String), Failure> {
        if !is_followable(branch) {
            return Err(Failure::refused("the name of the branch is invalid"));
        } else if let Some(pattern) = tag_pattern(branch) {
            let absent = || Failure::refused(format!("the repository has no tag {pattern}"));
            return self.newest_tag(pattern, None)?.ok_or_else(absent);
        }
        let wanted = if branch == DEFAULT_REF { USUAL_BRANCH } else { branch };
        let (head, tag) = (format!("{HEADS}{wanted}"), format!("{TAGS}{wanted}"));
        let names = [head.as_str(), &tag, DEFAULT_REF];
        let found = self.list(&names, |found: &mut [Option<String>; 4], target, name| {
            match (names.iter().position(|own| *own == name), target.strip_prefix("ref: ")) {
                (Some(2), Some(default)) => {
                    found[3] = default.strip_prefix(HEADS).filter(|it| is_branch(it)).map(str::to_owned)
                }
                (Some(index), None) => found[index] = Some(target.to_owned()),
                _ => {}
            }
        })?;
        let absent = Failure::refused(format!("the repository has no branch {wanted}"));
        match found {
            [Some(commit), ..] => Ok((commit, wanted.to_owned())),
            [_, _, Some(commit), Some(default)] if branch == DEFAULT_REF => Ok((commit, default)),
            [_, Some(_), ..] => Err(absent.hint(format!("to deploy the tag, use {}", command!("--tag {}", wanted)))),
            [_, _, Some(_), Some(default)] => {
                Err(absent.hint(format!("for its default branch, use {}", command!("--branch {}", default))))
            }
            _ => Err(absent),
        }
    }

    /// The commit and the name. With `of_commit`, only its tags count.
    pub(super) fn newest_tag(
        &mut self,
        pattern: &str,
        of_commit: Option<&str>,
    ) -> Result<Option<(String, String)>, Failure> {
        self.list(&[&format!("{TAGS}{pattern}*")], |newest: &mut Option<(String, String)>, commit, name| {
            // The commit of an annotated tag follows the tag's own line, and so replaces it.
            let tag = name.strip_prefix(TAGS).unwrap_or_default().trim_end_matches("^{}");
            let is_wanted = is_branch(tag) && is_candidate(pattern, tag) && of_commit.is_none_or(|own| own == commit);
            if is_wanted && newest.as_ref().is_none_or(|(_, known)| by_version(tag, known).is_ge()) {
                *newest = Some((commit.to_owned(), tag.to_owned()));
            }
        })
    }

    /// Fetches the commit without its history, and returns its subject.
    pub(super) fn fetch(&mut self, commit: &str) -> Result<String, Failure> {
        if !is_full_commit(commit) {
            return Err(Failure::refused("the name of the commit is invalid"));
        }
        let format = (commit.len() == 64).then_some("--object-format=sha256");
        tool::text(self.command(&["init", "--quiet", "--bare", "--template="]).args(format))?;
        let fetched = self.connect(
            &["fetch", "--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules"],
            &[commit],
            |mut output| _ = std::io::copy(&mut output, &mut std::io::sink()),
        );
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
