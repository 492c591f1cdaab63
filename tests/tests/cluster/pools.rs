//! Promise: one project's configs and secrets cannot fill the servers' memory and log, and an admin can raise its share.

use std::fs;
use std::process::Command;

use proto::v1;
use proto::v1::control_client::ControlClient;
use serde_json::Value;
use tests::programs;
use tests::scratch::Scratch;
use tests::site::{LONG, Site, channel_as, shop};

use crate::lone_server::LoneServer;

const SECRET_BYTES: usize = 490_000;

fn content(number: usize, size: usize) -> Vec<u8> {
    let mut content = format!("secret {number}").into_bytes();
    content.resize(size, b'.');
    content
}

#[tokio::test]
async fn uploads_beyond_the_share_are_refused_before_they_reach_the_log() {
    let site = Site::new(LONG).await;
    let mut dan = ControlClient::new(channel_as(&site.operator("dan", "deployer", "shop").await, site.operators()));
    let put = |number, digest_only| {
        let (kind, content) = (v1::BlobKind::Secret.into(), content(number, SECRET_BYTES));
        v1::PutBlobRequest { kind, content, digest_only, ..Default::default() }
    };

    let mut files = Vec::new();
    for number in 0..35 {
        let digest = dan.put_blob(put(number, true)).await.expect("a digest").into_inner().digest;
        let (kind, name, target) = (v1::BlobKind::Secret.into(), format!("s{number}"), format!("/s{number}"));
        files.push(v1::FileMount { kind, name, digest, target, mode: 0o444, ..Default::default() });
    }
    let apply = v1::ApplyProjectRequest { project: Some(shop(files)), ..Default::default() };
    let planned = dan.plan_project(apply.clone()).await.expect_err("a plan knows the sizes");
    assert!(planned.message().contains("its share is 16.0 MiB"), "{planned}");

    let mut stored = 0;
    while stored < 400 && dan.put_blob(put(stored, false)).await.is_ok() {
        stored += 1;
    }
    assert_eq!(stored, 68, "twice the share can wait for an apply");
    let before = site.snapshot().await.revision;
    let refusal = dan.put_blob(put(stored, false)).await.expect_err("refused");
    assert!(refusal.message().contains("at most 32.0 MiB are allowed"), "{refusal}");
    assert_eq!(site.snapshot().await.revision, before);
    assert_eq!(dan.apply_project(apply).await.expect_err("refused").message(), planned.message());

    site.control().put_blob(put(400, false)).await.expect("others can still upload");
    site.shutdown().await;
}

// The node runs on while this thread waits for ctl.
#[tokio::test(flavor = "multi_thread")]
async fn ctl_sends_nothing_that_is_too_large_and_its_hint_works() {
    let mut server = LoneServer::on(Scratch::new());
    server.start().await.expect("it runs");
    let node = server.node().await;
    let manifest =
        "name: shop\nservices:\n  web: {image: img:1, secrets: [a, b]}\nsecrets:\n  a: {file: a}\n  b: {file: b}\n";
    for (name, bytes) in [("a", content(1, 40_000)), ("b", content(2, 40_000)), ("compose.yaml", manifest.into())] {
        fs::write(server.path(name), bytes).expect("writes");
    }
    server.ctl("quota set shop --limit files=64k");

    let mut apply = Command::new(programs::path("ctl"));
    apply.args(["apply", "-f", "compose.yaml"]).current_dir(server.dir.path());
    let refused = apply.env("WHERRY_SOCKET", server.path("run/api.sock")).env("HOME", server.dir.path()).output();
    let refused = refused.expect("it starts");
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("nothing was sent"), "{said}");
    assert!(!server.ctl("get audit").contains("PutBlob"));

    let hint = said.split('`').find_map(|part| part.split_once(" quota set ")).expect("a hint").1;
    server.ctl(&format!("quota set {}", hint.replace("SIZE", "1m")));
    server.ctl("quota set --all-projects --limit files=2m");
    server.apply(manifest);
    let list: Value = serde_json::from_str(&server.ctl("quota list --pools -o json")).expect("JSON");
    let files = list["items"].as_array().expect("items").iter().filter(|item| item["name"] == "files");
    let figures =
        files.map(|item| (item["project"].as_str(), item["used_bytes"].as_u64(), item["limit_bytes"].as_u64()));
    let used = Some(2 * (40_000 + 1024));
    assert_eq!(Vec::from_iter(figures), [(None, used, Some(2 << 20)), (Some("shop"), used, Some(1 << 20))]);
    node.stop().await.expect("it stops");
}
