//! A new user gets from an empty cluster to a deployed repository, and to HTTPS, in the web console.
//!
//! This only makes the cluster and the repositories; the tests are in `tests/console/sources`.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;

use super::{one_host, push_shop, served};
use crate::console::pytest;

/// The file `word` decides whether the build goes on until it is cancelled, succeeds, or prints the file and fails.
const STEP: &str = "case $(cat /word) in \
    slow) for n in $(seq 600); do echo tick $n.; sleep 1; done;; good) ;; *) cat /word; false;; esac";

/// Written for a laptop: it knows nothing of Wherry, except that its updates are quick.
const BLOG: &str = "services:
  web:
    build: .
    env_file: .env
    environment: {DB_PASSWORD: '${DB_PASSWORD}'}
    volumes: ['./src:/src']
    ports: ['8081:8080']
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 500ms}}
    x-wherry: {drain: 500ms}
";
const BLOG_ENV_EXAMPLE: &str = "TITLE=Example
DB_PASSWORD=changeme
DATABASE_URL=postgres://blog:changeme@db/blog
";
const BLOG_ENTRYPOINT: &str =
    r#"["/bin/sh", "-c", "GREETING=\"$(cat /src/word) $TITLE $EXTRA $DB_PASSWORD $DATABASE_URL\" exec /shop hello"]"#;

#[test]
fn a_new_user_gets_from_an_empty_cluster_to_a_deployed_repository() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let shop = gitea.create("shop");
    push_shop(&shop, "slow", STEP);
    let (blog, bare) = (gitea.create("blog"), gitea.create("bare"));
    blog.push(&[
        ("compose.yaml", BLOG),
        (".env.example", BLOG_ENV_EXAMPLE),
        ("Dockerfile", &format!("FROM {IMAGE}\nENTRYPOINT {BLOG_ENTRYPOINT}\n")),
        ("src/word", "mounted"),
    ]);
    bare.push(&[("Dockerfile", &format!("FROM {IMAGE}\nENV GREETING=bare\nEXPOSE 8080\nCMD [\"hello\"]\n"))]);
    let variables = [
        ("BLOG_URL", blog.url()),
        ("BARE_URL", bare.url()),
        ("SERVER_SOCKET", cluster.hosts[0].path("run/api.sock")),
        ("SERVER_ADDRESS", Cluster::address(0).to_string()),
        ("IMAGE", IMAGE.to_owned()),
        ("REPOSITORY_URL", shop.url()),
        ("REPOSITORY_SSH_URL", shop.ssh_url()),
        ("REPOSITORY_TOKEN", gitea.token.clone()),
        ("REPOSITORY_CA", gitea.ca_file().display().to_string()),
        ("REPOSITORY_CLONE", shop.clone.display().to_string()),
    ];
    cluster.switch.enter(|| pytest("sources", &variables));
    assert_eq!(served(&cluster, 0), "good", "the project runs, although its source was removed");
}
