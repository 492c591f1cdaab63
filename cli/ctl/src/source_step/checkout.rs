//! Checks a commit out with its Git LFS files and the submodules that an admin has allowed, and lists what is missing.
//!
//! Whoever can push writes `.gitmodules`. So a URL there only selects one of the admin's, and that one is fetched.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proto::command;
use proto::hint::CommandLine;
use proto::id::ProjectName;
use proto::source::GitUrl;
use proto::v1;

use super::git::{Access, Git};
use super::lfs::{self, Pointer};
use super::tree::{Usage, too_large};
use crate::exit::{Exit, Failure};
use crate::output::Terminal;

/// Also bounds their depth.
const FETCHED_SUBMODULES_MAX: usize = 50;

/// A submodule's empty directory, or a pointer in place of a file.
#[derive(Debug)]
pub(super) struct Missing {
    /// From the root of the repository.
    pub path: PathBuf,
    pub is_submodule: bool,
    /// Why, and what to do.
    pub cause: String,
    /// Another attempt may fetch it.
    pub may_pass: bool,
}

struct Fetcher<'a> {
    terminal: &'a mut Terminal,
    step: &'a v1::DeployStep,
    /// Has the options; for a preview, that is its parent.
    project: &'a str,
    root: PathBuf,
    usage: Usage,
    fetched_submodules: usize,
    missing: Vec<Missing>,
}

/// Returns the commit's subject through `subject`, also if a later step fails.
pub(super) fn fetch(
    terminal: &mut Terminal,
    access: &Access<'_>,
    project: &ProjectName,
    step: &v1::DeployStep,
    subject: &mut String,
) -> Result<Vec<Missing>, Failure> {
    terminal.say(&format!("fetching commit {:.7} of {} on {}", step.commit, access.url, step.node));
    let (mut git, project) = (access.own(), if step.parent.is_empty() { project.as_str() } else { &step.parent });
    *subject = git.fetch(&step.commit)?;
    if git.url != *access.url {
        terminal.notes([format!("the server has redirected to {}", git.url)]);
    }
    let (root, usage) = (git.work_tree.clone(), Usage::default());
    let mut fetcher = Fetcher { terminal, step, project, root, usage, fetched_submodules: 0, missing: Vec::new() };
    fetcher.check_out(&git, &step.commit)?;
    Ok(fetcher.missing)
}

impl Fetcher<'_> {
    fn is_ignored(&self, path: &Path) -> bool {
        self.step.ignored_paths.iter().any(|ignored| path.starts_with(self.root.join(ignored)))
    }

    fn relative<'p>(&self, path: &'p Path) -> &'p Path {
        path.strip_prefix(&self.root).unwrap_or(path)
    }

    /// The command that adds to a list of the source's options, which it replaces as a whole.
    fn option(&self, option: fn(&str) -> CommandLine, present: &[String], new: &str) -> CommandLine {
        let values = present.iter().map(String::as_str).chain([new]);
        command!("ctl source set {} {}", self.project, CommandLine::from_iter(values.map(option)))
    }

    fn ignore_option(&self, path: &Path) -> CommandLine {
        let path = self.relative(path).to_string_lossy();
        self.option(|path| command!("--ignore {}", path), &self.step.ignored_paths, &path)
    }

    fn check_out(&mut self, git: &Git<'_>, commit: &str) -> Result<(), Failure> {
        let submodules = git.check_out(commit, &mut self.usage)?;
        self.fetch_lfs(git)?;
        let urls = if submodules.is_empty() { Default::default() } else { git.submodule_urls(commit) };
        for (path, commit) in submodules {
            let (url, work_tree) =
                (urls.get(&path).and_then(|url| git.url.of_submodule(url)), git.work_tree.join(path));
            let mut allowed = self.step.submodules.iter().filter_map(|text| text.parse::<GitUrl>().ok());
            match url.as_ref().and_then(|url| allowed.find(|allowed| allowed.is_same_repository(url))) {
                _ if self.is_ignored(&work_tree) => {}
                Some(url) => self.fetch_submodule(git.access, url, work_tree, &commit)?,
                None => self.note_submodule(git.access.url, url, &work_tree),
            }
        }
        Ok(())
    }

    fn fetch_submodule(
        &mut self,
        access: &Access<'_>,
        url: GitUrl,
        work_tree: PathBuf,
        commit: &str,
    ) -> Result<(), Failure> {
        self.fetched_submodules += 1;
        if self.fetched_submodules > FETCHED_SUBMODULES_MAX {
            return Err(too_large(&format!("more than {FETCHED_SUBMODULES_MAX} submodules to fetch")));
        }
        let name = format!("submodule {}", self.relative(&work_tree).display());
        // This runs before the jail, so no link may lead git elsewhere.
        if work_tree.canonicalize().ok() != Some(self.root.canonicalize()?.join(self.relative(&work_tree))) {
            return Err(Failure::refused(format!("{name} is not a directory of the commit")));
        }
        self.terminal.say(&format!("fetching {name} from {url}"));
        let repository = access.scratch.repository().join(format!("submodule-{}", self.fetched_submodules));
        let mut git = Git { access, url, repository, work_tree };
        git.fetch(commit).map_err(|failure| {
            let message = format!("{name} cannot be fetched: {}", failure.message);
            Failure { message, ..failure }
                .hint("a private submodule must be on the source's own server, and readable with its token or key")
        })?;
        self.check_out(&git, commit)?;
        // Only the files count towards the limit.
        Ok(std::fs::remove_dir_all(&git.repository)?)
    }

    fn note_submodule(&mut self, own: &GitUrl, url: Option<GitUrl>, work_tree: &Path) {
        let allow = url.map(|url| {
            // The source's own server is reached as the source reaches it, and any other by HTTPS.
            let url = match (url.host == own.host, &own.user) {
                (true, Some(user)) => format!(
                    "{}/{}",
                    own.origin().replacen("://", &format!("://{user}@"), 1),
                    url.path.trim_start_matches('/')
                ),
                (true, None) => format!("{}/{}", own.origin(), url.path.trim_start_matches('/')),
                (false, _) if url.scheme == proto::source::Scheme::Https => url.to_string(),
                (false, _) => format!("https://{}/{}", url.host, url.path.trim_start_matches('/')),
            };
            let allow = self.option(|url| command!("--submodule {}", url), &self.step.submodules, &url);
            format!("allow it with `{allow}`, or ")
        });
        let cause = format!(
            "an admin can {}deploy without it after `{}`",
            allow.unwrap_or_default(),
            self.ignore_option(work_tree)
        );
        self.missing.push(Missing {
            path: self.relative(work_tree).to_owned(),
            is_submodule: true,
            cause,
            may_pass: false,
        });
    }

    /// A failure is only noted, because it matters only if the file is used.
    fn fetch_lfs(&mut self, git: &Git<'_>) -> Result<(), Failure> {
        // An inspection must be quick, and has no attempt.
        if self.step.attempt_id == 0 {
            return Ok(());
        }
        let files = git.lfs_files()?.into_iter().filter(|path| !self.is_ignored(path));
        let pointers = Vec::from_iter(files.filter_map(Pointer::read));
        if pointers.is_empty() {
            return Ok(());
        }
        self.terminal.say(&format!("fetching {} files of Git LFS", pointers.len()));
        let mut failure = self.usage.add_bytes(pointers.iter().map(|one| one.size).fold(0, u64::saturating_add)).err();
        let (too_large, mut absent) = (failure.is_some().then(|| largest(&git.work_tree, &pointers)), Vec::new());
        for batch in pointers.chunks(lfs::BATCH_MAX) {
            let result = failure.is_none().then(|| lfs::fetch(git, batch).map_err(|new| failure = Some(new)).ok());
            absent.extend(result.flatten().unwrap_or_else(|| batch.iter().collect()));
        }
        let why = match &failure {
            Some(failure) => [std::slice::from_ref(&failure.message), &failure.hints].concat().join("; "),
            None => "the server does not have it".to_owned(),
        };
        let may_pass = failure.is_some_and(|failure| failure.exit == Exit::Unreachable);
        let has_all = |dir: &&Path| absent.iter().all(|one| one.path.starts_with(dir));
        let common = absent.first().and_then(|one| one.path.ancestors().find(has_all)).filter(|dir| *dir != self.root);
        for Pointer { path, .. } in &absent {
            let ignored = too_large.as_deref().or(common).unwrap_or(path);
            let (name, option) = (self.relative(ignored).display(), self.ignore_option(ignored));
            let cause = format!("{why}; an admin can deploy without the files at {name} after `{option}`");
            self.missing.push(Missing { path: self.relative(path).to_owned(), is_submodule: false, cause, may_pass });
        }
        Ok(())
    }
}

/// The file or directory right below `top` whose pointers stand for the most bytes.
fn largest(top: &Path, pointers: &[Pointer]) -> PathBuf {
    let mut sizes = BTreeMap::<&Path, u64>::new();
    for Pointer { path, size, .. } in pointers {
        let sum = sizes.entry(path.ancestors().find(|dir| dir.parent() == Some(top)).unwrap_or(path)).or_default();
        *sum = sum.saturating_add(*size);
    }
    sizes.into_iter().max_by_key(|(_, size)| *size).map_or(top, |(path, _)| path).to_owned()
}
