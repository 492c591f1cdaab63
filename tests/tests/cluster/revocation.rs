//! Promise: after a revocation, nothing that the person made gives access without that being said.

use clap::Parser;
use cli_ctl::args::{Args, Target};
use cli_ctl::output::Terminal;
use cli_ctl::paths::Places;
use cli_ctl::session::Session;
use proto::v1;
use proto::v1::console_client::ConsoleClient;
use proto::v1::control_client::ControlClient;
use std::collections::BTreeMap;
use std::path::Path;
use tests::council::Council;
use tests::site::{LONG, PATIENCE, Site, channel_as, until};
use tonic::{Code, Request};

/// ctl on the server's socket, or with a program's token at an address.
struct Ctl<'a> {
    socket: &'a Path,
    env: BTreeMap<String, String>,
}

impl Ctl<'_> {
    fn with_token(&self, address: String, token: &str) -> Self {
        let env = [("WHERRY_API".to_owned(), address), ("WHERRY_API_TOKEN".to_owned(), token.trim().to_owned())];
        Ctl { socket: self.socket, env: env.into() }
    }

    async fn run(&self, line: &str) -> (u8, String, String) {
        let args = Args::try_parse_from(["ctl"].into_iter().chain(line.split_whitespace())).expect("a command line");
        let ((terminal, out, err), dir) = (Terminal::buffered(), self.socket.with_file_name("ctl"));
        let places = Places { state: dir.join("state"), system_socket: self.socket.into(), config: dir.join("config") };
        let (target, env) = (Target::default(), self.env.clone());
        let mut session = Session { checkout: None, terminal, target, places, dir, env };
        let exit = Box::pin(cli_ctl::run(&mut session, &args.command)).await.unwrap_or_else(|failure| {
            cli_ctl::report(&mut session.terminal, &failure);
            failure.exit
        });
        (exit.code(), out.text(), err.text())
    }

    /// Standard output and standard error.
    async fn ok(&self, line: &str) -> (String, String) {
        let (exit, out, err) = self.run(line).await;
        assert_eq!(exit, 0, "{line}: {out}{err}");
        (out, err)
    }

    /// A follower learns of a new token a moment after the leader.
    async fn until_accepted(&self) {
        until("the token is accepted", async || (self.run("ps").await.0 == 0).then_some(())).await;
    }

    async fn token(&self, name: &str) -> serde_json::Value {
        let list: serde_json::Value = serde_json::from_str(&self.ok("token list -o json").await.0).expect("JSON");
        let mut items = list["items"].as_array().expect("a list").iter();
        items.find(|item| item["operator"] == name).cloned().unwrap_or_default()
    }
}

fn shown<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("a header"));
    request
}

fn admin_token(kind: &str, name: &str) -> v1::CreateTokenRequest {
    let (kind, name, role) = (kind.to_owned(), name.to_owned(), "admin".to_owned());
    v1::CreateTokenRequest { kind, name, role, uses: 1, valid_ms: 3_600_000, ..Default::default() }
}

fn link() -> v1::CreateLinkRequest {
    v1::CreateLinkRequest { name: "carol@acme.test".into(), role: "admin".into(), ..Default::default() }
}

fn sign_in(url: &str) -> v1::SignInRequest {
    v1::SignInRequest { code: url.split_once("#code=").expect("a code").1.to_owned(), verifier: String::new() }
}

/// The commands in backticks that begin with these words, without `ctl`.
fn hints<'a>(text: &'a str, start: &str) -> Vec<&'a str> {
    text.split('`').filter_map(|part| part.strip_prefix("ctl ")).filter(|line| line.starts_with(start)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn her_links_and_sessions_end_and_the_rest_stays_visible_until_it_is_revoked() {
    let site = Site::new(LONG).await;
    let socket = site.dir.path().join("api.sock");
    let ctl = Ctl { socket: &socket, env: BTreeMap::new() };
    let hers = channel_as(&site.operator("carol", "admin", "").await, site.operators());
    let other = channel_as(&site.operator("vera", "viewer", "").await, site.operators());
    let (mut control, mut console) = (ControlClient::new(hers.clone()), ConsoleClient::new(hers));
    let publish = v1::PublishRequest { host: "console.test".into(), ..Default::default() };
    until("the console is published", async || console.clone().publish(publish.clone()).await.ok()).await;

    let script = control.create_token(admin_token("program", "script")).await.unwrap().into_inner().token;
    let invitation = control.create_token(admin_token("operator", "twin")).await.unwrap().into_inner().token;
    site.join(&invitation, &proto::peer::PrivateKey::generate().unwrap(), "").await.unwrap();
    let unused = console.create_link(link()).await.unwrap().into_inner().url;
    // Over TLS, a token takes precedence over the certificate.
    let (mut control, mut console) = (ControlClient::new(other.clone()), ConsoleClient::new(other));
    let by_script = console.create_link(shown(&script, link())).await.unwrap().into_inner().url;
    let session = console.sign_in(sign_in(&by_script)).await.unwrap().into_inner().token;
    control.create_token(shown(&session, admin_token("operator", "spare"))).await.unwrap();
    let mut stream =
        control.watch_snapshot(shown(&session, v1::GetSnapshotRequest::default())).await.unwrap().into_inner();
    for name in ["script", "carol@acme.test"] {
        until("a use is recorded", async || {
            let (table, _) = ctl.ok("token list").await;
            table.lines().any(|row| row.contains(&format!(" {name} ")) && row.contains(" ago")).then_some(())
        })
        .await;
    }
    let (table, _) = ctl.ok("token list").await;
    let row = |name: &str| table.lines().find(|row| row.contains(name)).unwrap_or_default();
    assert!(row(" script ").ends_with("operator/carol") && !row(" script ").contains("0/1"), "{table}");
    assert!(row(" spare ").ends_with("console/carol@acme.test, from operator/carol"), "{table}");

    let (_, said) = ctl.ok("operator revoke carol").await;
    assert_eq!((said.matches("ended the console-").count(), said.contains("can no longer access")), (2, false));
    assert_eq!(console.sign_in(sign_in(&unused)).await.unwrap_err().code(), Code::FailedPrecondition);
    let end = async {
        while stream.message().await?.is_some() {}
        Ok::<(), tonic::Status>(())
    };
    assert_eq!(tokio::time::timeout(PATIENCE, end).await.unwrap().unwrap_err().code(), Code::Unauthenticated);

    let program = ctl.with_token(site.operators(), &script);
    program.ok("ps").await;
    assert_eq!(ctl.token("script").await["made_by"][0]["revoked"], true);
    assert!(ctl.ok("operator list").await.0.contains("operator/carol (revoked)"));
    let (doctor, warnings) = (ctl.run("doctor").await.1, ctl.ok("token list").await.1);
    assert_eq!([&doctor, &warnings].map(|text| text.matches("goes back to operator/carol").count()), [2, 2]);

    assert_eq!(hints(&warnings, "token create"), ["token create program --name script --role admin"]);
    assert_eq!((hints(&said, "token revoke").len(), hints(&said, "operator")), (2, vec!["operator revoke twin"]));
    for hint in [hints(&warnings, "token create"), hints(&said, "token revoke"), hints(&said, "operator")].concat() {
        ctl.ok(hint).await;
    }
    assert_eq!((program.run("ps").await.0, ctl.ok("token list").await.1), (1, String::new()));
    let (exit, _, again) = ctl.run(hints(&said, "token revoke")[0]).await;
    assert!(exit == 1 && again.contains("there is no token "), "{again}");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_records_a_use_once_and_a_flag_revokes_the_whole_chain() {
    let council = Council::of(3).await;
    let leader = council.leader().await;
    let (socket, follower) = (council.socket(leader), council.operators((leader + 1) % 3).to_string());
    let ctl = Ctl { socket: &socket, env: BTreeMap::new() };
    let mut maker = ctl.with_token(follower.clone(), &ctl.ok("token create program --name first --role admin").await.0);
    for (name, role) in [("second", "admin"), ("third", "viewer")] {
        maker.until_accepted().await;
        let (token, _) = maker.ok(&format!("token create program --name {name} --role {role}")).await;
        maker = ctl.with_token(follower.clone(), &token);
    }
    assert!(ctl.token("third").await["last_used"].is_null());
    maker.until_accepted().await;
    let used = until("the use is recorded", async || ctl.token("third").await["last_used"].as_str().map(str::to_owned));
    let used = used.await;
    maker.ok("ps").await;
    // A server records uses in order, so a second use of that token would come before this one.
    let (unrelated, _) = ctl.ok("token create program --name unrelated --role viewer").await;
    let unrelated = ctl.with_token(follower.clone(), &unrelated);
    unrelated.until_accepted().await;
    until("a later use is recorded", async || ctl.token("unrelated").await["last_used"].as_str().map(drop)).await;
    assert_eq!(ctl.token("third").await["last_used"], used.as_str());

    let first = ctl.token("first").await["name"].as_str().expect("an id").to_owned();
    let (_, said) = ctl.ok(&format!("token revoke {first} --tokens")).await;
    assert!(said.matches("revoked the token").count() == 2 && !said.contains("warning"), "{said}");
    assert!(ctl.token("second").await.is_null() && ctl.token("third").await.is_null());
    unrelated.ok("ps").await;
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_that_she_joined_with_counts_as_hers() {
    let site = Site::new(LONG).await;
    let socket = site.dir.path().join("api.sock");
    let ctl = Ctl { socket: &socket, env: BTreeMap::new() };
    let token = site.token_as(v1::CreateTokenRequest { uses: 3, ..admin_token("operator", "carol") }).await;
    let join = async || site.join(&token, &proto::peer::PrivateKey::generate().unwrap(), "").await;
    join().await.unwrap();
    join().await.unwrap();

    let (_, said) = ctl.ok("operator revoke carol-1").await;
    assert!(said.contains("operator carol-1 can join again"), "{said}");
    assert_eq!((hints(&said, "token revoke").len(), hints(&said, "operator")), (1, vec!["operator revoke carol-2"]));
    assert!(ctl.ok("token list").await.1.contains("the revoked operator carol-1 can join again"));
    let (_, said) = ctl.ok("operator revoke carol-2 --tokens").await;
    assert!(said.contains("revoked the token") && !said.contains("warning"), "{said}");
    join().await.unwrap_err();
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn her_tokens_can_be_revoked_later_and_who_has_joined_meanwhile_stays_visible() {
    let site = Site::new(LONG).await;
    let socket = site.dir.path().join("api.sock");
    let ctl = Ctl { socket: &socket, env: BTreeMap::new() };
    let mut control = ControlClient::new(channel_as(&site.operator("carol", "admin", "").await, site.operators()));
    control.create_token(admin_token("program", "script")).await.unwrap();
    let spare = control.create_token(admin_token("operator", "spare")).await.unwrap().into_inner().token;
    ctl.ok("operator revoke carol").await;
    site.join(&spare, &proto::peer::PrivateKey::generate().unwrap(), "").await.unwrap();

    ctl.ok("operator revoke carol --tokens").await;
    assert!(ctl.token("script").await.is_null());
    assert_eq!(ctl.run("operator revoke nobody --tokens").await.0, 1);
    assert_eq!(hints(&ctl.run("doctor").await.1, "operator"), ["operator revoke spare"]);
    ctl.ok("operator revoke spare").await;
    assert!(hints(&ctl.run("doctor").await.1, "operator").is_empty());
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_of_a_viewer_does_not_ask_for_tokens() {
    let site = Site::new(LONG).await;
    let socket = site.dir.path().join("api.sock");
    let ctl = Ctl { socket: &socket, env: BTreeMap::new() };
    let viewer = ctl.with_token(site.operators(), &ctl.ok("token create program --role viewer").await.0);
    viewer.run("doctor").await;
    // Refusals are recorded in order.
    viewer.run("token create agent").await;
    let audit = until("the last refusal is recorded", async || {
        let records = site.control().get_audit(v1::GetAuditRequest::default()).await.ok()?.into_inner().records;
        let refused = Vec::from_iter(records.into_iter().filter(|it| it.outcome == "refused").map(|it| it.call));
        refused.iter().any(|call| call == "CreateToken").then_some(refused)
    });
    assert!(!audit.await.iter().any(|call| call == "GetTokens"));
    site.shutdown().await;
}
