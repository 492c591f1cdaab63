//! Lists the open pull requests whose commits are on a branch of the repository itself, and tells those
//! that have no place for a preview.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hyper::Method;
use proto::source::is_full_commit;
use proto::states::ForgeKind;
use serde_json::{Value, json};

use super::Forge;
use crate::engine::model::preview::PullRequestMarks;
use crate::http_client::Failure;

impl Forge {
    /// Their newest commits, by number. One of `with_preview` stays, with its commit, until the forge says that it is closed:
    /// a list that changes between two pages misses some. `before` has the label to look for, and the marks that such a
    /// one keeps.
    pub(in crate::sources) async fn pull_requests(
        &self,
        with_preview: BTreeMap<u64, String>,
        before: &PullRequestMarks,
    ) -> Result<(BTreeMap<u64, String>, PullRequestMarks), Failure> {
        let (path, filter) = match self.kind {
            ForgeKind::GitHub => ("/pulls", "state=open&per_page"),
            ForgeKind::Gitea => ("/pulls", "state=open&limit"),
            ForgeKind::GitLab => ("/merge_requests", "state=opened&per_page"),
        };
        let listed = self.list(&format!("{path}?{filter}"), "", "open pull requests").await?;
        let (mut open, mut marks) = (BTreeMap::new(), before.clone());
        for (one, (number, commit)) in listed.iter().filter_map(|one| Some((one, self.own_commit(one)?))) {
            open.insert(number, commit);
            mark(&mut marks, number, one);
        }
        for number in &BTreeSet::from_iter(with_preview.keys().copied()) - &open.keys().copied().collect() {
            let answer = self.call(Method::GET, &format!("{path}/{number}"), Bytes::new()).await.unwrap_or_default();
            if !matches!(answer["state"].as_str(), Some("closed" | "merged")) {
                let commit = self.own_commit(&answer).filter(|(own, _)| *own == number).map(|(_, commit)| commit);
                if commit.is_some() {
                    mark(&mut marks, number, &answer);
                }
                open.insert(number, commit.unwrap_or_else(|| with_preview[&number].clone()));
            }
        }
        marks.drafts.retain(|number| open.contains_key(number));
        marks.unlabelled.retain(|number| open.contains_key(number));
        Ok((open, marks))
    }

    /// GitLab counts a status as a job, and a pending one would keep the commit's pipeline from ending.
    pub(in crate::sources) async fn post_no_place(&self, commit: &str, name: &str, text: &str) -> Result<(), Failure> {
        let state = if self.kind == ForgeKind::GitLab { "skipped" } else { "pending" };
        let body = json!({"state": state, "context": name, "description": text});
        self.call(Method::POST, &format!("/statuses/{commit}"), body.to_string().into()).await.map(drop)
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

/// All three forges have `draft`. GitLab lists the names of labels, and the others list objects.
fn mark(marks: &mut PullRequestMarks, number: u64, pull_request: &Value) {
    let labels = pull_request["labels"].as_array().into_iter().flatten();
    let mut names = labels.filter_map(|label| label.as_str().or(label["name"].as_str())).map(str::to_lowercase);
    let lacks_label = marks.label.as_ref().is_some_and(|label| !names.any(|name| name == label.to_lowercase()));
    for (numbers, is_one) in [(&mut marks.unlabelled, lacks_label), (&mut marks.drafts, pull_request["draft"] == true)]
    {
        if is_one {
            numbers.insert(number);
        } else {
            numbers.remove(&number);
        }
    }
}
