//! A volume is deleted between the agent's look at it and the creation of a container that mounts it.
//!
//! An empty volume in its place would hide the loss, and the service would start on it.

use agent::artifacts::Artifacts;
use agent::files::BlobSource;
use agent::runtime::docker::DockerRuntime;
use agent::runtime::{ContainerRuntime, CreateRequest};
use proto::compat::causes::DATA_BLOCKED;
use proto::id::BlobDigest;
use proto::inventory::DataCheck;
use proto::spec::{Mount, MountSource, Upload, VolumeSpec};
use std::collections::BTreeSet;
use std::sync::Arc;
use tests::docker::engine_kind::EngineKind;
use tests::docker::private_engine::PrivateEngine;
use tests::docker::proxy::Proxy;
use tests::docker::{IMAGE, PATIENCE};

use super::lab::Lab;

const VOLUME: &str = "old";
const INSPECTION: &str = "/volumes/";
const CREATION: &str = "/containers/create";

struct Race {
    engine: PrivateEngine,
    proxy: Proxy,
    runtime: DockerRuntime,
}

impl Race {
    /// Creates the volume, and deletes it while the request of `step` for `path` is on its way to Docker.
    async fn lose<T>(&self, path: &'static str, step: impl Future<Output = T>) -> T {
        self.engine.docker(&["volume", "create", VOLUME]);
        let paused = self.proxy.pause_before(path);
        let delete = async {
            let _held = tokio::task::spawn_blocking(move || paused.recv_timeout(PATIENCE)).await.unwrap().unwrap();
            self.engine.docker(&["volume", "rm", VOLUME]);
        };
        let (result, ()) = tokio::join!(step, delete);
        assert_eq!(self.engine.docker(&["volume", "ls", "-q"]), "", "another volume has taken its place");
        assert_eq!(self.engine.docker(&["ps", "-aq"]), "");
        result
    }
}

#[derive(Debug)]
struct NoSeeds;

#[tonic::async_trait]
impl BlobSource for NoSeeds {
    async fn fetch(&self, _: &BlobDigest) -> Result<Vec<u8>, String> {
        Err("the seed was asked for".to_owned())
    }
}

/// A task whose data must exist. Without `source`, the data is an anonymous volume of its image.
fn request(lab: &Lab, source: Option<MountSource>, labelled: bool) -> CreateRequest {
    let mut request = lab.request(1, &["true"]);
    let container = Arc::make_mut(&mut request.assignment.container);
    container.image = IMAGE.to_owned();
    container.isolation.no_network = true;
    let target = "/data".to_owned();
    if let Some(source) = source {
        container.mounts = vec![Mount { source, target, read_only: false, selinux: None }];
        let volume = VolumeSpec { docker_name: Some(VOLUME.to_owned()), external: !labelled, ..VolumeSpec::default() };
        request.assignment.volumes.insert("data".to_owned(), volume);
    } else {
        request.volumes.insert(target, VOLUME.to_owned());
    }
    let check = DataCheck { name: VOLUME.to_owned(), must_exist: true, labelled, ..DataCheck::default() };
    request.assignment.data_checks = vec![check];
    request
}

#[tokio::test]
async fn no_empty_volume_replaces_one_that_has_just_been_deleted() {
    let lab = Lab::new().await;
    let named = || Some(MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None });
    for kind in [EngineKind::Installed, EngineKind::Containerd] {
        let engine = PrivateEngine::start(kind);
        let proxy = Proxy::between(&engine.beside().join("proxy.sock"), &engine.socket());
        let race = Race { runtime: DockerRuntime::new(&proxy.host()), engine, proxy };
        let (runtime, held) = (&race.runtime, BTreeSet::from([VOLUME.to_owned()]));

        race.lose(CREATION, runtime.hold_volumes(&lab.identity, &held)).await.unwrap();

        let external = request(&lab, named(), false);
        let (own, anonymous) = (request(&lab, named(), true), request(&lab, None, false));
        for (task, path) in [&external, &own, &anonymous].into_iter().flat_map(|t| [(t, INSPECTION), (t, CREATION)]) {
            let refused = race.lose(path, runtime.create(task)).await.unwrap_err().to_string();
            assert!(refused.starts_with(&format!("{DATA_BLOCKED}volume `old` was deleted")), "{path}: {refused}");
        }

        let mut seeded = own.assignment;
        seeded.volumes.get_mut("data").unwrap().seed = Some(Upload::new("./seed".to_owned(), "00".to_owned()));
        let artifacts = Artifacts::new(lab.dir.path(), Arc::new(runtime.clone()), Arc::new(NoSeeds));
        race.lose(INSPECTION, artifacts.fill_volumes(&lab.identity, &seeded)).await.unwrap();

        // A volume that exists is mounted as it is.
        race.engine.docker(&["volume", "create", VOLUME]);
        runtime.hold_volumes(&lab.identity, &held).await.unwrap();
        runtime.create(&external).await.unwrap();
        assert_eq!(race.engine.docker(&["ps", "-aq", "--filter", "volume=old"]).lines().count(), 2);
        assert_eq!(race.engine.docker(&["volume", "inspect", "-f", "{{len .Options}}", VOLUME]), "0");
    }
}
