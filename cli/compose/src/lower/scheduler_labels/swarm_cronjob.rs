//! swarm-cronjob's labels, which turn their own service into a job.

use proto_model::spec::{Cron, Hooks, JOB_RETRIES_MAX, JobSpec, RestartPolicy, ServiceMode};

use super::labels::{Label, OPT_OUT, Options, Refusal};
use crate::context::Context;
use crate::lower::job;
use crate::lower::model::Service;

pub fn translate(cx: &mut Context<'_>, labels: &[Label], index: usize, services: &mut [Service]) {
    let service = &services[index];
    let mut options = Options::new(labels.iter().map(|label| (label.key.as_str(), label)).collect(), service.at);
    options.ignore(cx, |option| option == "registry-auth", "images are pulled with the cluster's logins");
    options.ignore(cx, |option| option == "query-registry", "the image is chosen by `ctl apply`");
    match read(&mut options, service, services) {
        Ok((job, cron)) => {
            let becomes = format!("swarm-cronjob's labels make `{}` a job that runs only at {cron}", service.name);
            cx.notice(options.at, format!("{becomes}; {OPT_OUT}"));
            job::convert(&mut services[index], job);
        }
        Err(refusal) => options.warn(cx, service.name.as_str(), refusal),
    }
}

fn read(options: &mut Options<'_>, service: &Service, all: &[Service]) -> Result<(JobSpec, Cron), Refusal> {
    let (mut job, cron) = options.job("skip-running")?;
    job.every_node = service.spec.mode == ServiceMode::Global;
    if let RestartPolicy::OnFailure { max } = service.spec.restart {
        job.retries = if max == 0 { JOB_RETRIES_MAX } else { max.min(JOB_RETRIES_MAX) };
    }
    if let Some(replicas) = options.take("replicas").filter(|label| label.value != "1" && !job.every_node) {
        return Err(replicas.refusal("is not 1, and a run is one container"));
    }
    options.finish()?;
    obstacle(service, all).map_or(Ok((job, cron)), |why| Err(options.refusal(why)))
}

/// Why a service must stay one.
fn obstacle(Service { name, spec, restart_at, .. }: &Service, all: &[Service]) -> Option<String> {
    if let Some(other) = all.iter().find(|other| other.spec.depends_on.contains_key(name)) {
        return Some(format!("`{}` depends on it", other.name));
    }
    let why = if !spec.ports.is_empty() || !spec.routes.is_empty() {
        "a job has neither ports nor routes"
    } else if spec.container.hooks != Hooks::default() {
        "a job has no hooks"
    } else if spec.mode == ServiceMode::Global && job::named_volume(spec).is_some() {
        "a job on every node cannot mount a named volume"
    } else if spec.replicas > 0 && (restart_at.is_none() || spec.restart.never_completes()) {
        // The labels also serve to restart a server every night. As a job, it would be down until then.
        "it keeps running, as it has neither `replicas: 0` nor `restart_policy: {condition: none}`"
    } else {
        return None;
    };
    Some(why.to_owned())
}
