//! The process that an agent starts for one step of a Git source. It is the only one that touches the repository.
//!
//! It starts as root. `git`, `ssh` and `curl` run as an unprivileged user, without a shell. Before a file of the commit is read,
//! `jail` makes the checkout the process's whole file system. `deploy` then runs the code of `ctl apply`.

mod build_secrets;
mod checkout;
mod deploy;
mod git;
mod jail;
mod lfs;
mod needs;
mod routes;
mod ssh;
mod surprises;
mod tool;
mod tree;

use std::io::{self, Read, Write};
use std::path::Path;
use std::process::ExitCode;

use prost::Message;
use proto::git_refs::tag_pattern;
use proto::id::ProjectName;
use proto::release_source::ReleaseSource;
use proto::source::GitUrl;
use proto::v1;
use proto::v1::source_action::Step;

use crate::exit::{Exit, Failure};
use crate::output::Terminal;
use git::Access;
use jail::Scratch;
use surprises::Checkout;

/// The agent has made the two directories, and removes them. `memory` is on no disk.
pub fn main(disk: &Path, memory: &Path) -> ExitCode {
    let mut result = v1::SourceResult::default();
    if let Err(failure) = take(disk, memory, &mut result) {
        crate::report(&mut Terminal::on_stderr(), &failure);
        result.can_retry = matches!(failure.exit, Exit::Unreachable | Exit::TimedOut);
        // Their random names would make the same error look new at each poll.
        let without = |text: String, dir: &Path| text.replace(&*dir.to_string_lossy(), "");
        result.problem = [disk, memory].into_iter().fold(in_one_line(&failure), without);
    }
    let mut out = io::stdout();
    let written = out.write_all(&result.encode_length_delimited_to_vec()).and_then(|()| out.flush());
    if written.is_ok() { Exit::Done.into() } else { Exit::Refused.into() }
}

fn take(disk: &Path, memory: &Path, result: &mut v1::SourceResult) -> Result<(), Failure> {
    let unreadable = |why: &dyn std::fmt::Display| Failure::refused(format!("the agent's request is invalid: {why}"));
    let mut request = Vec::new();
    io::stdin().read_to_end(&mut request).map_err(|error| unreadable(&error))?;
    let action = v1::SourceAction::decode(request.as_slice()).map_err(|error| unreadable(&error))?;
    let project: ProjectName = action.project.parse().map_err(|error| unreadable(&error))?;
    let remote = action.remote.unwrap_or_default();
    let url: GitUrl = remote.url.parse().map_err(|why: String| unreadable(&why))?;
    let scratch = Scratch::prepare(disk, memory, &project, url.scheme)?;
    match action.step {
        Some(Step::PrepareSsh(_)) => *result = ssh::prepare(&scratch, &url, &remote)?,
        Some(Step::Poll(_)) => {
            (result.commit, result.branch) =
                Access::new(&scratch, &url, &remote)?.own().newest_commit(&remote.branch)?
        }
        Some(Step::Deploy(step)) => {
            let mut terminal = Terminal::on_stderr();
            let (mut missing, mut branch) = (Vec::new(), remote.branch.clone());
            if step.release.is_none() {
                let access = Access::new(&scratch, &url, &remote)?;
                missing = checkout::fetch(&mut terminal, &access, &project, &step, &mut result.subject)?;
                if let Some(pattern) = tag_pattern(&remote.branch) {
                    let tag = access.own().newest_tag(pattern, Some(&step.commit)).ok().flatten();
                    branch = tag.map(|(_, name)| name).unwrap_or_default();
                }
            }
            let checkout = Checkout { dir: scratch.enter_jail()?, missing };
            deploy::run(terminal, &project, &checkout, &step, &branch, &result.subject)?;
        }
        Some(Step::Inspect(inspect)) => {
            let (step, mut terminal) = (inspect.of.unwrap_or_default(), Terminal::on_stderr());
            let missing = checkout::fetch(
                &mut terminal,
                &Access::new(&scratch, &url, &remote)?,
                &project,
                &step,
                &mut result.subject,
            )?;
            let checkout = Checkout { dir: scratch.enter_jail()?, missing };
            let source = ReleaseSource { commit: step.commit.clone(), branch: remote.branch, ..Default::default() };
            let mut session = checkout.session(terminal, &step, &source);
            let deployment = inspect.deployment.unwrap_or_default();
            result.needs = Some(Box::new(needs::list(&mut session, &project, &checkout, &step, deployment)?));
        }
        Some(Step::ReadLog(_)) | None => return Err(unreadable(&"it has no step for ctl")),
    }
    Ok(())
}

/// What `ctl why`, alerts and the list of attempts show. The rest is in the attempt's log.
fn in_one_line(failure: &Failure) -> String {
    let headline = failure.places.first().map_or(failure.message.as_str(), String::as_str);
    // Of several obstacles, the headline only announces the list.
    let listed = failure.detail.iter().take_while(|line| headline.ends_with(':') && line.starts_with(['-', ' ']));
    let reasons = Vec::from_iter(listed.filter_map(|line| line.strip_prefix("- "))).join("; ");
    let headline = format!("{headline} {reasons}");
    let hints = failure.hints.iter().take(3).map(String::as_str);
    Vec::from_iter([headline.trim_end()].into_iter().chain(hints)).join("; ")
}
