//! Messages and connections for tests that call the gRPC API themselves.

use proto::peer::StoredIdentity;
use proto::v1;
use tonic::transport::{Channel, Endpoint};

/// A channel to the listeners at an address, seen as this identity.
pub fn channel_as(kept: &StoredIdentity, address: String) -> Channel {
    let mut kept = kept.clone();
    kept.servers = vec![address];
    kept.remote().expect("an identity").channel(Endpoint::from_static("http://server.wherry"))
}

/// A project `shop` with one service `web` of one container that mounts these files.
pub fn shop(files: Vec<v1::FileMount>) -> v1::ProjectSpec {
    let container = v1::ContainerSpec {
        image: "img:1".into(),
        pull: v1::PullPolicy::Missing.into(),
        limits: Some(v1::Limits::default()),
        files,
        ..Default::default()
    };
    let always = v1::restart_policy::Policy::Always(v1::restart_policy::Always::default());
    let of_image = v1::health_spec::Source::FromImage(v1::health_spec::FromImage {});
    let service = v1::ServiceSpec {
        container: Some(container),
        replicas: 1,
        restart: Some(v1::RestartPolicy { policy: Some(always) }),
        health: Some(v1::HealthSpec { source: Some(of_image) }),
        reservations: Some(v1::Reservations::default()),
        ..Default::default()
    };
    v1::ProjectSpec { name: "shop".into(), services: [("web".to_owned(), service)].into(), ..Default::default() }
}
