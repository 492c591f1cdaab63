//! swarm-cronjob's labels, which turn their own service into a job.

use proto_model::spec::{Cron, Hooks, JOB_RETRIES_MAX, JobSpec, RestartPolicy, ServiceMode};

use super::labels::{Label, Options, Refusal, USE_JOBS, opt_out};
use crate::context::Context;
use crate::lower::job;
use crate::lower::model::Service;
use crate::notice_kind::NoticeKind;

pub fn translate(cx: &mut Context<'_>, labels: &[Label], index: usize, services: &mut [Service]) {
    let service = &services[index];
    let mut options = Options::new(labels.iter().map(|label| (label.key.as_str(), label)).collect(), service.at);
    options.ignore(
        cx,
        |option| option == "registry-auth",
        "images are pulled with the registry credentials stored in the cluster",
    );
    options.ignore(cx, |option| option == "query-registry", "`ctl apply` determines which image is used");
    match read(&mut options, service, services) {
        Ok((job, cron)) => {
            let becomes = format!(
                "the swarm-cronjob labels convert `{}` to a job that runs only on the schedule {cron}",
                service.name
            );
            cx.notice(NoticeKind::JobFromLabels, options.at, format!("{becomes}. {}", opt_out("swarm-cronjob")));
            job::convert(&mut services[index], job);
        }
        Err(refusal) => options.warn(cx, "swarm-cronjob", service.name.as_str(), refusal),
    }
}

fn read(options: &mut Options<'_>, service: &Service, all: &[Service]) -> Result<(JobSpec, Cron), Refusal> {
    let (mut job, cron) = options.job("skip-running")?;
    job.every_node = service.spec.mode == ServiceMode::Global;
    if let RestartPolicy::OnFailure { max } = service.spec.restart {
        job.retries = if max == 0 { JOB_RETRIES_MAX } else { max.min(JOB_RETRIES_MAX) };
    }
    if let Some(replicas) = options.take("replicas").filter(|label| label.value != "1" && !job.every_node) {
        return Err(replicas.refusal("must be 1, because each run of a job uses one container"));
    }
    options.finish()?;
    obstacle(service, all).map_or(Ok((job, cron)), |why| Err(options.refusal(why)))
}

/// Why a service must stay one.
fn obstacle(Service { name, spec, restart_at, .. }: &Service, all: &[Service]) -> Option<String> {
    if let Some(other) = all.iter().find(|other| other.spec.depends_on.contains_key(name)) {
        return Some(format!(
            "`{}` depends on this service, so this service cannot become a job. {USE_JOBS}",
            other.name
        ));
    }
    let why = if !spec.ports.is_empty() || !spec.routes.is_empty() {
        "a job cannot have ports or routes. Remove them from the service"
    } else if spec.container.hooks != Hooks::default() {
        "a job cannot have hooks. Move the `post_start` and `pre_stop` commands into `command`"
    } else if spec.mode == ServiceMode::Global && job::named_volume(spec).is_some() {
        "the job of a `mode: global` service cannot mount a named volume. Replace the volume with a host path, \
         and copy its data there"
    } else if spec.replicas > 0 && (restart_at.is_none() || spec.restart.never_completes()) {
        // The labels also serve to restart a server every night. As a job, it would be down until then.
        "the service runs continuously. To run it only on the schedule, set `restart_policy: {condition: none}` \
         under `deploy`"
    } else {
        return None;
    };
    Some(why.to_owned())
}
