//! Lists the open pull requests whose commits are on a branch of the repository itself.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hyper::Method;
use proto::source::is_full_commit;
use proto::states::ForgeKind;
use serde_json::Value;

use super::Forge;
use crate::http_client::Failure;

impl Forge {
    /// Their newest commits, by number. One of `with_preview` stays, with its commit, until the forge says that it is closed:
    /// a list that changes between two pages misses some.
    pub(in crate::sources) async fn pull_requests(
        &self,
        with_preview: BTreeMap<u64, String>,
    ) -> Result<BTreeMap<u64, String>, Failure> {
        let (path, filter) = match self.kind {
            ForgeKind::GitHub => ("/pulls", "state=open&per_page"),
            ForgeKind::Gitea => ("/pulls", "state=open&limit"),
            ForgeKind::GitLab => ("/merge_requests", "state=opened&per_page"),
        };
        let listed = self.list(&format!("{path}?{filter}"), "", "open pull requests").await?;
        let mut open = BTreeMap::from_iter(listed.iter().filter_map(|one| self.own_commit(one)));
        for number in &BTreeSet::from_iter(with_preview.keys().copied()) - &open.keys().copied().collect() {
            let answer = self.call(Method::GET, &format!("{path}/{number}"), Bytes::new()).await.unwrap_or_default();
            if !matches!(answer["state"].as_str(), Some("closed" | "merged")) {
                let commit = self.own_commit(&answer).filter(|(own, _)| *own == number).map(|(_, commit)| commit);
                open.insert(number, commit.unwrap_or_else(|| with_preview[&number].clone()));
            }
        }
        Ok(open)
    }

    /// The number and the commit, unless the pull request is closed, or its author need not have the right to push.
    fn own_commit(&self, pull_request: &Value) -> Option<(u64, String)> {
        let [number, commit, head, base] = match self.kind {
            ForgeKind::GitLab => ["/iid", "/sha", "/source_project_id", "/target_project_id"],
            _ => ["/number", "/head/sha", "/head/repo/id", "/base/repo/id"],
        }
        .map(|pointer| pull_request.pointer(pointer));
        let is_open = matches!(pull_request["state"].as_str(), Some("open" | "opened"));
        // With Gitea's AGit flow, any reader can push a pull request into the repository itself. It has no branch.
        let is_branch = |name: &str| !name.is_empty() && !name.starts_with("refs/");
        let has_branch = self.kind != ForgeKind::Gitea || pull_request["head"]["ref"].as_str().is_some_and(is_branch);
        let commit = commit?.as_str().filter(|commit| is_full_commit(commit))?;
        (is_open && has_branch && head?.as_u64()? == base?.as_u64()?).then_some((number?.as_u64()?, commit.to_owned()))
    }
}
