//! Specs with every field set, for the tests of versions and of conversions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::*;
use crate::discovery::{DiscoveryApi, Registration};
use crate::export::{Export, ExportStatus, Signal};
use crate::id::BlobDigest;
use crate::revision::Wall;

pub fn text(s: &str) -> Option<String> {
    Some(s.to_owned())
}

pub fn pairs(key: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(key.to_owned(), value.to_owned())])
}

pub fn scale() -> ScaleSpec {
    ScaleSpec {
        min: 1,
        max: 2,
        cpu_millis: Some(3),
        requests: Some(4),
        metric: Some(ScaleMetric { port: 5, path: "/metrics".to_owned(), name: text("queue"), target: 6 }),
        idle_ms: Some(7),
        shrink_after_ms: Some(8),
    }
}

pub fn port() -> PortSpec {
    PortSpec {
        name: text("http"),
        target: 8080,
        published: 65_535,
        host_ip: Some("127.0.0.1".parse().expect("address")),
        protocol: Protocol::Udp,
        mode: PortMode::Host,
        among: Some(PortRange { first: 8000, last: 9000 }),
    }
}

/// With every field that came after the first version.
pub fn container() -> ContainerSpec {
    let rate = |path: &str| vec![DeviceRate { path: path.to_owned(), rate: 1 << 40 }];
    let list = |text: &str| vec![text.to_owned()];
    ContainerSpec {
        mounts: vec![
            Mount {
                source: MountSource::Volume { name: "db".to_owned(), nocopy: true, subpath: text("a/b") },
                target: "/a".to_owned(),
                read_only: true,
                selinux: None,
            },
            Mount {
                source: MountSource::Bind { path: "/h".to_owned(), create: true, propagation: text("rslave") },
                target: "/b".to_owned(),
                read_only: true,
                selinux: Some(Relabel::Private),
            },
            Mount { source: MountSource::Upload(upload()), target: "/u".to_owned(), read_only: true, selinux: None },
            Mount {
                source: MountSource::Image {
                    reference: "shop/assets:1".to_owned(),
                    subpath: text("static"),
                    image_id: format!("sha256:{}", "a".repeat(64)),
                },
                target: "/c".to_owned(),
                read_only: true,
                selinux: None,
            },
        ],
        platform: text("linux/arm64/v8"),
        tty: true,
        stdin_open: true,
        tmpfs: pairs("/run", "size=1m"),
        kernel: Kernel {
            memory: MemoryTuning {
                soft_limit_bytes: Some(1 << 33),
                with_swap_bytes: Some(-1),
                swappiness: Some(60),
                shm_bytes: Some(1 << 20),
                oom_kill_disable: true,
                oom_score_adj: -7,
            },
            cpu: CpuTuning {
                shares: Some(2),
                period_us: Some(3),
                quota_us: Some(-1),
                realtime_period_us: Some(4),
                realtime_runtime_us: Some(5),
                set: text("0-1"),
            },
            block_io: BlockIo {
                weight: Some(10),
                weight_device: rate("/dev/a"),
                read_bps: rate("/dev/b"),
                write_bps: rate("/dev/c"),
                read_iops: rate("/dev/d"),
                write_iops: rate("/dev/e"),
            },
            ulimits: BTreeMap::from([("nofile".to_owned(), Ulimit { soft: 1, hard: -1 })]),
            sysctls: pairs("net.core.somaxconn", "1024"),
            storage_opt: pairs("size", "1g"),
        },
        isolation: Isolation {
            privileged: true,
            cap_add: BTreeSet::from(["NET_ADMIN".to_owned()]),
            cap_drop: BTreeSet::from(["ALL".to_owned()]),
            security_opt: list("no-new-privileges:true"),
            devices: vec![Device {
                source: "/dev/fuse".to_owned(),
                target: "/dev/fuse0".to_owned(),
                permissions: "rw".to_owned(),
            }],
            device_cgroup_rules: list("c 1:3 mr"),
            group_add: list("audio"),
            pid: Namespace::Host,
            ipc: Namespace::Shareable,
            uts: Namespace::Host,
            userns: Namespace::Host,
            cgroup: Namespace::Private,
            cgroup_parent: text("/apps"),
            no_network: true,
            host_network: true,
            network_of: "vpn".parse().ok(),
            runtime: text("runc"),
            device_requests: vec![DeviceRequest {
                driver: text("nvidia"),
                count: -1,
                ids: list("0"),
                capabilities: list("gpu"),
                options: pairs("virtualization", "false"),
            }],
        },
        naming: Naming {
            servers: vec!["192.0.2.1".parse().expect("address")],
            search: list("example.com"),
            options: list("timeout:3"),
            domain: text("example.com"),
            hosts: vec![HostEntry { name: "db".to_owned(), address: Some("2001:db8::1".parse().expect("address")) }],
        },
        logging: Logging { driver: text("json-file"), options: pairs("max-size", "1m") },
        annotations: pairs("a", "b"),
        hooks: Hooks { post_start: vec![hook()], pre_stop: vec![hook()] },
        mac_address: text("02:42:ac:11:65:43"),
        unset_environment: BTreeSet::from(["DEBUG".to_owned()]),
        no_init: true,
        sealed: vec![SealedValue { name: "PASSWORD".to_owned(), digest: BlobDigest("cd".repeat(32)) }],
        image_digest: "sha256:34".to_owned(),
        ..first_container()
    }
}

pub fn hook() -> Hook {
    Hook {
        command: vec!["/warm".to_owned()],
        user: text("root"),
        working_dir: text("/"),
        environment: pairs("A", "b"),
        privileged: true,
    }
}

pub fn first_container() -> ContainerSpec {
    let mount = |source| Mount { source, target: "/data".to_owned(), read_only: true, selinux: None };
    ContainerSpec {
        image: "shop/web:1".to_owned(),
        image_id: "sha256:12".to_owned(),
        pull: PullPolicy::Never,
        command: Some(vec!["serve".to_owned(), "--fast".to_owned()]),
        entrypoint: Some(vec!["/web".to_owned()]),
        environment: pairs("A", "b"),
        labels: pairs("team", "red"),
        hostname: text("web-host"),
        container_name: text("the-web"),
        user: text("1000:1000"),
        working_dir: text("/srv"),
        stop_grace_ms: 1_500,
        stop_signal: text("SIGINT"),
        init: true,
        read_only: true,
        mounts: vec![
            mount(MountSource::Volume { name: "db".to_owned(), nocopy: false, subpath: None }),
            mount(MountSource::Anonymous),
            mount(MountSource::Bind { path: "/host".to_owned(), create: true, propagation: None }),
            mount(MountSource::Tmpfs { size_bytes: Some(1 << 33), mode: Some(0o1777) }),
        ],
        files: vec![FileMount {
            kind: BlobKind::Secret,
            name: "token".to_owned(),
            digest: BlobDigest("ab".repeat(32)),
            target: "/run/secrets/token".to_owned(),
            uid: 1,
            gid: 2,
            mode: 0o400,
        }],
        limits: Limits { cpu_millis: Some(500), memory_bytes: Some(1 << 34), pids: Some(-1) },
        ..ContainerSpec::default()
    }
}

pub fn check(probe: Probe) -> HealthSpec {
    HealthSpec::Check(HealthCheck {
        probe,
        interval_ms: 1,
        timeout_ms: 2,
        retries: 3,
        start_period_ms: 4,
        start_interval_ms: 5,
    })
}

pub fn volume() -> VolumeSpec {
    VolumeSpec {
        docker_name: text("shop_db"),
        external: true,
        labels: pairs("keep", "yes"),
        driver: text("local"),
        seed: Some(upload()),
        driver_opts: pairs("type", "nfs"),
    }
}

pub fn service() -> ServiceSpec {
    ServiceSpec {
        container: Arc::new(container()),
        replicas: 3,
        restart: RestartPolicy::OnFailure { max: 4 },
        health: check(Probe::Http { port: 80, path: "/up".to_owned() }),
        ports: vec![port()],
        expose: vec![ExposedPort { port: 9, protocol: Protocol::Udp }],
        depends_on: BTreeMap::from([(
            "db".parse().expect("name"),
            Dependency { condition: DependencyCondition::Completed, required: true, restart: true },
        )]),
        reservations: Reservations { cpu_millis: 6, memory_bytes: 7 },
        networks: ["back".to_owned(), "front".to_owned()].into(),
        mode: ServiceMode::Global,
        update: UpdateSpec {
            parallelism: 3,
            delay_ms: 4,
            order: Some(UpdateOrder::StopFirst),
            monitor_ms: 5,
            on_failure: FailureAction::Pause,
            max_failures_per_mille: 6,
            deadline_ms: 7,
            rollback_on_errors: true,
        },
        rollback: UpdateSpec {
            rollback_on_errors: true,
            delay_ms: 1,
            max_failures_per_mille: 2,
            on_failure: FailureAction::Continue,
            order: Some(UpdateOrder::StartFirst),
            ..UpdateSpec::default()
        },
        placement: PlacementSpec {
            constraints: vec![Constraint { attribute: "node.hostname".to_owned(), equal: true, value: "a".to_owned() }],
            spread: vec!["node.labels.zone".to_owned()],
            max_per_node: 8,
        },
        aliases: BTreeMap::from([("back".to_owned(), ["database".to_owned()].into())]),
        labels: BTreeMap::from([("team".to_owned(), "a".to_owned())]),
        drain_ms: 9,
        connectivity: Some(Connectivity {
            endpoint_mode: EndpointMode::Dnsrr,
            networks: [(
                "back".to_owned(),
                NetworkAttachment {
                    name: Some("proxy".to_owned()),
                    external: true,
                    internal: true,
                    subnet: "10.211.7.0/24".parse().ok(),
                    ipv4_address: Some([10, 211, 7, 2].into()),
                },
            )]
            .into(),
        }),
        drain_fixed: true,
        overlap_updates: true,
        overlap_writers: true,
        auto_update: Some(super::AutoUpdate::default()),
        job: Some(job()),
        scale: Some(scale()),
        canary: Some(CanarySpec { steps: vec![10, 50], each_ms: 7, manual: true, reject_4xx: true }),
        discovery: DiscoveryApi::ALL.into(),
        affinity: Affinity {
            beside: vec!["cache".parse().expect("a name")],
            away_from: vec!["batch".parse().expect("a name")],
        },
        shared_storage: ["/mnt/nfs".to_owned()].into(),
        routes: vec![crate::route::Route {
            backend_tls: false,
            entrypoints: Vec::new(),
            middlewares: vec![crate::route::Middleware::COMPRESS],
            name: "web".into(),
            rule: "Host(`a.test`)".into(),
            priority: 3,
            scheme: crate::route::RouteScheme::Both,
            port: 80,
            port_from_image: true,
            h2c: true,
            sticky_cookie: text("id"),
            monitor: text("Path(`/up`)"),
            error_percent: Some(5),
            idle_timeout_ms: Some(9_000),
            proxy_protocol: 2,
            certificate: vec![crate::route::RouteSecret { name: "pem".into(), digest: "ab".repeat(32) }],
            domains: vec!["*.a.test".into()],
            from_labels: true,
            refused: text("no such middleware"),
        }],
        failover: crate::spec::Failover { on_lost: Some(crate::spec::OnLost::Fence), lost_after_ms: Some(7_000) },
        links: BTreeMap::from([("mysql".to_owned(), "db".parse().expect("name"))]),
    }
}

pub fn project() -> ProjectSpec {
    ProjectSpec {
        name: "shop".parse().expect("name"),
        services: BTreeMap::from([("web".parse().expect("name"), service())]),
        volumes: BTreeMap::from([("db".to_owned(), volume())]),
        networks: ["back".to_owned(), "front".to_owned()].into(),
        directories: BTreeMap::from([("./data".to_owned(), directory())]),
        copies: BTreeMap::from([("data".to_owned(), copy_policy())]),
    }
}

fn upload() -> Upload {
    Upload { name: "./data".to_owned(), digest: "d".repeat(64), times: "aVVlAGhhc2gh".to_owned() }
}

fn directory() -> Directory {
    let (fingerprint, path, node) = ("f".to_owned(), "/srv/shop/data".to_owned(), "pi".to_owned());
    Directory { mode: DirectoryMode::Fill, fingerprint, seed: Some(upload()), path, node }
}

fn nightly() -> Cron {
    Cron { expression: "0 3 * * *".to_owned(), timezone: "Europe/Paris".to_owned() }
}

pub fn job() -> JobSpec {
    let schedules = vec![JobSchedule { cron: nightly(), concurrency: Concurrency::Queue, skips_missed: true }];
    JobSpec { schedules, forbids_manual: true, timeout_ms: Some(60_000), retries: 2, every_node: true }
}

pub fn copy_policy() -> CopyPolicy {
    let hook = |program: &str| BackupHook {
        service: "web".parse().expect("a name"),
        command: vec![program.to_owned()],
        user: Some("70".to_owned()),
        timeout_ms: Some(5_000),
    };
    let keep = Retention { last: 1, hourly: 2, daily: 3, weekly: 4, monthly: 5, yearly: 6 };
    CopyPolicy {
        standby: Some(StandbyPolicy {
            every_ms: 60_000,
            max_age_ms: Some(300_000),
            sync: Some(super::SyncKind::Postgres),
        }),
        backup: Some(BackupPolicy {
            schedule: nightly(),
            target: "offsite".to_owned(),
            keep,
            before: vec![hook("/dump")],
            after: vec![hook("/clean")],
            exclude: vec!["cache".to_owned()],
            test: Some(super::RestoreTest { schedule: nightly(), check: Some(hook("/check")) }),
            wal_keep_ms: Some(604_800_000),
        }),
        max_pause_ms: Some(2_000),
    }
}

pub fn registration() -> Registration {
    Registration {
        api: DiscoveryApi::Eureka,
        id: "orders-1".to_owned(),
        name: "ORDERS".to_owned(),
        port: 8080,
        tags: vec!["v2".to_owned()],
        metadata: [("zone".to_owned(), "a".to_owned())].into(),
        details: [("status".to_owned(), "UP".to_owned())].into(),
    }
}

pub fn export() -> Export {
    Export {
        receiver: BlobDigest("9".repeat(64)),
        signals: Signal::ALL.into(),
        project: "shop".parse().ok(),
        excluded: "shop/collector".parse().into_iter().collect(),
        sample_ppm: 500,
        multiline: true,
        widened: Wall(2_500),
        since: Wall(2_000),
    }
}

pub fn export_status() -> ExportStatus {
    let (problem, last_loss) = ("connection refused".to_owned(), "a log was rotated".to_owned());
    ExportStatus { since: Wall(2_000), problem, lost_records: 7, gaps: 1, last_loss, last_loss_at: Wall(3_000) }
}
