//! The calls to GitHub, GitLab and Gitea: posts commit statuses, reads the `checks` of a commit, and lists
//! `pull_requests`. `memory` keeps them within the forge's rate limit.

mod checks;
mod memory;
mod pull_requests;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, IF_NONE_MATCH, LOCATION};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::client::proxy::matcher::Intercept;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::id::ProjectName;
use proto::source::{GitUrl, Scheme};
use proto::states::ForgeKind;
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use super::SourceControl;
use crate::engine::model::source::SourceSettings;
use crate::http_client::{self, Failure, Way};
pub(super) use checks::Awaited;
pub(super) use memory::Memory;

const ANSWER_WITHIN: Duration = Duration::from_secs(15);
/// A pull request comes with its description, and with two repositories in full.
const PAGE_MAX_BYTES: usize = 8 << 20;
const REDIRECTS_MAX: usize = 3;
const PER_PAGE: usize = 20;
const PAGES_MAX: usize = 25;

pub(super) struct Forge {
    kind: ForgeKind,
    /// The URL below which the API has the repository.
    repository: String,
    tls: Option<TlsConnector>,
    proxy: Option<Intercept>,
    token: Zeroizing<String>,
    memory: Arc<Memory>,
    /// Stands for the API and the token, which have one rate limit.
    account: String,
}

/// The forge does not let the token see something.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Hidden(String);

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
    /// Without these two, GitLab puts the status into the commit's newest pipeline.
    pub branch: Option<String>,
    pub pipeline: Option<u64>,
}

/// Several projects can be deployed from one commit.
pub fn status_name(project: &ProjectName) -> String {
    format!("wherry/{project}")
}

impl Forge {
    pub(super) fn of(control: &SourceControl, settings: &SourceSettings) -> Result<Forge, Failure> {
        let forge = settings.forge.as_ref().ok_or("the source has no token for its forge")?;
        let token = control.secret(&forge.token).map_err(|status| status.message().to_owned())?;
        let direct =
            Forge::new(forge.kind, &forge.api_url, &settings.url.parse()?, &settings.ca, token, &control.forges)?;
        Ok(Forge { proxy: http_client::proxy_for(&forge.api_url.parse()?), ..direct })
    }

    fn new(
        kind: ForgeKind,
        api: &str,
        url: &GitUrl,
        ca: &str,
        token: String,
        memory: &Arc<Memory>,
    ) -> Result<Forge, Failure> {
        // GitLab and Gitea may be served below a path of their own, which only their URLs for HTTP have.
        let path = url.repository();
        let repository = match kind {
            ForgeKind::GitLab => {
                let root = api.strip_suffix("/api/v4").and_then(|root| root.splitn(4, '/').nth(3));
                let below =
                    root.filter(|_| url.scheme != Scheme::Ssh).and_then(|root| path.strip_prefix(&format!("{root}/")));
                format!("{api}/projects/{}", encoded(below.unwrap_or(path)))
            }
            _ => format!("{api}/repos/{}", path.rmatch_indices('/').nth(1).map_or(path, |(at, _)| &path[at + 1..])),
        };
        let tls = api.starts_with("https:").then(|| http_client::connector(Some(ca).filter(|ca| !ca.is_empty())));
        let account = format!("{api} {}", proto::digest::sha256_hex(token.as_bytes()));
        Ok(Forge {
            kind,
            repository,
            tls: tls.transpose()?,
            proxy: None,
            token: token.into(),
            memory: Arc::clone(memory),
            account,
        })
    }

    /// Reads the repository's description, which any token for it may.
    pub(super) async fn check_access(&self) -> Result<(), Failure> {
        self.call(Method::GET, "", Bytes::new()).await.map(drop)
    }

    /// How long the forge has asked not to be called.
    pub(super) fn limited_for(&self) -> Option<Duration> {
        self.memory.limited_for(&self.account)
    }

    /// Returns the pipeline that has the status, if the forge is GitLab.
    pub(super) async fn post(&self, commit: &str, status: &CommitStatus) -> Result<Option<u64>, Failure> {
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
        match (&status.branch, status.pipeline) {
            _ if self.kind != ForgeKind::GitLab => {}
            (_, Some(pipeline)) => body["pipeline_id"] = pipeline.into(),
            (Some(branch), None) => body["ref"] = branch.as_str().into(),
            (None, None) => {}
        }
        let answer = self.call(Method::POST, &format!("/statuses/{commit}"), body.to_string().into()).await?;
        Ok(answer["pipeline_id"].as_u64())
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
        let limited = |left: Duration| {
            let left = proto::duration::span(left.as_secs().max(1) * 1_000);
            format!("the rate limit of {} is used up, so it is asked again in {left}", self.repository)
        };
        if let Some(left) = self.limited_for() {
            return Err(limited(left).into());
        }
        let url = format!("{}{path}", self.repository);
        let key = (method == Method::GET).then(|| format!("{} {url}", self.account));
        let known = key.as_ref().and_then(|key| self.memory.response(key));
        let answer = Box::pin(self.send(&method, url, &body, known.as_ref().map(|(tag, _)| tag))).await;
        let answer = answer.map_err(|error| format!("cannot reach {}: {error}", self.repository))?;
        let unchanged = known.filter(|_| answer.status() == StatusCode::NOT_MODIFIED).map(|(_, body)| body);
        let json: Value = serde_json::from_slice(unchanged.as_ref().unwrap_or(answer.body())).unwrap_or_default();
        let said = json["message"].as_str().unwrap_or_default().replace(&*self.token, "(token)").replace('`', "'");
        let pause = self.memory.note(&self.account, key, &answer, &said);
        let said = if said.is_empty() { said } else { format!(" ({said:.200})") };
        let refusal = |advice: &str| format!("{} answered {}{said}{advice}", self.repository, answer.status());
        Err(match answer.status() {
            status if status.is_success() || unchanged.is_some() => return Ok(json),
            _ if let Some(pause) = pause => limited(pause).into(),
            StatusCode::UNAUTHORIZED => refusal("; check the status token").into(),
            StatusCode::FORBIDDEN => Hidden(refusal("; check the status token and its permissions")).into(),
            StatusCode::NOT_FOUND => {
                Hidden(refusal("; check the API's URL, and that the status token may use the repository")).into()
            }
            status if status.is_redirection() => {
                let to = location(&answer).split('?').next().unwrap_or_default().replace('`', "'");
                refusal(&format!("; it leads to {to:.200}, so correct the source's URL or its --api-url")).into()
            }
            _ => refusal("").into(),
        })
    }

    /// Follows redirects on the same server, as after a repository has been renamed.
    async fn send(
        &self,
        method: &Method,
        mut url: String,
        body: &Bytes,
        tag: Option<&HeaderValue>,
    ) -> Result<Response<Bytes>, Failure> {
        let origin = Vec::from_iter(url.splitn(4, '/').take(3)).join("/");
        let mut redirects = 0..REDIRECTS_MAX;
        loop {
            let mut request = Request::builder()
                .method(method)
                .uri(url)
                .header(AUTHORIZATION, format!("Bearer {}", *self.token))
                .header(ACCEPT, "application/json")
                .header(CONTENT_TYPE, "application/json");
            if let Some(tag) = tag {
                request = request.header(IF_NONE_MATCH, tag);
            }
            let way = Way { tls: self.tls.clone(), proxy: self.proxy.clone(), max_bytes: PAGE_MAX_BYTES };
            let answer = way.send(request.body(body.clone())?, ANSWER_WITHIN).await?;
            let path = location(&answer).strip_prefix(&origin).unwrap_or(location(&answer));
            let is_moved = matches!(answer.status().as_u16(), 301 | 307 | 308);
            if !is_moved || !path.starts_with('/') || path.starts_with("//") || redirects.next().is_none() {
                return Ok(answer);
            }
            url = format!("{origin}{path}");
        }
    }
}

fn location(answer: &Response<Bytes>) -> &str {
    answer.headers().get(LOCATION).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
