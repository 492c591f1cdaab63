//! What asks for what, and how a lack is told.

use super::*;
use crate::spec::{Device, DeviceRequest, Hook};

fn features(words: &[&str]) -> BTreeSet<String> {
    words.iter().map(|w| (*w).to_owned()).collect()
}

fn isolated(change: impl FnOnce(&mut Isolation)) -> ContainerSpec {
    let mut container = ContainerSpec::default();
    change(&mut container.isolation);
    container
}

fn bound(path: &str) -> ContainerSpec {
    let source = MountSource::Bind { path: path.to_owned(), create: true, propagation: None };
    let mounts = vec![Mount { source, target: "/x".to_owned(), read_only: true, selinux: None }];
    ContainerSpec { mounts, ..ContainerSpec::default() }
}

/// Of a container without volumes.
fn lack(container: &ContainerSpec, features: &BTreeSet<String>, sockets: &[&str]) -> Option<Lack> {
    super::lack(container, &Volumes::new(), features, &Grants::new(), sockets)
}

fn permissions(container: &ContainerSpec) -> Vec<Permission> {
    asks(container, &Volumes::new(), &[]).into_iter().map(|(permission, _)| permission).collect()
}

#[test]
fn an_ordinary_container_needs_nothing() {
    assert_eq!(lack(&ContainerSpec::default(), &BTreeSet::new(), &[]), None);
}

#[test]
fn each_thing_that_opens_the_host_asks_for_its_permission() {
    let device =
        Device { source: "/dev/fuse".to_owned(), target: "/dev/fuse".to_owned(), permissions: "rwm".to_owned() };
    for (container, permission) in [
        (isolated(|i| i.privileged = true), Permission::Privileged),
        (isolated(|i| i.devices = vec![device]), Permission::Devices),
        (isolated(|i| i.device_cgroup_rules = vec!["c 1:3 mr".to_owned()]), Permission::Devices),
        (isolated(|i| i.cap_add.extend(["NET_ADMIN".to_owned()])), Permission::Capabilities),
        (isolated(|i| i.cap_add.extend(["ALL".to_owned()])), Permission::Capabilities),
        (isolated(|i| i.pid = Namespace::Host), Permission::HostPid),
        (isolated(|i| i.ipc = Namespace::Host), Permission::HostIpc),
        (isolated(|i| i.uts = Namespace::Host), Permission::HostUts),
        (isolated(|i| i.userns = Namespace::Host), Permission::HostUserns),
        (isolated(|i| i.cgroup = Namespace::Host), Permission::HostCgroup),
        (isolated(|i| i.cap_add.extend(["NET_RAW".to_owned()])), Permission::NetRaw),
        (bound("/srv/data"), Permission::HostPaths),
        (bound("/var/run/docker.sock"), Permission::EngineSocket),
    ] {
        assert_eq!(permissions(&container), [permission]);
        let denied = lack(&container, &features(&["container-keys"]), &[]).expect("nothing is allowed");
        assert!(denied.to_string().ends_with(&format!("with --allow {permission}")), "{denied}");
        let allowed = features(&["container-keys", permission.feature()]);
        assert_eq!(lack(&container, &allowed, &[]), None, "{permission}");
    }
}

#[test]
fn who_allows_all_capabilities_allows_net_raw() {
    let container = isolated(|i| i.cap_add.extend(["NET_RAW".to_owned(), "NET_ADMIN".to_owned()]));
    assert_eq!(permissions(&container), [Permission::NetRaw, Permission::Capabilities]);
    assert_eq!(lack(&container, &features(&["container-keys", "allow.capabilities"]), &[]), None);
    let denied = lack(&container, &features(&["container-keys", "allow.net-raw"]), &[]).expect("one is missing");
    assert!(denied.to_string().ends_with("with --allow capabilities"), "{denied}");
}

#[test]
fn security_options_are_judged_by_what_they_may_take_away() {
    let asks = |option: &str| permissions(&isolated(|i| i.security_opt = vec![option.to_owned()])).len();
    for harmless in [
        "no-new-privileges",
        "no-new-privileges:true",
        // It gives back what every container of Docker has, inside of it.
        "no-new-privileges:false",
        "apparmor=docker-default",
        "seccomp=builtin",
        "label=level:s0",
    ] {
        assert_eq!(asks(harmless), 0, "{harmless}");
    }
    for weakening in [
        "seccomp=unconfined",
        "seccomp:unconfined",
        "seccomp={\"defaultAction\":\"SCMP_ACT_ALLOW\"}",
        "apparmor=unconfined",
        "apparmor=mine",
        "label=disable",
        "label:type:spc_t",
        "systempaths=unconfined",
        "whatever=comes",
    ] {
        assert_eq!(asks(weakening), 1, "{weakening}");
    }
}

#[test]
fn a_profile_is_not_repeated_in_the_answer() {
    let container = isolated(|i| i.security_opt = vec!["seccomp={\"x\":1}".to_owned()]);
    let denied = lack(&container, &BTreeSet::new(), &[]).expect("not allowed").to_string();
    assert!(denied.starts_with("the service requires security_opt seccomp with a profile, which"), "{denied}");
}

#[test]
fn what_the_default_set_has_and_what_is_dropped_asks_for_nothing() {
    let container = isolated(|i| {
        i.cap_add.extend(["KILL".to_owned(), "CHOWN".to_owned()]);
        i.cap_drop.extend(["ALL".to_owned()]);
        i.pid = Namespace::Private;
        i.ipc = Namespace::Shareable;
    });
    assert_eq!(permissions(&container), []);
}

#[test]
fn the_engines_socket_is_found_by_any_spelling_of_a_way_to_it() {
    for path in ["/run/docker.sock", "/var/run/docker.sock", "/srv/../run/./docker.sock", "//run/docker.sock"] {
        assert_eq!(permissions(&bound(path)), [Permission::EngineSocket], "{path}");
    }
    // More than the socket is more than that permission.
    for path in ["/run", "/", "/run/", "//run", "/run/containerd"] {
        assert_eq!(permissions(&bound(path)), [Permission::EngineSocket, Permission::HostPaths], "{path}");
    }
    let own = |path: &str| {
        asks(&bound(path), &Volumes::new(), &["/srv/engine/docker.sock"]).iter().map(|a| a.0).collect::<Vec<_>>()
    };
    assert_eq!(own("/srv/engine/docker.sock"), [Permission::EngineSocket], "its own is known, too");
    assert_eq!(own("/srv"), [Permission::EngineSocket, Permission::HostPaths]);
    for path in ["/runner", "/run/docker", "/run/user", "/var/lib", "/srv/run/docker.sock", "/srv/data"] {
        assert_eq!(permissions(&bound(path)), [Permission::HostPaths], "{path}");
    }
}

#[test]
fn several_lacks_of_permission_are_told_in_one_sentence() {
    let container = isolated(|i| {
        i.privileged = true;
        i.pid = Namespace::Host;
        i.cap_add.extend(["SYS_ADMIN".to_owned(), "BPF".to_owned()]);
    });
    let allowed = features(&["allow.host-pid"]);
    assert_eq!(
        lack(&container, &allowed, &[]).expect("two are missing").to_string(),
        "the service requires privileged and cap_add BPF, SYS_ADMIN, which the node does not allow; start the node's agent, or `ctl dev`, with \
         --allow privileged,capabilities"
    );
}

#[test]
fn an_agent_or_an_engine_that_would_overlook_a_key_is_not_asked() {
    let tty = ContainerSpec { tty: true, ..ContainerSpec::default() };
    assert_eq!(lack(&tty, &BTreeSet::new(), &[]), Some(Lack::Ability(Ability::ContainerKeys)));
    let source = MountSource::Volume { name: "v".to_owned(), nocopy: false, subpath: Some("a".to_owned()) };
    let mounts = vec![Mount { source, target: "/x".to_owned(), read_only: false, selinux: None }];
    let part = ContainerSpec { mounts, ..ContainerSpec::default() };
    assert_eq!(lack(&part, &features(&["container-keys"]), &[]), Some(Lack::Ability(Ability::VolumeSubpath)));
    assert_eq!(lack(&part, &features(&["container-keys", "volume-subpath"]), &[]), None);
    let annotations = [("a".to_owned(), "b".to_owned())].into();
    let noted = ContainerSpec { annotations, ..ContainerSpec::default() };
    assert_eq!(lack(&noted, &features(&["container-keys"]), &[]), Some(Lack::Ability(Ability::Annotations)));
}

#[test]
fn what_came_with_version_10_asks_for_an_agent_that_knows_it_and_for_permissions() {
    let hook = |privileged| Hook { command: vec!["/warm".to_owned()], privileged, ..Hook::default() };
    let with = |hook: Hook| {
        let mut container = ContainerSpec::default();
        container.hooks.pre_stop.push(hook);
        container
    };
    assert_eq!(permissions(&with(hook(false))), []);
    assert_eq!(permissions(&with(hook(true))), [Permission::Privileged]);
    assert_eq!(lack(&with(hook(false)), &BTreeSet::new(), &[]), Some(Lack::Ability(Ability::LaterContainerKeys)));
    assert_eq!(lack(&with(hook(false)), &features(&["container-keys-10"]), &[]), None);
    let gpus = DeviceRequest { count: -1, capabilities: vec!["gpu".to_owned()], ..DeviceRequest::default() };
    let denied = lack(&isolated(|i| i.device_requests = vec![gpus]), &BTreeSet::new(), &[]).expect("not allowed");
    assert!(
        denied.to_string().starts_with("the service requires devices for gpu, which the node does not allow"),
        "{denied}"
    );
}

#[test]
fn a_volume_that_is_a_path_of_the_host_by_another_name_asks_as_a_bind_mount_does() {
    let container = |read_only| {
        let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
        ContainerSpec {
            mounts: vec![Mount { source, target: "/x".to_owned(), read_only, selinux: None }],
            ..ContainerSpec::default()
        }
    };
    let asked = |volume: VolumeSpec| {
        let volumes = Volumes::from([("data".to_owned(), volume)]);
        asks(&container(true), &volumes, &[]).into_iter().map(|(permission, _)| permission).collect::<Vec<_>>()
    };
    let local = |options: &[(&str, &str)]| VolumeSpec {
        driver_opts: options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        ..VolumeSpec::default()
    };
    let export = ("device", ":/export");
    for harmless in [
        local(&[]),
        local(&[("size", "10G")]),
        local(&[("type", "nfs"), ("o", "addr=192.0.2.1,rw"), export]),
        local(&[("type", "tmpfs"), ("device", "tmpfs"), ("o", "size=64m,uid=1000")]),
        VolumeSpec { external: true, driver: Some("rexray".to_owned()), ..VolumeSpec::default() },
    ] {
        assert_eq!(asked(harmless.clone()), [], "{harmless:?}");
    }
    for host in [
        local(&[("type", "none"), ("o", "bind"), ("device", "/srv/data")]),
        // The kernel takes the option for what it says, whatever the type.
        local(&[("type", "nfs"), ("o", "addr=192.0.2.1,rbind"), ("device", "/etc")]),
        local(&[("type", "ext4"), ("device", "/dev/sda1")]),
        local(&[("type", "overlay"), ("device", "overlay"), ("o", "lowerdir=/etc:/srv")]),
        VolumeSpec { driver: Some("local-persist".to_owned()), ..VolumeSpec::default() },
    ] {
        assert_eq!(asked(host.clone()), [Permission::HostPaths], "{host:?}");
    }
    let socket = local(&[("type", "none"), ("o", "bind"), ("device", "/run")]);
    assert_eq!(asked(socket), [Permission::EngineSocket, Permission::HostPaths]);
}

#[test]
fn words_read_back_as_permissions() {
    for permission in Permission::ALL {
        assert_eq!(permission.word().parse(), Ok(permission));
    }
    let unknown = "root".parse::<Permission>().expect_err("no such word");
    assert!(unknown.contains("privileged, devices"), "{unknown}");
}
