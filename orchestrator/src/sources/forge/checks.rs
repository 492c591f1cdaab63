//! Reads the checks of a commit by their names.
//!
//! A commit's combined status is of no use: Wherry's own keeps it pending, and it is empty before CI has started.

use std::collections::BTreeMap;

use proto::states::ForgeKind;
use serde_json::Value;

use super::{Forge, Hidden, Verdict, encoded};
use crate::http_client::Failure;

/// Gitea before May 2025, and Forgejo, report a skipped job as a success with this description.
const SKIPPED: &str = "Has been skipped";

/// What keeps a commit from being deployed.
#[derive(Debug)]
pub(in crate::sources) struct Awaited {
    pub text: String,
    pub has_failed: bool,
}

type Verdicts = BTreeMap<String, Verdict>;

impl Forge {
    /// `None` if each of the checks has passed.
    pub(in crate::sources) async fn awaited(
        &self,
        commit: &str,
        checks: &[String],
    ) -> Result<Option<Awaited>, Failure> {
        let mut found = self.statuses(commit).await?;
        if self.kind == ForgeKind::GitHub && checks.iter().any(|name| !found.contains_key(name)) {
            self.add_jobs_of_github(commit, checks, &mut found).await?;
        }
        let verdicts = checks.iter().map(|name| (*found.get(name).unwrap_or(&Verdict::Running), name));
        let (text, has_failed) = match verdicts.min_by_key(|(verdict, name)| (*verdict, !found.contains_key(*name))) {
            None | Some((Verdict::Passed, _)) => return Ok(None),
            Some((_, name)) if !found.contains_key(name) => {
                (format!("the forge has no check '{name}' for it yet"), false)
            }
            Some((Verdict::Running, name)) => (format!("its check '{name}' has not finished"), false),
            Some((_, name)) => (format!("its check '{name}' has not passed"), true),
        };
        Ok(Some(Awaited { text, has_failed }))
    }

    /// The latest of each name.
    async fn statuses(&self, commit: &str) -> Result<Verdicts, Failure> {
        let (path, list, name, state) = match self.kind {
            ForgeKind::GitHub => (format!("/commits/{commit}/status?per_page"), "/statuses", "context", "state"),
            ForgeKind::Gitea => (format!("/commits/{commit}/statuses?limit"), "", "context", "status"),
            ForgeKind::GitLab => (format!("/repository/commits/{commit}/statuses?per_page"), "", "name", "status"),
        };
        let mut all = self.list(&path, list, "statuses").await?;
        all.sort_by_key(|one| one["id"].as_u64());
        let is_skipped = |one: &Value| self.kind == ForgeKind::Gitea && text(one, "description") == SKIPPED;
        let of = |one: &Value| if is_skipped(one) { Verdict::Failed } else { verdict(text(one, state)) };
        Ok(all.iter().map(|one| (text(one, name).to_owned(), of(one))).collect())
    }

    /// A fine-grained token can read the jobs of Actions, but no check runs, which other apps report too. The token of a
    /// GitHub App may have either permission.
    async fn add_jobs_of_github(&self, commit: &str, checks: &[String], found: &mut Verdicts) -> Result<(), Failure> {
        let jobs = unless_hidden(self.jobs(commit).await)?;
        for name in checks.iter().filter(|name| !found.contains_key(*name)).cloned().collect::<Vec<_>>() {
            let verdict = match jobs.as_ref().and_then(|jobs| jobs.get(&name)) {
                Some(verdict) => Some(*verdict),
                None => match unless_hidden(self.check_runs(commit, &name, jobs.is_some()).await)? {
                    None if jobs.is_none() => {
                        return Err(
                            "the status token may read neither Actions nor checks; give it read access to Actions"
                                .into(),
                        );
                    }
                    runs => runs.flatten(),
                },
            };
            found.extend(verdict.map(|verdict| (name, verdict)));
        }
        Ok(())
    }

    /// Each event starts another run, and only the newest of each workflow counts. If several workflows have a job of one
    /// name, all must pass.
    async fn jobs(&self, commit: &str) -> Result<Verdicts, Failure> {
        let mut runs =
            self.list(&format!("/actions/runs?head_sha={commit}&per_page"), "/workflow_runs", "workflow runs").await?;
        runs.sort_by_key(|run| run["id"].as_u64());
        let newest =
            BTreeMap::from_iter(runs.iter().filter_map(|run| Some((run["workflow_id"].as_u64(), run["id"].as_u64()?))));
        let mut found = Verdicts::new();
        for run in newest.values() {
            for job in self.list(&format!("/actions/runs/{run}/jobs?filter=latest&per_page"), "/jobs", "jobs").await? {
                let worst = found.entry(text(&job, "name").to_owned()).or_insert(Verdict::Passed);
                *worst = conclusion(&job).min(*worst);
            }
        }
        Ok(found)
    }

    /// A check run does not name its workflow, so only one that was cancelled or skipped gives way to a later one.
    async fn check_runs(&self, commit: &str, name: &str, knows_actions: bool) -> Result<Option<Verdict>, Failure> {
        let path = format!("/commits/{commit}/check-runs?check_name={}&per_page", encoded(name));
        let mut runs = self.list(&path, "/check_runs", "check runs").await?;
        // Such a job is of a run that a newer one has superseded.
        runs.retain(|run| !(knows_actions && run["app"]["slug"] == "github-actions"));
        let newest = runs.iter().filter_map(|run| run["id"].as_u64()).max();
        let counts =
            |run: &&Value| run["id"].as_u64() == newest || !matches!(text(run, "conclusion"), "cancelled" | "skipped");
        Ok(runs.iter().filter(counts).map(conclusion).min())
    }
}

fn unless_hidden<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    result.map(Some).or_else(|error| if error.is::<Hidden>() { Ok(None) } else { Err(error) })
}

fn text<'a>(item: &'a Value, field: &str) -> &'a str {
    item[field].as_str().unwrap_or_default()
}

fn conclusion(job: &Value) -> Verdict {
    verdict(job["conclusion"].as_str().unwrap_or("pending"))
}

/// A check that was skipped has not passed: a test is skipped, too, if the job before it has failed.
fn verdict(word: &str) -> Verdict {
    match word {
        "success" => Verdict::Passed,
        "pending" | "running" | "created" | "preparing" | "scheduled" | "waiting_for_resource" => Verdict::Running,
        _ => Verdict::Failed,
    }
}
