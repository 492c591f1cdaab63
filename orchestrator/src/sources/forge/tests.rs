//! GitHub and GitLab as their documentation and source describe them. The Docker tests use a real Gitea.
//!
//! - GitHub: the REST reference for workflow runs, jobs and check runs; the limitations of fine-grained tokens in
//!   "Managing your personal access tokens"; and "Best practices for using the REST API".
//! - GitLab: `lib/api/commit_statuses.rb` and `app/services/ci/create_commit_status_service.rb`.
//! - Gitea: `services/actions/commit_status.go` before <https://github.com/go-gitea/gitea/pull/34507>.

use std::sync::Mutex;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

/// The request line, the body and the response's status of each call.
type Calls = Arc<Mutex<Vec<(String, Value, u16)>>>;

async fn mock(kind: ForgeKind, token: &str, answer: fn(&str) -> (u16, Value)) -> (Forge, Calls) {
    let (api, calls) = serve(answer).await;
    let url = if kind == ForgeKind::GitLab { "git@host:team/ada/shop.git" } else { "git@host:ada/shop.git" };
    (
        Forge::new(kind, &format!("{api}/api"), &url.parse().unwrap(), "", token.to_owned(), &Arc::default()).unwrap(),
        calls,
    )
}

/// A forge that wants the token `secret`, and otherwise answers by the path. Like GitHub, it tags each response. The
/// member `headers` of an answer is sent as headers.
async fn serve(answer: fn(&str) -> (u16, Value)) -> (String, Calls) {
    let (listener, calls) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Calls::default());
    let (origin, noted) = (format!("http://{}", listener.local_addr().unwrap()), calls.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
            let mut body = vec![0; header("content-length: ").parse().unwrap_or(0)];
            stream.read_exact(&mut body).await.unwrap();
            let line = head.split(" HTTP/").next().unwrap().to_owned();
            let (status, json) = match header("authorization: ") {
                "Bearer secret" if !header("user-agent: ").is_empty() => answer(&line),
                other => (401, json!({"message": format!("Bad credentials: {other}")})),
            };
            let tag = format!("W/\"{}\"", proto::digest::short_hash(&json.to_string()));
            let (status, text) =
                if header("if-none-match: ") == tag { (304, String::new()) } else { (status, json.to_string()) };
            noted.lock().unwrap().push((line, serde_json::from_slice(&body).unwrap_or_default(), status));
            let headers = json["headers"].as_str().unwrap_or_default();
            let response = format!("HTTP/1.1 {status} \r\nconnection: close\r\netag: {tag}\r\n{headers}\r\n{text}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (origin, calls)
}

fn status(verdict: Verdict, pipeline: Option<u64>) -> CommitStatus {
    let (link, branch) = (Some("https://console.test/".to_owned()), Some("main".to_owned()));
    CommitStatus { name: "wherry/shop".to_owned(), verdict, description: "words".to_owned(), link, branch, pipeline }
}

/// Empty if all have passed.
async fn awaited(forge: &Forge, checks: &[&str]) -> String {
    let checks = Vec::from_iter(checks.iter().map(|name| (*name).to_owned()));
    let awaited = forge.awaited("c0ffee", &checks).await;
    awaited.map_or_else(|error| error.to_string(), |awaited| awaited.map(|awaited| awaited.text).unwrap_or_default())
}

#[tokio::test]
async fn each_forge_gets_a_status_in_its_own_words() {
    for (kind, path, states) in [
        (ForgeKind::GitHub, "repos/ada/shop", ["pending", "success", "failure", "error"]),
        (ForgeKind::GitLab, "projects/team%2Fada%2Fshop", ["running", "success", "failed", "canceled"]),
    ] {
        let (forge, calls) = mock(kind, "secret", |_| (201, json!({"id": 1}))).await;
        for verdict in [Verdict::Running, Verdict::Passed, Verdict::Failed, Verdict::Cancelled] {
            forge.post("c0ffee", &status(verdict, None)).await.unwrap();
        }
        let expected = states.map(|state| {
            let link = "https://console.test/";
            let mut body =
                json!({"state": state, "context": "wherry/shop", "description": "words", "target_url": link});
            if kind == ForgeKind::GitLab {
                body["ref"] = "main".into();
            }
            (format!("POST /api/{path}/statuses/c0ffee"), body, 201)
        });
        assert_eq!(*calls.lock().unwrap(), expected);
    }
}

#[tokio::test]
async fn gitlab_below_a_path_gets_the_outcome_in_the_pipeline_of_the_first_status() {
    let (origin, calls) = serve(|_| (201, json!({"id": 1, "pipeline_id": 77}))).await;
    for url in ["https://host/gitlab/ada/shop.git", "git@host:ada/shop.git"] {
        let (api, token) = (format!("{origin}/gitlab/api/v4"), "secret".to_owned());
        let forge = Forge::new(ForgeKind::GitLab, &api, &url.parse().unwrap(), "", token, &Arc::default()).unwrap();
        let pipeline = forge.post("c0ffee", &status(Verdict::Running, None)).await.unwrap();
        forge.post("c0ffee", &status(Verdict::Passed, pipeline)).await.unwrap();
        let (line, body, _) = calls.lock().unwrap().pop().unwrap();
        assert_eq!(line, "POST /gitlab/api/v4/projects/ada%2Fshop/statuses/c0ffee");
        assert_eq!(body["pipeline_id"], 77);
    }
}

#[tokio::test]
async fn a_job_that_an_old_gitea_has_skipped_has_not_passed() {
    let (forge, _) = mock(ForgeKind::Gitea, "secret", |_| {
        let job =
            |id, name, description| json!({"id": id, "context": name, "status": "success", "description": description});
        (200, json!([job(1, "test", "Has been skipped"), job(2, "lint", "Successful in 9s")]))
    })
    .await;
    assert_eq!(awaited(&forge, &["lint"]).await, "");
    assert_eq!(awaited(&forge, &["lint", "test"]).await, "its check 'test' has not passed");
}

/// A commit whose workflow 1 was cancelled as run 10 and has passed as run 11, while workflow 2 goes on as run 12.
fn github(line: &str) -> (u16, Value) {
    let job = |name, conclusion: Option<&str>| json!({"name": name, "conclusion": conclusion});
    let run = |id, workflow| json!({"id": id, "workflow_id": workflow});
    let check = |id, app, conclusion| json!({"id": id, "app": {"slug": app}, "conclusion": conclusion});
    let other = |id| json!({"id": id, "context": format!("other {id}"), "state": "failure"});
    let path = line.trim_start_matches("GET /api/repos/ada/shop/").trim_end_matches("per_page=20&page=1");
    let answer = match path.trim_start_matches("commits/c0ffee/") {
        "status?" => json!({"state": "failure", "statuses": Vec::from_iter((0..20).map(other))}),
        "status?per_page=20&page=2" => json!({"statuses": [{"id": 30, "context": "ci/old", "state": "success"}]}),
        "actions/runs?head_sha=c0ffee&" => json!({"workflow_runs": [run(12, 2), run(11, 1), run(10, 1)]}),
        "actions/runs/10/jobs?filter=latest&" => json!({"jobs": [job("test (linux)", Some("cancelled"))]}),
        "actions/runs/11/jobs?filter=latest&" => {
            json!({"jobs": [job("test (linux)", Some("success")), job("twice", Some("success")), job("skipped", Some("skipped"))]})
        }
        "actions/runs/12/jobs?filter=latest&" => json!({"jobs": [job("twice", None)]}),
        "check-runs?check_name=test%20%28linux%29&" => {
            json!({"check_runs": [check(2, "github-actions", "success"), check(1, "github-actions", "cancelled")]})
        }
        "check-runs?check_name=scan&" => json!({"check_runs": [check(3, "scanner", "success")]}),
        "check-runs?check_name=flaky&" => json!({"check_runs": [check(5, "a", "success"), check(4, "b", "failure")]}),
        _ => json!({"check_runs": []}),
    };
    (200, answer)
}

fn forbidden() -> (u16, Value) {
    (403, json!({"message": "Resource not accessible by personal access token"}))
}

#[tokio::test]
async fn at_github_the_newest_run_of_each_workflow_counts() {
    let (forge, _) = mock(ForgeKind::GitHub, "secret", github).await;
    assert_eq!(awaited(&forge, &["ci/old", "test (linux)", "scan"]).await, "");
    assert_eq!(awaited(&forge, &["ci/old", "twice"]).await, "its check 'twice' has not finished");
    assert_eq!(awaited(&forge, &["absent", "skipped"]).await, "its check 'skipped' has not passed");
    assert_eq!(awaited(&forge, &["flaky"]).await, "its check 'flaky' has not passed");
    assert_eq!(awaited(&forge, &["absent"]).await, "the forge has no check 'absent' for it yet");
}

#[tokio::test]
async fn a_token_needs_either_actions_or_checks() {
    let fine_grained = |line: &str| if line.contains("/check-runs") { forbidden() } else { github(line) };
    let of_app = |line: &str| if line.contains("/actions/") { forbidden() } else { github(line) };
    for answer in [fine_grained, of_app] {
        let (forge, _) = mock(ForgeKind::GitHub, "secret", answer).await;
        assert_eq!(awaited(&forge, &["test (linux)"]).await, "");
        assert_eq!(awaited(&forge, &["absent"]).await, "the forge has no check 'absent' for it yet");
    }
    let neither = |line: &str| if line.contains("/status?") { github(line) } else { forbidden() };
    let (forge, _) = mock(ForgeKind::GitHub, "secret", neither).await;
    assert!(awaited(&forge, &["test"]).await.ends_with("give it read access to Actions"));
}

#[tokio::test]
async fn asking_again_costs_nothing_of_githubs_rate_limit() {
    let (forge, calls) = mock(ForgeKind::GitHub, "secret", github).await;
    let first = awaited(&forge, &["twice", "absent"]).await;
    let counted = std::mem::take(&mut *calls.lock().unwrap()).len();
    assert_eq!(awaited(&forge, &["twice", "absent"]).await, first);
    assert_eq!(Vec::from_iter(calls.lock().unwrap().iter().map(|(.., status)| *status)), vec![304; counted]);
}

#[tokio::test]
async fn a_forge_that_limits_the_rate_is_left_alone_until_the_limit_ends() {
    type Answer = fn(&str) -> (u16, Value);
    let answers: [(Answer, u64); 4] = [
        (|_| (429, json!({"headers": "retry-after: 300\r\n"})), 300),
        (|_| (403, json!({"message": "You have exceeded a secondary rate limit"})), 60),
        (|_| (403, json!({"headers": "retry-after: 18446744073709551615\r\n"})), 3_600),
        (
            |_| {
                let reset = proto::peer::now_ms() / 1_000 + 899;
                (403, json!({"headers": format!("x-ratelimit-remaining: 0\r\nx-ratelimit-reset: {reset}\r\n")}))
            },
            900,
        ),
    ];
    for (answer, seconds) in answers {
        let (forge, calls) = mock(ForgeKind::GitHub, "secret", answer).await;
        for _ in 0..2 {
            let said = awaited(&forge, &["test"]).await;
            assert!(said.contains("rate limit") && !said.contains("token"), "{said}");
        }
        assert_eq!(calls.lock().unwrap().len(), 1);
        assert!((seconds / 2..=seconds).contains(&forge.limited_for().unwrap().as_secs()));
    }
}

#[test]
fn the_remembered_responses_are_bounded() {
    let (memory, body) = (Memory::default(), Bytes::from(vec![0; memory::RESPONSES_MAX_BYTES / 4]));
    let answer = hyper::Response::builder().header("etag", "1").body(body).unwrap();
    let keys = ["a", "b", "c", "d", "e"];
    keys.iter().for_each(|key| _ = memory.note("account", Some((*key).to_owned()), &answer, ""));
    assert_eq!(keys.map(|key| memory.response(key).is_some()), [false, false, true, true, true]);
}

#[tokio::test]
async fn at_gitlab_the_latest_job_of_a_name_counts() {
    let (forge, calls) = mock(ForgeKind::GitLab, "secret", |_| {
        let job = |id, name, status| json!({"id": id, "name": name, "status": status});
        (200, json!([job(9, "test", "success"), job(3, "test", "failed"), job(4, "lint", "created")]))
    })
    .await;
    assert_eq!(awaited(&forge, &["test"]).await, "");
    assert_eq!(awaited(&forge, &["test", "lint"]).await, "its check 'lint' has not finished");
    let path = "GET /api/projects/team%2Fada%2Fshop/repository/commits/c0ffee/statuses?per_page=20&page=1";
    assert_eq!(calls.lock().unwrap()[0].0, path);
}

#[tokio::test]
async fn a_forge_that_fails_lets_no_commit_through_and_reveals_no_token() {
    let error = async |token, answer| {
        let (forge, _) = mock(ForgeKind::GitLab, token, answer).await;
        forge.awaited("c0ffee", &["test".to_owned()]).await.unwrap_err().to_string()
    };
    let refused = error("hunter2", |_| unreachable!()).await;
    assert!(refused.contains("401") && refused.contains("status token") && !refused.contains("hunter2"), "{refused}");
    assert!(error("secret", |_| (200, json!({}))).await.contains("no list"));
    assert!(error("secret", |_| (302, json!([]))).await.contains("302"));
    assert!(error("secret", |_| (200, vec![json!({}); PER_PAGE].into())).await.contains("500 statuses or more"));
}

fn pull_request(number: u64, state: &str, head_repository: Value) -> Value {
    let head = json!({"sha": number.to_string().repeat(40), "ref": "fix", "repo": head_repository});
    json!({"number": number, "state": state, "head": head, "base": {"repo": {"id": 1}}, "body": "x".repeat(65_000)})
}

/// The numbers, each with the first digit of its commit.
async fn open(forge: &Forge, with_preview: &[u64]) -> Result<String, String> {
    let known = with_preview.iter().map(|number| (*number, "0".repeat(40))).collect();
    let (open, _) = forge.pull_requests(known, &Default::default()).await.map_err(|error| error.to_string())?;
    Ok(Vec::from_iter(open.iter().map(|(number, commit)| format!("{number}:{commit:.1}"))).join(" "))
}

#[tokio::test]
async fn forks_are_left_out_and_only_the_forges_word_closes_a_pull_request() {
    let (github, _) = mock(ForgeKind::GitHub, "secret", |line| {
        let own = |number, state| pull_request(number, state, json!({"id": 1}));
        let (fork, deleted_fork) = (pull_request(2, "open", json!({"id": 9})), pull_request(3, "open", Value::Null));
        match line.trim_start_matches("GET /api/repos/ada/shop/pulls") {
            "?state=open&per_page=20&page=1" => (200, json!([own(1, "open"), fork, deleted_fork])),
            "/4" => (200, own(4, "closed")),
            "/5" => (200, own(5, "open")),
            "/6" => (404, json!({})),
            _ => (200, json!({})),
        }
    })
    .await;
    assert_eq!(open(&github, &[1, 4, 5, 6, 7]).await.unwrap(), "1:1 5:5 6:0 7:0");

    let (gitlab, _) = mock(ForgeKind::GitLab, "secret", |line| {
        let one = |iid: u64, state, source| {
            let sha = iid.to_string().repeat(40);
            json!({"iid": iid, "state": state, "sha": sha, "source_project_id": source, "target_project_id": 1})
        };
        match line.trim_start_matches("GET /api/projects/team%2Fada%2Fshop/merge_requests") {
            "?state=opened&per_page=20&page=1" => (200, json!([one(1, "opened", 1), one(2, "opened", 9)])),
            "/3" => (200, one(3, "merged", 1)),
            _ => (200, one(4, "locked", 1)),
        }
    })
    .await;
    assert_eq!(open(&gitlab, &[3, 4]).await.unwrap(), "1:1 4:0");
}

#[tokio::test]
async fn labels_and_drafts_are_read_and_a_pull_request_without_a_place_is_told() {
    use crate::engine::model::preview::PullRequestMarks;
    fn answer(line: &str) -> (u16, Value) {
        let one = |number: u64, draft: bool, label: &str| {
            let sha = number.to_string().repeat(40);
            let gitlab = json!({"iid": number, "sha": sha, "source_project_id": 1, "target_project_id": 1,
                "state": "opened", "draft": draft, "labels": [label]});
            let mut github = pull_request(number, "open", json!({"id": 1}));
            (github["draft"], github["labels"]) = (json!(draft), json!([{"id": 7, "name": label}]));
            if line.contains("merge_requests") { gitlab } else { github }
        };
        match line.ends_with("page=1") {
            true => (200, json!([one(1, true, "Preview"), one(2, false, "dependencies")])),
            false => (200, json!({})),
        }
    }
    for (kind, state) in [(ForgeKind::GitHub, "pending"), (ForgeKind::GitLab, "skipped")] {
        let ((forge, calls), label) = (mock(kind, "secret", answer).await, Some("preview".to_owned()));
        let before = PullRequestMarks { label: label.clone(), unlabelled: [1, 9].into(), drafts: [2, 3].into() };
        let (_, marks) = forge.pull_requests([(3, "3".repeat(40))].into(), &before).await.unwrap();
        assert_eq!(marks, PullRequestMarks { label, unlabelled: [2].into(), drafts: [1, 3].into() });
        forge.post_no_place("c0ffee", "wherry/shop-previews", "words").await.unwrap();
        assert_eq!(calls.lock().unwrap().pop().unwrap().1["state"], state);
    }
}

#[tokio::test]
async fn a_listing_that_breaks_off_is_no_listing() {
    let (forge, _) = mock(ForgeKind::GitHub, "secret", |line| match line.ends_with("page=1") {
        true => (200, vec![pull_request(1, "open", json!({"id": 1})); PER_PAGE].into()),
        false => (500, json!({})),
    })
    .await;
    assert!(open(&forge, &[2]).await.unwrap_err().contains("500"));
}

#[tokio::test]
async fn a_redirect_is_followed_only_on_the_same_server() {
    let (forge, calls) = mock(ForgeKind::GitHub, "secret", |line| match line {
        "POST /api/repos/ada/shop/statuses/a" => {
            (307, json!({"headers": "location: /api/repositories/7/statuses/a\r\n"}))
        }
        "POST /api/repos/ada/shop/statuses/b" => (307, json!({"headers": "location: http://other.invalid/b\r\n"})),
        "POST /api/repos/ada/shop/statuses/c" => {
            (307, json!({"headers": "location: /api/repos/ada/shop/statuses/c\r\n"}))
        }
        _ => (201, json!({})),
    })
    .await;
    let post = async |commit| forge.post(commit, &status(Verdict::Passed, None)).await.map_err(|it| it.to_string());
    post("a").await.unwrap();
    assert_eq!(calls.lock().unwrap()[1].1["state"], "success");
    assert!(post("b").await.unwrap_err().contains("leads to http://other.invalid/b"));
    post("c").await.unwrap_err();
    assert_eq!(calls.lock().unwrap().len(), 3 + 1 + REDIRECTS_MAX);
}
