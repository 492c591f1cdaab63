//! ofelia's labels, `ofelia.KIND.NAME.OPTION`. Each name becomes the job `SERVICE-NAME`.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::id::ServiceName;
use proto_model::limits::SERVICES_PER_PROJECT_MAX;
use proto_model::spec::{
    ContainerSpec, Cron, Dependency, DependencyCondition, PlacementSpec, ServiceMode, ServiceSpec,
};

use super::labels::{Label, Options, Refusal, USE_JOBS, opt_out};
use super::ofelia_run::{self, Project};
use crate::context::Context;
use crate::cron::{has_fields, in_words, split_zone};
use crate::lower::job;
use crate::lower::model::Service;
use crate::notice_kind::NoticeKind;
use crate::tree::shorten;
use crate::words::split_command;

const EXEC: &str = "job-exec";

/// The labels of one of ofelia's jobs.
pub struct Definition<'a> {
    kind: &'a str,
    name: &'a str,
    labels: BTreeMap<&'a str, &'a Label>,
}

pub fn definitions<'a>(cx: &mut Context<'_>, labels: &'a [Label]) -> Vec<Definition<'a>> {
    let mut jobs: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for label in labels {
        match Vec::from_iter(label.key.splitn(3, '.'))[..] {
            [kind, name, option] => _ = jobs.entry((kind, name)).or_default().insert(option, label),
            _ => cx.notice(
                NoticeKind::LabelsWithoutJob,
                label.at,
                format!("`ofelia.{}` has no effect: expected `ofelia.TYPE.JOB.OPTION`", shorten(&label.key)),
            ),
        }
    }
    jobs.into_iter().map(|((kind, name), labels)| Definition { kind, name, labels }).collect()
}

pub fn translate(
    cx: &mut Context<'_>,
    definition: Definition<'_>,
    owner: &Service,
    project: &Project<'_>,
) -> Option<Service> {
    let Definition { kind, name, labels } = definition;
    if let Some((at, warning)) = labels.get("schedule").and_then(|label| Some((label.at, five_fields_warning(label)?)))
    {
        cx.notice(NoticeKind::LikelyMistake, at, warning);
    }
    let mut options = Options::new(labels, owner.at);
    let is_report =
        |option: &str| ["smtp-", "email-", "mail-", "slack-", "save-"].iter().any(|p| option.starts_with(p));
    options.ignore(
        cx,
        is_report,
        "Wherry reports failed runs through its own alerts (`ctl alert add`), and `ctl logs` shows their output",
    );
    options.ignore(cx, |option| option == "delete", "Wherry removes the containers of old runs itself");
    options.ignore(cx, |option| option == "pull", "`ctl apply` determines which image is used");
    let free = free_name(cx, owner, name, project.services).map_err(|why| options.refusal(why));
    let read = free.and_then(|name| read(&mut options, kind, name, owner, project));
    let (job, cron) = read.map_err(|refusal| options.warn(cx, "ofelia", &shorten(name), refusal)).ok()?;
    let place = if kind == EXEC { new_container(&job, owner) } else { String::new() };
    let text = format!(
        "the ofelia labels are converted to the job `{}`, with the schedule {cron}{place}. {}",
        job.name,
        opt_out("ofelia")
    );
    cx.notice(NoticeKind::JobFromLabels, job.at, text);
    cx.implied.insert(format!("services.{}", job.name), job.at);
    cx.label_jobs.insert(job.name.clone(), owner.name.clone());
    Some(job)
}

/// Five fields begin with the seconds in ofelia 0.3, and with the minutes in 0.4. Six mean the same in both.
fn five_fields_warning(label: &Label) -> Option<String> {
    let zoned = split_zone(&label.value).map(|(zone, rest)| (format!("CRON_TZ={} ", shorten(zone)), rest));
    let (zone, five) = zoned.unwrap_or((String::new(), &label.value));
    let five = five.trim();
    let theirs = in_words(&format!("{five} *")).filter(|_| has_fields(five, 5))?;
    let ours =
        in_words(five).map(|ours| format!(", and runs the job {ours}; to confirm that, write \"{zone}0 {five}\""));
    Some(format!(
        "the label `{}` has five fields. Wherry reads the minutes first{}. ofelia 0.3 reads the seconds first, and \
         runs it {theirs}; for that, write \"{zone}{five} *\"",
        label.shown,
        ours.unwrap_or_default()
    ))
}

/// How a `job-exec` differs from ofelia's, and what its most common command, a dump, then needs.
fn new_container(job: &Service, owner: &Service) -> String {
    let host = if job.spec.container.isolation.is_on_bridge() { owner.name.as_str() } else { "127.0.0.1" };
    format!(
        ". The job runs in a new container, which cannot access the service's processes, anonymous volumes or files \
         outside its mounts, such as a database's socket. Give `pg_dump` or `mysqldump` the option `-h {host}`, or \
         dump in a volume's `x-wherry.backup.before`, which runs in the service's own container"
    )
}

fn free_name(cx: &Context<'_>, owner: &Service, name: &str, all: &[Service]) -> Result<ServiceName, String> {
    if all.len() >= SERVICES_PER_PROJECT_MAX {
        return Err(format!(
            "the project already has {SERVICES_PER_PROJECT_MAX} services and jobs, which is the limit. Split it \
             into several projects"
        ));
    }
    let name = format!("{}-{}", owner.name, name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-"));
    let aliases = all.iter().flat_map(|s| s.spec.aliases.values().flatten().chain(&s.spec.container.container_name));
    let mut taken = aliases.chain(cx.left_out.keys()).map(String::as_str).chain(all.iter().map(|s| s.name.as_str()));
    if taken.any(|other| other.eq_ignore_ascii_case(&name)) {
        return Err(format!("its name in Wherry, `{name}`, is already in use. Rename the job in its labels"));
    }
    name.parse::<ServiceName>().map_err(|error| error.to_string())
}

fn read(
    options: &mut Options<'_>,
    kind: &str,
    name: ServiceName,
    owner: &Service,
    project: &Project<'_>,
) -> Result<(Service, Cron), Refusal> {
    let mut spec = match kind {
        EXEC => exec(options, owner)?,
        "job-run" | "job-service-run" => {
            let command = options.take("command").map(command).transpose()?;
            ofelia_run::spec(options, command, owner, project)?
        }
        "job-local" => {
            return Err(options
                .refusal(format!("`job-local` needs ofelia's own container, which Wherry does not run. {USE_JOBS}")));
        }
        other => return Err(options.refusal(format!("the job type `{}` is not supported. {USE_JOBS}", shorten(other)))),
    };
    let (mut job, cron) = options.job("no-overlap")?;
    job.every_node = kind == EXEC && owner.spec.mode == ServiceMode::Global;
    if job.every_node && job::named_volume(&spec).is_some() {
        return Err(
            options.refusal(format!("the job of a `mode: global` service cannot mount a named volume. {USE_JOBS}"))
        );
    }
    process(options, Arc::make_mut(&mut spec.container))?;
    options.finish()?;
    let same_image =
        [owner].into_iter().chain(project.services).find(|s| s.spec.container.image == spec.container.image);
    let mut service = Service::implied(name, options.at, spec, same_image.and_then(|s| s.build.clone()));
    job::convert(&mut service, job);
    Ok((service, cron))
}

fn command(label: &Label) -> Result<Vec<String>, Refusal> {
    split_command(&label.value).map(|split| split.words).map_err(|why| label.refusal(&why))
}

/// The options that all kinds have.
fn process(options: &mut Options<'_>, container: &mut ContainerSpec) -> Result<(), Refusal> {
    let user = options.take("user").map(|label| label.text_of_form(|user| !user.contains(char::is_whitespace)));
    // ofelia's default is root, whoever the service or the image runs as.
    container.user = Some(user.transpose()?.unwrap_or_else(|| "0".to_owned()));
    container.tty = options.flag("tty")?;
    let Some(label) = options.take("environment") else { return Ok(()) };
    for pair in label.values()? {
        let split = pair.split_once('=').filter(|(name, _)| !name.is_empty() && !pair.contains('\0'));
        let (name, value) = split.ok_or_else(|| label.refusal("is not of the form NAME=value"))?;
        container.unset_environment.retain(|unset| unset != name);
        container.environment.insert(name.to_owned(), value.to_owned());
    }
    Ok(())
}

/// A copy of the service's container, as near to `docker exec` as a new container gets.
fn exec(options: &mut Options<'_>, Service { name, spec, .. }: &Service) -> Result<ServiceSpec, Refusal> {
    let is_own = |text: &str| text == name.as_str() || spec.container.container_name.as_deref() == Some(text);
    if let Some(other) = options.take("container").filter(|label| !is_own(&label.value)) {
        return Err(other.refusal(
            "does not refer to this service. Move the job's labels to the service in which the \
             job should run",
        ));
    }
    if spec.replicas == 0 {
        return Err(options.refusal(format!("`job-exec` needs a running service, but `{name}` has no replicas")));
    }
    let mut container = ContainerSpec {
        entrypoint: Some(command(options.require("command")?)?),
        command: None,
        // Proxies and other readers of labels must not take a run for a replica.
        labels: BTreeMap::new(),
        hooks: Default::default(),
        mac_address: None,
        stop_signal: None,
        stdin_open: false,
        ..(*spec.container).clone()
    };
    if container.isolation.is_on_bridge() && spec.replicas == 1 && spec.scale.is_none() {
        share_network(&mut container, name);
    }
    let started = Dependency { condition: DependencyCondition::Started, required: true, restart: false };
    Ok(ServiceSpec {
        depends_on: container.isolation.network_of.iter().chain([name]).map(|name| (name.clone(), started)).collect(),
        container: Arc::new(container),
        placement: PlacementSpec { constraints: spec.placement.constraints.clone(), ..PlacementSpec::default() },
        networks: spec.networks.clone(),
        connectivity: spec.connectivity.clone(),
        links: spec.links.clone(),
        shared_storage: spec.shared_storage.clone(),
        failover: spec.failover,
        ..ServiceSpec::default()
    })
}

/// Makes `localhost` the service. What belongs to a network namespace then comes from its owner.
fn share_network(container: &mut ContainerSpec, owner: &ServiceName) {
    container.isolation.network_of = Some(owner.clone());
    container.hostname = None;
    container.naming = Default::default();
    container.kernel.sysctls.retain(|name, _| !name.starts_with("net."));
}
