//! GitHub and GitLab as their documentation describes them. The Docker tests use a real Gitea.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

/// The request line and the body of each call.
type Calls = Arc<Mutex<Vec<(String, Value)>>>;

/// A forge that wants the token `secret`, and otherwise answers by the path.
async fn mock(kind: ForgeKind, token: &str, answer: fn(&str) -> (u16, Value)) -> (Forge, Calls) {
    let (listener, calls) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Calls::default());
    let (api, noted) = (format!("http://{}/api", listener.local_addr().unwrap()), calls.clone());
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
            noted.lock().unwrap().push((line, serde_json::from_slice(&body).unwrap_or_default()));
            stream
                .write_all(format!("HTTP/1.1 {status} \r\nconnection: close\r\n\r\n{json}").as_bytes())
                .await
                .unwrap();
        }
    });
    let url = if kind == ForgeKind::GitLab { "git@host:team/ada/shop.git" } else { "git@host:ada/shop.git" };
    (Forge::new(kind, &api, &url.parse().unwrap(), "", token.to_owned()).unwrap(), calls)
}

fn status(verdict: Verdict) -> CommitStatus {
    let link = Some("https://console.test/".to_owned());
    CommitStatus { name: "wherry/shop".to_owned(), verdict, description: "words".to_owned(), link }
}

async fn awaited(forge: &Forge, checks: &[&str]) -> String {
    let checks = Vec::from_iter(checks.iter().map(|name| (*name).to_owned()));
    forge.awaited("c0ffee", &checks).await.unwrap().unwrap_or_default()
}

#[tokio::test]
async fn each_forge_gets_a_status_in_its_own_words() {
    for (kind, path, states) in [
        (ForgeKind::GitHub, "repos/ada/shop", ["pending", "success", "failure", "error"]),
        (ForgeKind::GitLab, "projects/team%2Fada%2Fshop", ["running", "success", "failed", "canceled"]),
    ] {
        let (forge, calls) = mock(kind, "secret", |_| (201, json!({"id": 1}))).await;
        for verdict in [Verdict::Running, Verdict::Passed, Verdict::Failed, Verdict::Cancelled] {
            forge.post("c0ffee", &status(verdict)).await.unwrap();
        }
        let expected = states.map(|state| {
            let link = "https://console.test/";
            let body = json!({"state": state, "context": "wherry/shop", "description": "words", "target_url": link});
            (format!("POST /api/{path}/statuses/c0ffee"), body)
        });
        assert_eq!(*calls.lock().unwrap(), expected);
    }
}

#[tokio::test]
async fn github_has_checks_as_statuses_and_as_check_runs() {
    let (forge, _) = mock(ForgeKind::GitHub, "secret", |line| {
        let runs = |conclusions: &[Value]| {
            json!({"check_runs": Vec::from_iter(conclusions.iter().map(|word| json!({"conclusion": word})))})
        };
        let other = |id| json!({"id": id, "context": format!("other {id}"), "state": "failure"});
        let answer = match line.trim_start_matches("GET /api/repos/ada/shop/commits/c0ffee/") {
            "status?per_page=20&page=1" => json!({"state": "failure", "statuses": Vec::from_iter((0..20).map(other))}),
            "status?per_page=20&page=2" => json!({"statuses": [{"id": 30, "context": "ci/old", "state": "success"}]}),
            "check-runs?check_name=test%20%28linux%29&per_page=20&page=1" => runs(&["success".into()]),
            "check-runs?check_name=twice&per_page=20&page=1" => runs(&["success".into(), Value::Null]),
            "check-runs?check_name=skipped&per_page=20&page=1" => runs(&["skipped".into()]),
            _ => runs(&[]),
        };
        (200, answer)
    })
    .await;
    assert_eq!(awaited(&forge, &["ci/old", "test (linux)"]).await, "");
    assert_eq!(awaited(&forge, &["ci/old", "twice"]).await, "its check 'twice' has not finished");
    assert_eq!(awaited(&forge, &["absent", "skipped"]).await, "its check 'skipped' has not passed");
    assert_eq!(awaited(&forge, &["absent"]).await, "the forge has no check 'absent' for it yet");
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
    let open = forge.pull_requests(known).await.map_err(|error| error.to_string())?;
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
async fn a_listing_that_breaks_off_is_no_listing() {
    let (forge, _) = mock(ForgeKind::GitHub, "secret", |line| match line.ends_with("page=1") {
        true => (200, vec![pull_request(1, "open", json!({"id": 1})); PER_PAGE].into()),
        false => (500, json!({})),
    })
    .await;
    assert!(open(&forge, &[2]).await.unwrap_err().contains("500"));
}
