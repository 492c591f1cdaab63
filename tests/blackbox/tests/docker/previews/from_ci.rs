//! The commands of previews, as a pipeline uses them on a project's unchanged Compose file.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::{COLLECT_SOON, belongings, previews, until_as_before, visit};
use crate::sources::dockerfile;

const COMPOSE: &str = "name: shop
services:
  web:
    image: myapp
    build: {network: none}
    ports: ['8080:8080']
    environment: {KEY: '${KEY:?}', OWN: 'https://shop.test/cart', LINK: '${WHERRY_PREVIEW_URL:-none}'}
    volumes: ['data:/data']
    user: '0'
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 500ms}}
    x-wherry: {drain: 0s, http: {host: shop.test, port: 8080}, health: {http: {port: 8080, path: /healthz}}}
volumes:
  data: {name: precious}
";
const LINK: &str = "https://web--shop-pr-12.apps.test";

#[test]
fn a_pipeline_deploys_resets_and_removes_a_preview_beside_production() {
    let mut cluster = Cluster::wired_with(&[EngineKind::Classic]);
    cluster.hosts[0].variables.push((COLLECT_SOON.0, COLLECT_SOON.1.to_owned()));
    let cluster = cluster.started();
    let host = &cluster.hosts[0];
    host.ok("mkdir app");
    let cached = "--mount=type=cache,target=/cache ls /cache >/cached; touch /cache/$(cat /word)";
    host.write("app/Dockerfile", &dockerfile(cached).replace("# syntax=docker/dockerfile:1.2\n", ""));
    host.write("app/compose.yaml", COMPOSE);
    let in_app = |script: &str| host.ok(&format!("cd app; {{ {script}; }} 2>&1"));
    in_app("echo one >word; echo KEY=real >.env; ctl apply; ctl exec shop/web touch /data/order");
    let before = belongings(host);

    host.refuses("cd app; ctl apply --preview pr-12", "ctl preview enable shop");
    assert_has(&in_app("ctl preview enable shop --domain apps.test --max 1"), &["ctl env set -p shop-previews"]);
    host.refuses("cd app; ctl apply --preview pr-12", "KEY");
    let said = in_app("ctl env set -p shop-previews --plain KEY=sample; echo two >word; ctl apply --preview pr-12");
    assert_has(&said, &["its ports are not published", "volume data is a local volume", "it sleeps after 15m", LINK]);
    assert_eq!(previews(host)[0]["url"], LINK);
    assert_eq!(host.ok("docker run --rm --network none --entrypoint cat myapp /word"), "one");
    for (url, word) in [(LINK, "two,"), ("https://shop.test", "one,")] {
        eventually(url, || visit(&cluster, 0, url).starts_with(word));
    }
    let inside = |script: &str| host.ok(&format!("ctl exec shop-pr-12/web -- sh -c '{script}'"));
    assert_eq!(inside("echo $KEY $OWN $LINK $(ls /data) $(cat /cached)"), format!("sample {LINK}/cart {LINK}"));
    let production = (host.service_address("shop/web"), 8080);
    assert!(host.task("shop-pr-12-web-1").net.is_cut_from(production));
    host.refuses("cd app; ctl apply --preview pr-13", "at most 1 previews");

    inside("touch /data/trial");
    in_app("ctl preview reset pr-12");
    assert_eq!(inside("ls /data"), "");

    host.write("app/compose.preview.yaml", "services: {web: {environment: {API: '${WHERRY_PREVIEW_URL_API:?}'}}}");
    host.refuses("cd app; ctl apply --preview pr-12", "are in WHERRY_PREVIEW_URL, WHERRY_PREVIEW_URL_WEB");
    host.write("app/compose.preview.yaml", "services: {web: {privileged: true}}");
    host.refuses("cd app; ctl apply --preview pr-12", "a preview cannot have");
    assert_has(
        &in_app("ctl preview remove shop-pr-12; ctl preview remove pr-12"),
        &["was removed", "nothing was removed"],
    );
    until_as_before(host, &before);
    assert_eq!(host.ok("ctl exec shop/web ls /data"), "order");

    in_app("ctl build -p shop-pay");
    host.refuses("cd app; ctl apply --preview pay --no-build", "belongs to a project that has images");
}
