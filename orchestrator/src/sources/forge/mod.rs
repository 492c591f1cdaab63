//! The calls to GitHub, GitLab and Gitea: posts commit statuses, reads the checks of a commit by their names, and lists
//! pull requests.
//!
//! A commit's combined status is of no use: Wherry's own keeps it pending, and it is empty before CI has started.

mod pull_requests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::id::ProjectName;
use proto::source::GitUrl;
use proto::states::ForgeKind;
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use super::SourceControl;
use crate::engine::model::source::SourceSettings;
use crate::http_client::{self, Failure};

const ANSWER_WITHIN: Duration = Duration::from_secs(15);
/// A pull request comes with its description, and with two repositories in full.
const PAGE_MAX_BYTES: usize = 8 << 20;
const PER_PAGE: usize = 20;
const PAGES_MAX: usize = 25;

pub(super) struct Forge {
    kind: ForgeKind,
    /// The URL below which the API has the repository.
    repository: String,
    tls: Option<TlsConnector>,
    token: Zeroizing<String>,
}

/// Ordered from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Failed,
    Cancelled,
    Running,
    Passed,
}

#[derive(Debug)]
pub(super) struct CommitStatus {
    pub name: String,
    pub verdict: Verdict,
    pub description: String,
    pub link: Option<String>,
}

/// Several projects can be deployed from one commit.
pub fn status_name(project: &ProjectName) -> String {
    format!("wherry/{project}")
}

impl Forge {
    pub(super) fn of(control: &SourceControl, settings: &SourceSettings) -> Result<Forge, Failure> {
        let forge = settings.forge.as_ref().ok_or("the source has no token for its forge")?;
        let token = control.secret(&forge.token).map_err(|status| status.message().to_owned())?;
        Forge::new(forge.kind, &forge.api_url, &settings.url.parse()?, &settings.ca, token)
    }

    fn new(kind: ForgeKind, api: &str, url: &GitUrl, ca: &str, token: String) -> Result<Forge, Failure> {
        let path = url.repository();
        let repository = match kind {
            ForgeKind::GitLab => format!("{api}/projects/{}", encoded(path)),
            // Gitea may be served below a path of its own.
            _ => format!("{api}/repos/{}", path.rmatch_indices('/').nth(1).map_or(path, |(at, _)| &path[at + 1..])),
        };
        let tls = api.starts_with("https:").then(|| http_client::connector(Some(ca).filter(|ca| !ca.is_empty())));
        Ok(Forge { kind, repository, tls: tls.transpose()?, token: token.into() })
    }

    pub(super) async fn post(&self, commit: &str, status: &CommitStatus) -> Result<(), Failure> {
        let state = match (status.verdict, self.kind) {
            (Verdict::Passed, _) => "success",
            (Verdict::Running, ForgeKind::GitLab) => "running",
            (Verdict::Failed, ForgeKind::GitLab) => "failed",
            (Verdict::Cancelled, ForgeKind::GitLab) => "canceled",
            (Verdict::Running, _) => "pending",
            (Verdict::Failed, _) => "failure",
            (Verdict::Cancelled, _) => "error",
        };
        let mut body = json!({"state": state, "context": status.name, "description": status.description});
        if let Some(link) = &status.link {
            body["target_url"] = link.as_str().into();
        }
        self.call(Method::POST, &format!("/statuses/{commit}"), body.to_string().into()).await.map(drop)
    }

    /// What keeps the commit from being deployed; `None` if each of the checks has passed.
    pub(super) async fn awaited(&self, commit: &str, checks: &[String]) -> Result<Option<String>, Failure> {
        let statuses = self.statuses(commit).await?;
        let mut verdicts = Vec::new();
        for name in checks {
            let verdict = match statuses.get(name) {
                None if self.kind == ForgeKind::GitHub => self.check_runs(commit, name).await?,
                found => found.copied(),
            };
            verdicts.push((verdict.unwrap_or(Verdict::Running), verdict.is_none(), name));
        }
        Ok(match verdicts.into_iter().min() {
            None | Some((Verdict::Passed, ..)) => None,
            Some((Verdict::Running, true, name)) => Some(format!("the forge has no check '{name}' for it yet")),
            Some((Verdict::Running, false, name)) => Some(format!("its check '{name}' has not finished")),
            Some((_, _, name)) => Some(format!("its check '{name}' has not passed")),
        })
    }

    /// The latest of each name.
    async fn statuses(&self, commit: &str) -> Result<BTreeMap<String, Verdict>, Failure> {
        let (path, list, name, state) = match self.kind {
            ForgeKind::GitHub => (format!("/commits/{commit}/status?per_page"), "/statuses", "context", "state"),
            ForgeKind::Gitea => (format!("/commits/{commit}/statuses?limit"), "", "context", "status"),
            ForgeKind::GitLab => (format!("/repository/commits/{commit}/statuses?per_page"), "", "name", "status"),
        };
        let mut all = self.list(&path, list, "statuses").await?;
        all.sort_by_key(|one| one["id"].as_u64());
        let text = |one: &Value, field: &str| one[field].as_str().unwrap_or_default().to_owned();
        Ok(all.iter().map(|one| (text(one, name), verdict(&text(one, state)))).collect())
    }

    /// GitHub Actions report check runs. If several workflows have a job of this name, all must pass.
    async fn check_runs(&self, commit: &str, name: &str) -> Result<Option<Verdict>, Failure> {
        let path = format!("/commits/{commit}/check-runs?check_name={}&per_page", encoded(name));
        let runs = self.list(&path, "/check_runs", "check runs").await?;
        Ok(runs.iter().map(|run| verdict(run["conclusion"].as_str().unwrap_or("pending"))).min())
    }

    /// All pages of a list. `path` ends with the parameter for a page's size, and `pointer` finds the list in a response.
    async fn list(&self, path: &str, pointer: &str, items_are: &str) -> Result<Vec<Value>, Failure> {
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            let answer = self.call(Method::GET, &format!("{path}={PER_PAGE}&page={page}"), Bytes::new()).await?;
            let items = answer.pointer(pointer).and_then(Value::as_array).ok_or("the forge's response has no list")?;
            all.extend_from_slice(items);
            if items.len() < PER_PAGE {
                return Ok(all);
            }
        }
        Err(format!("the forge lists {} {items_are} or more", PAGES_MAX * PER_PAGE).into())
    }

    async fn call(&self, method: Method, path: &str, body: Bytes) -> Result<Value, Failure> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.repository))
            .header(AUTHORIZATION, format!("Bearer {}", *self.token))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        let answer =
            http_client::send_with_response_limit(PAGE_MAX_BYTES, self.tls.clone(), request.body(body)?, ANSWER_WITHIN)
                .await;
        let answer = answer.map_err(|error| format!("cannot reach {}: {error}", self.repository))?;
        let json: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
        let said = json["message"].as_str().unwrap_or_default().replace(&*self.token, "(token)").replace('`', "'");
        let advice = match answer.status() {
            status if status.is_success() => return Ok(json),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "; check the status token and its permissions",
            StatusCode::NOT_FOUND => "; check the API's URL, and that the status token may use the repository",
            _ => "",
        };
        let said = if said.is_empty() { said } else { format!(" ({said:.200})") };
        Err(format!("{} answered {}{said}{advice}", self.repository, answer.status()).into())
    }
}

/// A check that was skipped has not passed: a test is skipped, too, if the job before it has failed.
fn verdict(word: &str) -> Verdict {
    match word {
        "success" => Verdict::Passed,
        "pending" | "running" | "created" | "preparing" | "scheduled" | "waiting_for_resource" => Verdict::Running,
        _ => Verdict::Failed,
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
