//! `ctl describe`: the details of one object, with its parts and recent events.

use std::collections::BTreeMap;

use clap::ValueEnum;
use proto::hint::CommandLine;
use proto::states::SlotState;
use proto::{command, v1};
use serde_json::{Value, json};

use crate::args::{DescribeArgs, Kind};
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::object::Object;
use crate::name::runs::Run;
use crate::name::{self, Scope, full};
use crate::output::port_runs::runs;
use crate::output::size::bytes;
use crate::output::style::{BOLD, DIM, of_state, paint};
use crate::output::table::{Table, one_line};
use crate::output::usage::{NodeItem, disks};
use crate::output::views::{self, cores, health_word, phase_word, task_name};
use crate::output::{jobs, json, volumes};
use crate::session::Session;
use crate::time::{age_since, rfc3339};

/// Events to fetch, before they are filtered for the described object.
const EVENTS_READ: u32 = 1_000;
const EVENTS_SHOWN: usize = 10;

pub async fn run(session: &mut Session, args: &DescribeArgs) -> Result<Exit, Failure> {
    let scope = manifest_loader::scope(session, &args.scope);
    let client = session.client().await?;
    let snapshot = client.snapshot("", EVENTS_READ).await?;
    let (kind, name) = kind_and_name(args, &scope, &snapshot)?;
    let mut page = match kind {
        Kind::Projects => project(name, &snapshot)?,
        Kind::Services | Kind::Tasks | Kind::Jobs | Kind::Runs => service_or_task(name, kind, &scope, &snapshot)?,
        Kind::Nodes => {
            let found = name::object::node(name, &snapshot)?;
            let id = found.info.as_ref().map_or("", |info| info.id.as_str());
            node(found, &snapshot, &super::node_disks::ask(&client, id).await)
        }
        Kind::Servers => server(name, &snapshot)?,
        Kind::Volumes => volume(name, &scope, &snapshot)?,
        Kind::Events | Kind::Audit | Kind::Routes | Kind::Images | Kind::Alerts | Kind::All => {
            return Err(Failure::usage(
                "only a project, service, task, job, run, node, server or volume can be described",
            ));
        }
    };
    // A server of the first release does not know this call.
    if let Some(key) = page.service.take()
        && let Ok(container) = client.call(v1::GetContainerRequest { service: Some(key) }).await
    {
        page.container(&container);
    }
    if let Some(format) = args.output.format {
        session.terminal.print(&format.render(&page.data))?;
        return Ok(Exit::Done);
    }
    session.terminal.print(&page.render(session.terminal.width))?;
    if let Some(next) = page.next {
        let ctl = session.ctl();
        session.terminal.say(&format!("\n{} {}", paint(DIM, "next:"), command!("{} {}", ctl, next)));
    }
    Ok(Exit::Done)
}

fn kind_and_name<'a>(
    args: &'a DescribeArgs,
    scope: &Scope,
    snapshot: &v1::Snapshot,
) -> Result<(Kind, &'a str), Failure> {
    let (first, kind) = (args.first.as_str(), Kind::from_str(&args.first, false));
    if let Some(name) = &args.name {
        let unknown = |_| {
            Failure::usage(format!("`{first}` is not a resource type"))
                .hint("use one of these types: project, service, task, job, run, node, server or volume")
        };
        return Ok((kind.map_err(unknown)?, name));
    }
    let kind = match Object::any(first, scope, snapshot) {
        Ok((Object::Service(_), _)) => Kind::Services,
        Ok((Object::Project(_), _)) => Kind::Projects,
        Ok((Object::Node { .. }, _)) => Kind::Nodes,
        Err(_) if volume(first, scope, snapshot).is_ok() => Kind::Volumes,
        Err(_) if server(first, snapshot).is_ok() => Kind::Servers,
        Err(_) if service_or_task(first, Kind::Tasks, scope, snapshot).is_ok() => Kind::Tasks,
        Err(_) if kind.is_ok() => return Err(Failure::usage(format!("a name must follow `{first}`"))),
        Err(failure) => return Err(failure),
    };
    Ok((kind, first))
}

/// The output of `describe`: key-value fields followed by tables.
#[derive(Debug, Default)]
struct Page {
    fields: Vec<(&'static str, String)>,
    sections: Vec<(&'static str, Table)>,
    next: Option<CommandLine>,
    /// For `-o`: the item of `ctl get`, with its kind and events.
    data: Value,
    /// The service whose container settings belong on the page.
    service: Option<v1::ServiceKey>,
}

impl Page {
    fn of(kind: &str, item: impl serde::Serialize) -> Page {
        let mut data = json!(item);
        data["kind"] = kind.into();
        Page { data, ..Page::default() }
    }

    fn container(&mut self, container: &v1::GetContainerResponse) {
        let v1::GetContainerResponse { entrypoint, command, environment, mounts, user } = container;
        let quoted =
            |word: &String| if word.is_empty() || word.contains(' ') { format!("{word:?}") } else { one_line(word) };
        self.field("Entrypoint", entrypoint.iter().map(quoted).collect::<Vec<_>>().join(" "));
        self.field("Command", command.iter().map(quoted).collect::<Vec<_>>().join(" "));
        self.field("User", one_line(user));
        self.field("Variables", one_line(&environment.join(", ")));
        self.field(
            "Mounts",
            mounts.iter().map(|(path, what)| one_line(&format!("{path} is {what}")) + "\n").collect::<String>(),
        );
        self.data["settings"] = json!({
            "entrypoint": entrypoint, "command": command, "environment": environment, "mounts": mounts, "user": user
        });
    }

    /// The value may come from a manifest or a container, so its escape sequences are dropped.
    fn field(&mut self, name: &'static str, value: impl Into<String>) {
        let value = Vec::from_iter(value.into().lines().map(one_line)).join("\n");
        if !value.is_empty() {
            self.fields.push((name, value));
        }
    }

    /// The first field, with the object's name in bold.
    fn title(&mut self, kind: &'static str, name: &str, id: &str) {
        let id = if id.is_empty() { String::new() } else { format!(" ({})", one_line(id)) };
        self.fields.push((kind, paint(BOLD, &one_line(name)) + &id));
    }

    fn state(&mut self, state: &str) {
        self.fields.push(("State", paint(of_state(state), &one_line(state))));
    }

    fn moment(&mut self, name: &'static str, now_unix_ms: u64, unix_ms: u64) {
        if let Some(text) = rfc3339(unix_ms) {
            self.field(name, format!("{text} ({} ago)", age_since(now_unix_ms, unix_ms)));
        }
    }

    fn section(&mut self, name: &'static str, table: Table) {
        if !table.is_empty() {
            self.sections.push((name, table));
        }
    }

    fn events(&mut self, snapshot: &v1::Snapshot, about: impl Fn(&str) -> bool) {
        let mut part = snapshot.clone();
        part.events.retain(|e| about(&e.subject));
        part.events.sort_by_key(|e| std::cmp::Reverse((e.revision, e.number)));
        part.events.truncate(EVENTS_SHOWN);
        self.data["events"] = part.events.iter().map(|event| json!(json::Event::from(event))).collect();
        self.section("Events", views::events(&part, false));
    }

    fn render(&self, width: Option<usize>) -> String {
        let longest = self.fields.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let mut text = String::new();
        for (name, value) in &self.fields {
            let mut lines = value.lines();
            let head = paint(DIM, &format!("{name:longest$}"));
            text += &format!("{head}  {}\n", lines.next().unwrap_or(""));
            for line in lines {
                text += &format!("{:longest$}  {line}\n", "");
            }
        }
        for (name, table) in &self.sections {
            text += &format!("\n{}\n{}", paint(BOLD, name), table.render(width));
        }
        text
    }
}

fn project(name: &str, snapshot: &v1::Snapshot) -> Result<Page, Failure> {
    let project = name::object::project(name, snapshot)?;
    let mut page = Page::of("Project", json::Project::from(project));
    page.title("Project", &project.name, "");
    page.state(&project.state);
    page.field("Release", project.release.to_string());
    page.field("Source", views::project_source(project));
    page.moment("Applied", snapshot.at_unix_ms, project.applied_at_unix_ms);
    page.field("Uid", &project.uid);
    let mut part = snapshot.clone();
    let mine = |key: &Option<v1::ServiceKey>| key.as_ref().is_some_and(|k| k.project == name);
    part.services.retain(|s| mine(&s.key));
    part.tasks.retain(|t| mine(&t.service));
    part.volumes.retain(|v| v.project == name);
    page.section("Services", views::services(&part, false));
    page.section("Jobs", jobs::table(&part, false));
    page.section("Tasks", views::tasks(&part, false));
    page.section("Volumes", views::volumes(&part, false));
    page.events(snapshot, |subject| subject == name || subject.starts_with(&format!("{name}/")));
    Ok(page)
}

fn service_or_task(text: &str, kind: Kind, scope: &Scope, snapshot: &v1::Snapshot) -> Result<Page, Failure> {
    let by_id = snapshot.tasks.iter().find(|t| kind == Kind::Tasks && proto::id::TaskId(t.id).to_string() == text);
    if let Some(task) = by_id {
        return Ok(task_page(task, snapshot));
    }
    let found = name::find(text, scope, snapshot)?;
    let Some(slot) = found.slot else {
        if kind == Kind::Tasks {
            let example = full(&found.key);
            return Err(Failure::usage(format!("`{text}` is a service"))
                .hint(format!("specify a replica, such as `{example}.1`")));
        }
        return Ok(match (name::runs::job(snapshot, &found.key), name::runs::find(snapshot, &found.key)) {
            (Some(job), _) => job_page(job, snapshot),
            (_, Some(run)) => run_page(run, snapshot),
            _ => service_page(&found.key, snapshot),
        });
    };
    let of_slot = snapshot.tasks.iter().filter(|t| t.service.as_ref() == Some(&found.key) && t.slot == slot);
    match of_slot.max_by_key(|t| (t.is_wanted(), t.id)) {
        Some(task) => Ok(task_page(task, snapshot)),
        None => Err(Failure::refused(format!("`{found}` has no container now")).hint(command!("ctl why {}", found))),
    }
}

fn service_page(key: &v1::ServiceKey, snapshot: &v1::Snapshot) -> Page {
    let mut page =
        Page::of("Service", snapshot.services.iter().find(|s| s.key.as_ref() == Some(key)).map(json::Service::from));
    page.service = Some(key.clone());
    let name = full(key);
    page.title("Service", &name, "");
    for service in snapshot.services.iter().filter(|s| s.key.as_ref() == Some(key)) {
        page.state(&service.state);
        page.field("Reason", one_line(&service.reason));
        page.field("Image", &service.image);
        page.field("Source", views::source(service.source.as_ref()));
        page.field("Address", &service.address);
        page.field("Networks", service.networks.join(", "));
        page.field(
            if service.global { "Nodes" } else { "Replicas" },
            format!("{} wanted, {} ready, {} current", service.replicas, service.ready, service.current),
        );
        if let Some(v1::Scaling { min, max, last_change, .. }) = &service.scaling {
            page.field("Scaling", format!("{min} to {max} replicas\n{}", one_line(last_change)).trim_end());
        }
        page.field("Generation", service.generation.to_string());
        if let Some(rollout) = &service.rollout {
            let done = rollout.slots.iter().filter(|s| s.state() == Some(SlotState::Done)).count();
            let cause =
                if rollout.cause.is_empty() { String::new() } else { format!("\n{}", one_line(&rollout.cause)) };
            let slots = rollout.slots.len();
            page.field(
                "Rollout",
                format!("release {} {}, {done} of {slots} replicas done{cause}", rollout.release, rollout.state),
            );
        }
        let port = |(p, more): (&v1::PublishedPort, u32)| match p.problem.as_str() {
            "" => views::port_text(p, more),
            problem => format!("{}: {problem}", views::port_text(p, more)),
        };
        page.field("Ports", runs(&service.ports).into_iter().map(port).collect::<Vec<_>>().join("\n"));
        let labels: BTreeMap<&String, &String> = service.labels.iter().collect();
        page.field("Labels", labels.iter().map(|(k, v)| one_line(&format!("{k}={v}"))).collect::<Vec<_>>().join("\n"));
        page.field("Names", format!("{0}, {0}.{1}, {0}.{1}.svc.cluster.local", key.service, key.project));
        page.moment("Created", snapshot.at_unix_ms, service.created_at_unix_ms);
        page.field("Uid", &service.uid);
    }
    let mut part = snapshot.clone();
    part.tasks.retain(|t| t.service.as_ref() == Some(key));
    part.volumes.retain(|v| v.service.as_ref() == Some(key));
    page.section("Tasks", views::tasks(&part, false));
    page.section("Anonymous volumes", views::volumes(&part, false));
    page.events(snapshot, |subject| subject == name || subject.starts_with(&format!("{name}.")));
    page.next = Some(command!("why {}", name));
    page
}

fn job_page(service: &v1::Service, snapshot: &v1::Snapshot) -> Page {
    let mut page = Page::of("Job", json::Job::from(service));
    let (name, job) = (service.key.as_ref().map(full).unwrap_or_default(), service.job.clone().unwrap_or_default());
    page.service = service.key.clone();
    page.title("Job", &name, "");
    page.field("Schedule", jobs::schedule(&job));
    page.field("Next run", jobs::next(service, snapshot.at_unix_ms));
    let spec = job.spec.unwrap_or_default();
    page.field("Timeout", spec.timeout_ms.map(crate::time::age).unwrap_or_default());
    page.field("Retries", spec.retries.to_string());
    page.field("Nodes", if spec.every_node { "one run on every eligible node" } else { "" });
    page.field("Image", &service.image);
    page.field("Source", views::source(service.source.as_ref()));
    page.moment("Created", snapshot.at_unix_ms, service.created_at_unix_ms);
    page.section("Runs", jobs::runs_table(name::runs::of(service), snapshot.at_unix_ms));
    let own = Vec::from_iter(name::runs::of(service).map(|run| full(&run.key())));
    page.events(snapshot, |subject| subject == name || own.iter().any(|run| run == subject));
    page.next = Some(command!("why {}", name));
    page
}

fn run_page(run: Run<'_>, snapshot: &v1::Snapshot) -> Page {
    let mut page = Page::of("Run", json::Run::from(run));
    let (name, record, now) = (full(&run.key()), run.record, snapshot.at_unix_ms);
    page.title("Run", &name, "");
    page.state(&record.state);
    page.field("Reason", &record.reason);
    page.field("Job", full(run.job));
    page.field("Node", &record.node);
    page.field("Retry", record.retry.to_string());
    page.field("Exit code", record.exit_code.map(|code| code.to_string()).unwrap_or_default());
    page.moment("Scheduled", now, record.scheduled_unix_ms.unwrap_or(0));
    page.moment("Created", now, record.created_at_unix_ms);
    page.moment("Started", now, record.started_at_unix_ms.unwrap_or(0));
    page.moment("Finished", now, record.finished_at_unix_ms.unwrap_or(0));
    page.events(snapshot, |subject| subject == name || subject.starts_with(&format!("{name}.")));
    page.next = Some(command!("{} {}", if run.had_container() { "logs" } else { "why" }, name));
    page
}

fn task_page(task: &v1::Task, snapshot: &v1::Snapshot) -> Page {
    let mut page = Page::of("Task", json::Task::from(task));
    page.service = task.service.clone().filter(|_| !task.outdated);
    let status = task.status.clone().unwrap_or_default();
    let (name, now) = (task_name(task), snapshot.at_unix_ms);
    page.title("Task", &name, &proto::id::TaskId(task.id).to_string());
    page.state(&task.state);
    page.field("Reason", one_line(&task.reason));
    page.field("Node", format!("{} ({})", task.node_name, task.node));
    page.field("Image", &task.image);
    page.field("Addresses", task.addresses.join(", "));
    page.field(
        "Generation",
        format!("{}{}", task.generation, if task.outdated { ", not the current generation" } else { "" }),
    );
    page.field("Desired", &task.desired);
    page.field("Phase", phase_word(status.phase()));
    page.field("Health", health_word(status.health()));
    page.field("Restarts", status.restarts_told().to_string());
    page.field("Container", &status.container_id);
    let volumes: BTreeMap<&String, &String> = status.volumes.iter().collect();
    let volumes = volumes.iter().map(|(path, name)| format!("{path} is volume {name}"));
    page.field("Data", volumes.collect::<Vec<_>>().join("\n"));
    page.field("Exit code", status.exit_code.map(|c| c.to_string()).unwrap_or_default());
    page.field("Memory", if status.oom_killed { "killed because it ran out of memory" } else { "" });
    page.field("Message", one_line(&status.message));
    page.moment("Created", now, task.created_at_unix_ms);
    page.moment("Started", now, status.started_at_unix_ms.unwrap_or(0));
    page.moment("Finished", now, status.finished_at_unix_ms.unwrap_or(0));
    let retry = status.retry_at_unix_ms.filter(|at| *at > now).map(|at| format!("in {}", crate::time::age(at - now)));
    page.field("Next try", retry.unwrap_or_default());
    page.field("Last output", status.last_log.iter().map(|l| one_line(l)).collect::<Vec<_>>().join("\n"));
    page.events(snapshot, |subject| subject == name);
    page.next = Some(command!("why {}", name));
    page
}

fn node(node: &v1::Node, snapshot: &v1::Snapshot, usage: &v1::GetUsageResponse) -> Page {
    let info = node.info.clone().unwrap_or_default();
    let (conditions, reserved) = (node.conditions.clone().unwrap_or_default(), node.reserved.unwrap_or_default());
    let mut page = Page::of("Node", NodeItem::new(node, usage));
    page.title("Node", &info.hostname, &info.id);
    page.state(&node.state);
    page.field("Reason", one_line(&node.reason));
    page.field("Engine problem", one_line(&conditions.engine_problem));
    page.field(
        "System",
        format!("{}/{}, Docker Engine {}, agent {}", info.os, info.arch, engine(&info), info.agent_version),
    );
    page.field("Processors", format!("{}, {} reserved", cores(info.cpu_millis), cores(reserved.cpu_millis)));
    page.field("Memory", format!("{}, {} reserved", bytes(info.memory_bytes), bytes(reserved.memory_bytes)));
    page.field("Disk", disks::lines(disks::of(usage, &info.id)).join("\n"));
    page.field("Addresses", info.addresses.join(", "));
    page.field("Subnet", format!("{}, gateway {}", node.subnet, node.gateway));
    page.field("Labels", labels(node).join("\n"));
    page.field(
        "Labelled",
        if node.labels_revision > 0 { format!("at revision {}", node.labels_revision) } else { String::new() },
    );
    let orphan = |s: &v1::Stranger| {
        let short: String = s.container_id.chars().take(12).collect();
        format!("{} ({short}) of {}", s.name, full(&s.service.clone().unwrap_or_default()))
    };
    page.field("Orphans", conditions.strangers.iter().map(orphan).collect::<Vec<_>>().join("\n"));
    let problems = conditions.forwards.iter().filter(|f| !f.problem.is_empty());
    let problem = |f: &v1::ForwardStatus| format!("{}: {}", f.port.as_ref().map_or(0, |p| p.published), f.problem);
    page.field("Port problems", problems.map(problem).collect::<Vec<_>>().join("\n"));
    let mut part = snapshot.clone();
    part.tasks.retain(|t| t.node == info.id);
    page.section("Tasks", views::tasks(&part, false));
    page.events(snapshot, |subject| subject == info.id || subject == info.hostname);
    page.next = Some(command!("why node {}", info.hostname));
    page
}

/// The node's labels, marking those set by an operator.
fn labels(node: &v1::Node) -> Vec<String> {
    let own = |key: &str| node.info.as_ref()?.labels.get(key);
    let told = |(key, value): (&str, &str)| {
        let whose = match (node.labels.contains_key(key), own(key)) {
            (false, _) => String::new(),
            (true, None) => "  (set by an operator)".to_owned(),
            (true, Some(own)) => format!("  (set by an operator; overrides the agent's {key}={own})"),
        };
        one_line(&format!("{key}={value}{whose}"))
    };
    views::labels(node).into_iter().map(told).collect()
}

/// The node's Docker version, which is unknown until the agent has reached Docker.
fn engine(info: &v1::NodeInfo) -> &str {
    if info.engine_version.is_empty() { "of unknown version" } else { &info.engine_version }
}

fn server(name: &str, snapshot: &v1::Snapshot) -> Result<Page, Failure> {
    let found = snapshot.servers.iter().find(|s| s.id == name);
    let server = found.ok_or_else(|| name::not_found("server", name).hint("see `ctl get servers`"))?;
    let mut page = Page::of("Server", json::Server::from(server));
    page.title("Server", &server.id, "");
    page.state(&server.state);
    page.field("Role", &server.role);
    page.field("Version", &server.version);
    page.field("Term", server.term.to_string());
    page.field("Log", format!("{} written, {} applied", server.last_log, server.applied));
    page.field("Safety", &server.safety);
    Ok(page)
}

fn volume(name: &str, scope: &Scope, snapshot: &v1::Snapshot) -> Result<Page, Failure> {
    let (project, short) = match name.split_once('/') {
        Some((project, short)) => (Some(project), short),
        None => (scope.project(), name),
    };
    let is_it = |v: &&v1::Volume| v.name == short && project.is_none_or(|p| v.project == p);
    let found = snapshot.volumes.iter().find(is_it);
    let volume = found.ok_or_else(|| name::not_found("volume", name).hint("see `ctl get volumes`"))?;
    let mut page = Page::of("Volume", json::Volume::from(volume));
    page.title("Volume", &volumes::title(volume), "");
    page.state(&volume.state);
    page.field("Node", &volume.node);
    page.field("Docker name", &volume.docker_name);
    page.field("Standby", volumes::last_copy(snapshot, &volume.standby));
    page.field("Backup", volumes::last_copy(snapshot, &volume.backup));
    page.field("Log shipped", volumes::last_copy(snapshot, &volume.wal));
    page.field("Restore test", volumes::last_restore_test(snapshot, volume));
    page.field("Problems", Vec::from_iter(volumes::copy_problems(volume)).join("\n"));
    let of = |key: &v1::ServiceKey| {
        format!("{}.{}, which mounts it at {} as an anonymous volume", full(key), volume.slot, volume.path)
    };
    page.field("Kept for", volume.service.as_ref().map(of).unwrap_or_default());
    page.moment("Created", snapshot.at_unix_ms, volume.created_at_unix_ms);
    Ok(page)
}
