//! Protobuf conversions for container specs, including mounts and isolation settings.
//!
//! Only fields added after the first version get a default when absent, one that keeps the old behaviour.

use super::{ConvertError, map_from, map_to, or_default, said};
use crate::spec::{
    BlobKind, BlockIo, ContainerSpec, CpuTuning, Device, DeviceRate, DeviceRequest, FileMount, Hook, Hooks, HostEntry,
    Isolation, Kernel, Limits, Logging, MemoryTuning, Mount, MountSource, Namespace, Naming, PullPolicy, Relabel,
    SealedValue, Ulimit,
};
use crate::v1;

enumeration!(PullPolicy { Missing, Always, Never });
enumeration!(BlobKind { Config, Secret });
enumeration!(Namespace { Default, Private, Shareable, Absent, Host });

mirror!(ContainerSpec {
    image: same,
    image_id: same,
    pull: word,
    command: strings,
    entrypoint: strings,
    environment: same,
    labels: same,
    hostname: same,
    container_name: same,
    user: same,
    working_dir: same,
    stop_grace_ms: number,
    stop_signal: same,
    init: same,
    read_only: same,
    mounts: list,
    files: list,
    limits: message,
    platform: same,
    tty: same,
    stdin_open: same,
    tmpfs: same,
    kernel: part,
    isolation: part,
    naming: part,
    logging: part,
    annotations: same,
    hooks: part,
    mac_address: same,
    unset_environment: set,
    no_init: same,
    sealed: list,
    image_digest: same,
});
mirror!(FileMount { kind: word, name: same, digest: digest, target: same, uid: same, gid: same, mode: same });
mirror!(SealedValue { name: same, digest: digest });
mirror!(Limits { cpu_millis: same, memory_bytes: same, pids: same });
mirror!(BlockIo {
    weight: same,
    weight_device: list,
    read_bps: list,
    write_bps: list,
    read_iops: list,
    write_iops: list,
});
mirror!(DeviceRate { path: same, rate: same });
mirror!(Ulimit { soft: same, hard: same });
mirror!(Isolation {
    privileged: same,
    cap_add: set,
    cap_drop: set,
    security_opt: same,
    devices: list,
    device_cgroup_rules: same,
    group_add: same,
    pid: word_or_default,
    ipc: word_or_default,
    uts: word_or_default,
    userns: word_or_default,
    cgroup: word_or_default,
    cgroup_parent: same,
    no_network: same,
    host_network: same,
    network_of: text_if,
    runtime: same,
    device_requests: list,
});
mirror!(DeviceRequest { driver: same, count: same, ids: same, capabilities: same, options: same });
mirror!(Device { source: same, target: same, permissions: same });
mirror!(Hooks { post_start: list, pre_stop: list });
mirror!(Hook { command: same, user: same, working_dir: same, environment: same, privileged: same });
mirror!(Naming { servers: texts, search: same, options: same, domain: same, hosts: list });
mirror!(HostEntry { name: same, address: text_if });
mirror!(Logging { driver: same, options: same });

impl From<&Mount> for v1::Mount {
    fn from(m: &Mount) -> Self {
        use v1::mount::{Anonymous, Bind, Source, Tmpfs};
        let mut wire = v1::Mount {
            target: m.target.clone(),
            read_only: m.read_only,
            selinux: m.selinux.map(|relabel| relabel.as_str().to_owned()).unwrap_or_default(),
            ..v1::Mount::default()
        };
        wire.source = Some(match &m.source {
            MountSource::Volume { name, nocopy, subpath } => {
                wire.nocopy = *nocopy;
                wire.subpath.clone_from(subpath);
                Source::Volume(name.clone())
            }
            MountSource::Anonymous => Source::Anonymous(Anonymous {}),
            MountSource::Bind { path, create, propagation } => {
                Source::Bind(Bind { path: path.clone(), create: *create, propagation: propagation.clone() })
            }
            MountSource::Image { reference, subpath, image_id } => {
                wire.image_id.clone_from(image_id);
                wire.subpath.clone_from(subpath);
                Source::Image(reference.clone())
            }
            MountSource::Upload(upload) => Source::Upload(upload.into()),
            MountSource::Tmpfs { size_bytes, mode } => Source::Tmpfs(Tmpfs { size_bytes: *size_bytes, mode: *mode }),
        });
        wire
    }
}

impl TryFrom<v1::Mount> for Mount {
    type Error = ConvertError;
    fn try_from(w: v1::Mount) -> Result<Self, ConvertError> {
        use v1::mount::Source;
        let source = match w.source.ok_or_else(|| ConvertError::new("is missing").under("source"))? {
            Source::Volume(name) => MountSource::Volume { name, nocopy: w.nocopy, subpath: w.subpath },
            Source::Anonymous(_) => MountSource::Anonymous,
            Source::Bind(v1::mount::Bind { path, create, propagation }) => {
                MountSource::Bind { path, create, propagation }
            }
            Source::Image(reference) => MountSource::Image { reference, subpath: w.subpath, image_id: w.image_id },
            Source::Upload(upload) => MountSource::Upload(upload.try_into()?),
            Source::Tmpfs(tmpfs) => MountSource::Tmpfs { size_bytes: tmpfs.size_bytes, mode: tmpfs.mode },
        };
        let selinux = match w.selinux.as_str() {
            "" => None,
            word => {
                let unknown = || ConvertError::new(format!("`{word}` is neither z nor Z")).under("selinux");
                Some(Relabel::of(word).ok_or_else(unknown)?)
            }
        };
        Ok(Mount { source, target: w.target, read_only: w.read_only, selinux })
    }
}

impl From<&Kernel> for v1::Kernel {
    fn from(k: &Kernel) -> Self {
        v1::Kernel {
            memory_soft_limit_bytes: k.memory.soft_limit_bytes,
            memory_with_swap_bytes: k.memory.with_swap_bytes,
            memory_swappiness: k.memory.swappiness,
            shm_bytes: k.memory.shm_bytes,
            oom_kill_disable: k.memory.oom_kill_disable,
            oom_score_adj: k.memory.oom_score_adj,
            cpu_shares: k.cpu.shares,
            cpu_period_us: k.cpu.period_us,
            cpu_quota_us: k.cpu.quota_us,
            cpu_realtime_period_us: k.cpu.realtime_period_us,
            cpu_realtime_runtime_us: k.cpu.realtime_runtime_us,
            cpu_set: k.cpu.set.clone(),
            block_io: said(&k.block_io),
            ulimits: map_to(&k.ulimits),
            sysctls: k.sysctls.clone(),
            storage_opt: k.storage_opt.clone(),
        }
    }
}

impl TryFrom<v1::Kernel> for Kernel {
    type Error = ConvertError;
    fn try_from(w: v1::Kernel) -> Result<Self, ConvertError> {
        Ok(Kernel {
            memory: MemoryTuning {
                soft_limit_bytes: w.memory_soft_limit_bytes,
                with_swap_bytes: w.memory_with_swap_bytes,
                swappiness: w.memory_swappiness,
                shm_bytes: w.shm_bytes,
                oom_kill_disable: w.oom_kill_disable,
                oom_score_adj: w.oom_score_adj,
            },
            cpu: CpuTuning {
                shares: w.cpu_shares,
                period_us: w.cpu_period_us,
                quota_us: w.cpu_quota_us,
                realtime_period_us: w.cpu_realtime_period_us,
                realtime_runtime_us: w.cpu_realtime_runtime_us,
                set: w.cpu_set,
            },
            block_io: or_default("block_io", w.block_io)?,
            ulimits: map_from("ulimits", w.ulimits)?,
            sysctls: w.sysctls,
            storage_opt: w.storage_opt,
        })
    }
}
