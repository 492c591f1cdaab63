//! The cluster and its containers in Prometheus' text format. Containers have cAdvisor's names. Pure.

use proto::id::TaskId;
use proto::states::{NodeState, RunState, ServiceState};
use proto::v1::{self, UsageSample};
use proto_metrics::{Kind, Labels, Page};

use crate::engine::State;
use crate::engine::model::Node;

/// A name, its help text, and how to read its value.
type Family<T> = (&'static str, &'static str, fn(&T) -> f64);

#[rustfmt::skip]
const OF_CONTAINERS: &[Family<UsageSample>] = &[
    ("container_cpu_usage_seconds_total", "CPU time used.", |s| s.cpu_us as f64 / 1e6),
    ("container_memory_usage_bytes", "Memory usage, including all page cache.", |s| s.memory_bytes as f64 + s.inactive_file_bytes as f64),
    ("container_memory_working_set_bytes", "Memory usage, excluding inactive page cache.", |s| s.memory_bytes as f64),
    ("container_memory_cache", "Page cache in bytes.", |s| s.cache_bytes as f64),
    ("container_spec_memory_limit_bytes", "The memory limit; 0 if there is none.", |s| s.memory_limit_bytes as f64),
    ("container_network_receive_bytes_total", "Bytes received.", |s| s.received_bytes as f64),
    ("container_network_transmit_bytes_total", "Bytes sent.", |s| s.sent_bytes as f64),
    ("container_fs_reads_bytes_total", "Bytes read from disks.", |s| s.read_bytes as f64),
    ("container_fs_writes_bytes_total", "Bytes written to disks.", |s| s.written_bytes as f64),
    ("container_last_seen", "Unix time at which the container was last measured.", |s| s.at_unix_ms as f64 / 1e3),
];
const OF_HOSTS: &[Family<UsageSample>] = &[
    ("wherry_node_cpu_usage_seconds_total", "CPU time used by the whole host.", |s| s.cpu_us as f64 / 1e6),
    ("wherry_node_memory_used_bytes", "Host memory in use (total minus available).", |s| s.memory_bytes as f64),
    ("machine_memory_bytes", "Total memory of the host.", |s| s.memory_limit_bytes as f64),
];
const OF_DISKS: &[Family<(u64, u64)>] = &[
    ("wherry_node_disk_free_bytes", "Free space on a file system that Docker or Wherry uses.", |d| d.0 as f64),
    ("wherry_node_disk_size_bytes", "Size of a file system that Docker or Wherry uses.", |d| d.1 as f64),
];
const OF_CAPACITY: &[Family<Node>] =
    &[("machine_cpu_cores", "Number of CPU cores on the host.", |n| n.info.cpu_millis as f64 / 1e3)];
const OF_SERVICES: &[Family<v1::Service>] = &[
    (
        "wherry_service_replicas_desired",
        "Desired number of tasks; 0 if the service is stopped or has completed.",
        |s| match s.state() {
            Some(ServiceState::Stopped | ServiceState::Stopping | ServiceState::Complete | ServiceState::Deleting) => {
                0.0
            }
            _ => s.replicas.into(),
        },
    ),
    ("wherry_service_replicas_ready", "Number of tasks that are ready.", |s| s.ready.into()),
    ("wherry_service_replicas_updated", "Number of tasks that use the service's current configuration.", |s| {
        s.current.into()
    }),
];
const OF_SCALING: &[Family<v1::Scaling>] = &[
    ("wherry_service_replicas_min", "Minimum number of replicas of an autoscaled service.", |s| s.min.into()),
    ("wherry_service_replicas_max", "Maximum number of replicas of an autoscaled service.", |s| s.max.into()),
    ("wherry_service_scale_limited", "1 if the service cannot scale up to match its load.", |s| {
        (!s.limit.is_empty()).into()
    }),
];
const OF_CANARIES: &[Family<v1::Canary>] =
    &[("wherry_canary_traffic_ratio", "Fraction of requests that are sent to the canary version.", |c| {
        f64::from(c.percent) / 100.0
    })];
const OF_TASKS: &[Family<v1::TaskStatus>] =
    &[("wherry_task_restarts_total", "Number of times the task has restarted on its node.", |s| {
        s.restarts_told().into()
    })];
const OF_NODES: &[Family<v1::Node>] = &[
    ("wherry_node_up", "1 if the node's agent is responding.", |n| (n.state() != Some(NodeState::Down)).into()),
    ("wherry_node_engine_up", "0 if the node's agent is responding but its Docker Engine is not.", |n| {
        let has_problem = n.conditions.as_ref().is_some_and(|c| !c.engine_problem.is_empty() && !c.dataplane_failed);
        (!has_problem || n.state() == Some(NodeState::Down)).into()
    }),
    ("wherry_node_cpu_reserved_cores", "CPU cores reserved by the tasks on the node.", |n| {
        n.reserved.unwrap_or_default().cpu_millis as f64 / 1e3
    }),
    ("wherry_node_memory_reserved_bytes", "Memory reserved by the tasks on the node.", |n| {
        n.reserved.unwrap_or_default().memory_bytes as f64
    }),
];

const OF_ALERTS: &[Family<v1::Alert>] = &[("wherry_alert", "1 for each alert that `ctl get alerts` lists.", |_| 1.0)];
const OF_CHANNELS: &[Family<v1::AlertChannel>] =
    &[("wherry_alert_channel_up", "0 if the last delivery to the alert channel failed.", |c| {
        c.last_error.is_empty().into()
    })];

const OF_JOBS: &[Family<v1::Job>] = &[
    (
        "wherry_job_last_success_timestamp_seconds",
        "Unix time of the job's last successful run; 0 if no run has succeeded.",
        |job| {
            let good = job.runs.iter().filter(|run| run.state() == Some(RunState::Succeeded) && !run.other_command);
            good.filter_map(|run| run.finished_at_unix_ms).max().unwrap_or(0) as f64 / 1e3
        },
    ),
    ("wherry_job_runs_active", "Number of job runs that are waiting, starting or running.", |job| {
        job.runs.iter().filter(|run| run.state().is_some_and(RunState::is_active)).count() as f64
    }),
];

const OF_COPIES: &[Family<v1::CopyStatus>] = &[
    (
        "wherry_copy_last_success_timestamp_seconds",
        "Unix time at which the last successful backup or standby copy was taken; 0 if there is none.",
        |c| c.taken_at_unix_ms() as f64 / 1e3,
    ),
    ("wherry_copy_size_bytes", "Size of the files in the last successful backup or standby copy.", |c| c.bytes as f64),
    (
        "wherry_copy_pause_seconds",
        "How long containers were paused for the last successful backup or standby copy.",
        |c| c.pause_ms as f64 / 1e3,
    ),
    ("wherry_copy_ok", "0 if the latest backup or standby copy failed or is overdue.", |c| c.problem.is_empty().into()),
];

const OF_SYNC: &[Family<v1::CopyStatus>] =
    &[("wherry_standby_in_sync", "1 if the standby copy has every acknowledged commit.", |c| c.in_sync().into())];

const OF_RESTORE_TESTS: &[Family<v1::CopyStatus>] = &[
    (
        "wherry_restore_test_last_success_timestamp_seconds",
        "Unix time at which a restore test of the volume's backup last passed; 0 if none has.",
        |c| c.taken_at_unix_ms() as f64 / 1e3,
    ),
    ("wherry_restore_test_ok", "0 if the latest restore test of the volume's backup failed.", |c| {
        c.problem.is_empty().into()
    }),
];

pub(super) fn copies(volumes: &[v1::Volume], targets: &[v1::BackupTarget]) -> String {
    let of_volumes = volumes.iter().flat_map(|v| {
        let labels = |kind| Labels::of("kind", kind).and("project", &v.project).and("volume", &v.name);
        [(labels("standby"), &v.standby), (labels("backup"), &v.backup)]
    });
    let of_state = targets.iter().map(|t| (Labels::of("kind", "state").and("target", &t.name), &t.state_backup));
    let tested = volumes
        .iter()
        .filter_map(|v| Some((Labels::of("project", &v.project).and("volume", &v.name), v.restore_test.as_ref()?)));
    let synced = volumes.iter().filter_map(|v| {
        let standby = v.standby.as_ref().filter(|standby| standby.in_sync.is_some())?;
        Some((Labels::of("project", &v.project).and("volume", &v.name), standby))
    });
    render(OF_COPIES, of_volumes.chain(of_state).filter_map(|(labels, status)| Some((labels, status.as_ref()?))))
        + &render(OF_RESTORE_TESTS, tested)
        + &render(OF_SYNC, synced)
}

const OF_EXPORTS: &[Family<v1::ExportSummary>] = &[
    ("wherry_export_ok", "0 if a node or the leader cannot send data to the export's receiver.", |e| {
        e.problems.is_empty().into()
    }),
    ("wherry_export_lost_records", "Log lines and events that are known to be lost.", |e| e.lost_records as f64),
    ("wherry_export_gaps", "Number of times that an unknown number of log lines or events was lost.", |e| {
        e.gaps as f64
    }),
];

pub(super) fn exports(exports: &[v1::ExportSummary]) -> String {
    render(OF_EXPORTS, exports.iter().map(|export| (Labels::of("export", &export.name), export)))
}

pub(super) fn alerts(alerts: &[v1::Alert], channels: &[v1::AlertChannel]) -> String {
    let labels = |a: &v1::Alert| {
        Labels::of("kind", &a.kind).and("subject", &a.subject).and("severity", &a.severity).and("state", &a.state)
    };
    render(OF_ALERTS, alerts.iter().map(|alert| (labels(alert), alert)))
        + &render(OF_CHANNELS, channels.iter().map(|channel| (Labels::of("channel", &channel.name), channel)))
}

pub(super) fn cluster(snapshot: &v1::Snapshot) -> String {
    let of = |key: &v1::ServiceKey| Labels::of("project", &key.project).and("service", &key.service);
    let services = snapshot.services.iter().filter(|s| !s.one_off).filter_map(|s| Some((of(s.key.as_ref()?), s)));
    let tasks = snapshot.tasks.iter().filter_map(|task| {
        let labels = of(task.service.as_ref()?).and("slot", task.slot).and("id", TaskId(task.id));
        Some((labels, task.status.as_ref()?))
    });
    let nodes =
        snapshot.nodes.iter().filter_map(|node| Some((Labels::of("node", &node.info.as_ref()?.hostname), node)));
    let jobs = snapshot.services.iter().filter_map(|s| Some((of(s.key.as_ref()?), s.job.as_ref()?)));
    let scaled = snapshot.services.iter().filter_map(|s| s.scaling.as_ref().zip(s.key.as_ref()));
    let canaries = snapshot.services.iter().filter_map(|s| s.rollout.as_ref()?.canary.as_ref().zip(s.key.as_ref()));
    render(OF_SERVICES, services)
        + &render(OF_SCALING, scaled.map(|(scaling, key)| (of(key), scaling)))
        + &render(OF_CANARIES, canaries.map(|(canary, key)| (of(key), canary)))
        + &render(OF_JOBS, jobs)
        + &render(OF_TASKS, tasks)
        + &render(OF_NODES, nodes)
}

pub(super) fn node(state: &State, node: &Node, series: &[v1::UsageSeries]) -> String {
    let containers = series.iter().filter(|series| series.service.is_some()).filter_map(|series| {
        let task = state.task(TaskId(series.task)).filter(|task| task.node == node.info.id)?;
        let name = task
            .container
            .container_name
            .clone()
            .unwrap_or_else(|| proto::label::container_name(&task.service, task.slot));
        let labels = Labels::of("id", task.id)
            .and("name", name)
            .and("image", &task.container.image)
            .and("container_label_com_docker_compose_project", task.service.project.as_str())
            .and("container_label_com_docker_compose_service", task.service.service.as_str());
        Some((labels, series.samples.last()?))
    });
    let own = || Labels::of("node", &node.info.hostname);
    let host =
        series.iter().find(|series| series.service.is_none()).and_then(|series| Some((own(), series.samples.last()?)));
    render(OF_CONTAINERS, containers) + &render(OF_HOSTS, host) + &render(OF_CAPACITY, [(own(), node)])
}

/// A disk whose figures are unknown has no sample.
pub(super) fn disks(node: &Node, reported: &[v1::NodeDisks]) -> String {
    let known =
        reported.iter().flat_map(|of| &of.disks).filter_map(|d| Some((&d.path, d.free_bytes.zip(d.size_bytes)?)));
    let known = Vec::from_iter(known);
    let labels = |path: &str| Labels::of("node", &node.info.hostname).and("path", path);
    render(OF_DISKS, known.iter().map(|(path, space)| (labels(path), space)))
}

fn render<'a, T: 'a>(families: &[Family<T>], items: impl IntoIterator<Item = (Labels, &'a T)>) -> String {
    let (items, mut page) = (Vec::from_iter(items), Page::default());
    for (name, help, value) in families {
        let kind = if name.ends_with("_total") { Kind::Counter } else { Kind::Gauge };
        let mut family = page.family(name, kind, help);
        items.iter().for_each(|(labels, item)| family.sample(labels, value(item)));
    }
    page.into_text()
}
