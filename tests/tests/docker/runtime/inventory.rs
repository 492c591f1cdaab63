//! The hints after which a node takes its inventory anew.

use agent::runtime::ContainerRuntime;
use agent::runtime::docker::DockerRuntime;
use futures_util::StreamExt;
use tests::docker::engine_kind::EngineKind;
use tests::docker::private_engine::PrivateEngine;
use tests::docker::{IMAGE, PATIENCE, engine};

#[tokio::test]
async fn a_container_is_no_longer_listed_as_running_at_the_hint_of_its_exit() {
    let private = PrivateEngine::start(EngineKind::Installed);
    let id = private.docker(&["run", "-d", "--network=none", "--entrypoint=sleep", IMAGE, "9000"]);
    let pid = private.docker(&["inspect", "-f", "{{.State.Pid}}", &id]).parse().unwrap();
    let mut hints = DockerRuntime::new(&private.host()).data_hints().await.unwrap();
    rustix::process::kill_process(rustix::process::Pid::from_raw(pid).unwrap(), rustix::process::Signal::KILL).unwrap();
    tokio::time::timeout(PATIENCE, hints.next()).await.unwrap().unwrap();
    assert_eq!(engine::get_at(&private.socket(), "/containers/json?all=1")[0]["State"], "exited");
}
