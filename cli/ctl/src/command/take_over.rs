//! `ctl apply --take-over` and `ctl hand-back`: moves a project from Docker Compose into the cluster, and back.
//!
//! # Guarantees
//! Nothing is stopped before the plan is known to be good and all nodes have their images. Compose's containers and the
//! cluster's never run at the same time. No volume is removed. If ctl is interrupted, either command can be run next.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use proto::command;
use proto::inventory::leaving_by_hand;
use proto::release_source::ReleaseSource;
use proto::spec::ProjectSpec;
use proto::v1::{self, TakeOverStep};

use super::delete::confirm;
use super::neighbours;
use crate::args::{ApplyArgs, HandBackArgs};
use crate::client::{CallError, Client};
use crate::exit::{Exit, Failure};
use crate::name;
use crate::notice::NoticeKind;
use crate::output::volumes;
use crate::session::Session;
use crate::ship::{Purpose, submit};
use crate::wait::{self, Awaited, WaitOutcome};
use compose::Loaded;

/// How long the node may take to report that Compose's containers have stopped.
const REPORTED_WITHIN: Duration = Duration::from_secs(20);
const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long the tasks of a failed release may take to stop.
const UNDO_WITHIN: Duration = Duration::from_secs(300);

/// A project whose containers under Compose are retired.
#[derive(Debug)]
pub struct Retired {
    project: String,
    node: String,
    host: String,
}

/// Retires Compose's containers and applies the manifest. If the cluster refuses it, they run again.
pub async fn begin(
    session: &mut Session,
    client: &Client,
    loaded: Loaded,
    args: &ApplyArgs,
    source: Option<ReleaseSource>,
) -> Result<(ProjectSpec, v1::ApplyProjectResponse, Retired), Failure> {
    let prepared = Box::pin(submit::prepare(session, client, &loaded, &args.ship, Purpose::Apply, false, true)).await?;
    let (spec, plan) = (prepared.spec.clone(), prepared.plan(client, &loaded, false, true).await?);
    if plan.compose_node.is_empty() {
        return Err(Failure::refused("the servers are too old for --take-over")
            .hint("upgrade the servers with `ctl cluster upgrade`"));
    }
    if let Some(slot) = plan.unplaced.first() {
        let service = slot.service.as_ref().map_or("", |key| &key.service);
        let lines = slot.filters.iter().map(|filter| format!("{}: {}", filter.example, filter.refusal));
        return Err(
            Failure::refused(format!("no node would be able to run `{service}`; nothing was changed")).lines(lines)
        );
    }
    let snapshot = client.snapshot("", 0).await?;
    let retired = Retired::new(spec.name.as_str(), &plan.compose_node, &snapshot);
    let found = client.neighbours(&retired.project, &retired.node).await?;
    session.terminal.notices(NoticeKind::TakeOver, neighbours::check(found, &retired.host, args.leave_neighbours)?);
    session.terminal.say("pulling images while Docker Compose still runs the project");
    pull(client, &spec, &plan, &snapshot).await?;
    prepared.grant(session, client).await?;
    let request = prepared.request(session, source);
    session.terminal.say(&format!("stopping the Docker Compose containers on {}", retired.host));
    let applied = async {
        let depends_on = spec.services.iter().map(|(name, service)| {
            (name.to_string(), v1::StringList { items: service.depends_on.keys().map(ToString::to_string).collect() })
        });
        client
            .take_over(v1::TakeOverAction { depends_on: depends_on.collect(), ..retired.step(TakeOverStep::Retire) })
            .await?;
        apply_when_reported(client, request).await.map_err(|error| submit::locate(error, &loaded))
    };
    match applied.await {
        Ok(answer) => {
            session.terminal.server_notes(&answer.notices);
            Ok((spec, answer, retired))
        }
        Err(failure) => Err(retired.restore_after(session, client, failure).await),
    }
}

async fn pull(
    client: &Client,
    spec: &ProjectSpec,
    plan: &v1::PlanProjectResponse,
    snapshot: &v1::Snapshot,
) -> Result<(), Failure> {
    let mut by_node: BTreeMap<&str, Vec<v1::ContainerSpec>> = BTreeMap::new();
    for (name, service) in &spec.services {
        let own = &service.container;
        // Only what names the image travels, since a stream's first message is small.
        let image = proto::spec::ContainerSpec {
            image: own.image.clone(),
            image_id: own.image_id.clone(),
            image_digest: own.image_digest.clone(),
            platform: own.platform.clone(),
            pull: own.pull,
            ..Default::default()
        };
        for planned in plan.nodes.iter().filter(|planned| planned.service == name.as_str()) {
            by_node.entry(&planned.node).or_default().push((&image).into());
        }
    }
    let pull = async |(node, containers)| {
        let target = Retired::new(spec.name.as_str(), node, snapshot);
        let pulled = client.take_over(v1::TakeOverAction { containers, ..target.step(TakeOverStep::Pull) }).await;
        pulled.map_err(|why| Failure::refused(format!("{}: {}", target.host, why.message)).hint("nothing was changed"))
    };
    try_join_all(by_node.into_iter().map(pull)).await.map(drop)
}

/// Until the node has reported that the containers are retired, the cluster refuses a project with data, and says of
/// any other that Compose runs it too. From then on, a plain plan says the same as that of a take-over.
async fn apply_when_reported(
    client: &Client,
    request: v1::ApplyProjectRequest,
) -> Result<v1::ApplyProjectResponse, CallError> {
    let end = Instant::now() + REPORTED_WITHIN;
    while Instant::now() < end {
        match (notices(client, &request, false).await, notices(client, &request, true).await) {
            (Err(CallError::Refused { .. }), _) => {}
            (Ok(now), Ok(when_retired)) if now != when_retired => {}
            _ => break,
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
    client.apply(v1::ApplyProjectRequest { expected_release: Some(0), ..request }).await
}

async fn notices(
    client: &Client,
    request: &v1::ApplyProjectRequest,
    take_over: bool,
) -> Result<Vec<String>, CallError> {
    let request = v1::ApplyProjectRequest { take_over, ..request.clone() };
    Ok(client.plan(request, &Default::default()).await?.apply.unwrap_or_default().notices)
}

pub async fn hand_back(session: &mut Session, args: &HandBackArgs) -> Result<Exit, Failure> {
    let (client, project, ctl) = (session.client().await?, &args.project, session.ctl());
    let nodes = client.volumes(project, false).await?.unwrap_or_default().retired_on;
    let snapshot = client.snapshot("", 0).await?;
    // An interrupted take-over or hand-back leaves retired containers without a project.
    if nodes.is_empty() && !snapshot.projects.iter().any(|known| known.name == *project) {
        let known = snapshot.projects.iter().map(|known| known.name.as_str());
        let otherwise = format!("see `{ctl} get projects`");
        return Err(name::suggest(name::not_found("project", project), project, known, &otherwise));
    }
    let [node] = &nodes[..] else {
        let how_many = if nodes.is_empty() { "no node has" } else { "several nodes have" };
        return Err(Failure::refused(format!(
            "cannot return project {project} to Docker Compose: {how_many} its original Compose containers, which \
             `ctl apply --take-over` stops and keeps"
        ))
        .hint(leaving_by_hand(&ctl, project)));
    };
    let retired = Retired::new(project, node, &snapshot);
    client.take_over(retired.step(TakeOverStep::CheckRestore)).await?;
    let question =
        format!("Stop project {project} in the cluster, and start it under Docker Compose on {}?", retired.host);
    if !args.yes && !confirm(session, &question, "nothing was changed")? {
        return Ok(Exit::Refused);
    }
    retired.delete(&client, None).await?;
    retired.restore_when_gone(session, &client, args.timeout).await?;
    session.terminal.line(&format!("Docker Compose runs project {project} on {} again", retired.host))?;
    session.terminal.say(
        "the project uses the containers from before the take-over; to apply later changes, run \
             `docker compose up -d` on that host",
    );
    Ok(Exit::Done)
}

impl Retired {
    fn new(project: &str, node: &str, snapshot: &v1::Snapshot) -> Retired {
        let host = volumes::hostname(snapshot, node).to_owned();
        Retired { project: project.to_owned(), node: node.to_owned(), host }
    }

    fn step(&self, step: TakeOverStep) -> v1::TakeOverAction {
        v1::TakeOverAction {
            project: self.project.clone(),
            node: self.node.clone(),
            step: step.into(),
            ..Default::default()
        }
    }

    /// Says what has become of Compose's containers, and passes the exit code on.
    pub fn explain(&self, session: &mut Session, exit: Exit) -> Exit {
        let (Retired { project, host, .. }, ctl) = (self, session.ctl());
        let text = format!(
            "Compose's containers on {host} are stopped and renamed, so that `{}` can switch back to them. Do not run \
             `docker compose up` on that host. When you no longer need them, you can remove them with `docker compose \
             down` without -v",
            command!("{} hand-back {}", ctl, project)
        );
        session.terminal.notice(NoticeKind::TakeOver, text);
        exit
    }

    /// The release has failed: gives the project back to Compose, and adds to the failure how that went.
    pub async fn undo(&self, session: &mut Session, client: &Client, release: u64, failure: Failure) -> Failure {
        // Somebody else's release is not ours to delete.
        if let Err(why) = self.delete(client, Some(release)).await {
            self.explain(session, failure.exit);
            return failure.lines([format!("the project was not returned to Docker Compose: {}", why.message)]);
        }
        session.terminal.say("the release is not ready; returning the project to Docker Compose");
        let undone = self.restore_when_gone(session, client, UNDO_WITHIN).await;
        // The hints are about tasks that no longer exist.
        self.with_outcome(session, Failure { hints: Vec::new(), ..failure }, undone)
    }

    /// The project was not applied, or that is not known; then the server refuses to restore the containers.
    async fn restore_after(&self, session: &mut Session, client: &Client, failure: Failure) -> Failure {
        self.with_outcome(session, failure, client.take_over(self.step(TakeOverStep::Restore)).await)
    }

    fn with_outcome(&self, session: &Session, failure: Failure, restored: Result<(), Failure>) -> Failure {
        let Retired { project, host, .. } = self;
        match restored {
            Ok(()) => failure.lines([format!("Docker Compose runs project {project} on {host} again")]),
            Err(why) => failure
                .lines([format!("the Docker Compose containers on {host} could not be restored: {}", why.message)])
                .hint(format!("run `{}`", command!("{} hand-back {}", session.ctl(), project))),
        }
    }

    async fn delete(&self, client: &Client, expected_release: Option<u64>) -> Result<(), Failure> {
        let request =
            v1::DeleteProjectRequest { request: None, project: self.project.clone(), volumes: false, expected_release };
        match client.call(request).await {
            Ok(_) | Err(CallError::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    async fn restore_when_gone(
        &self,
        session: &mut Session,
        client: &Client,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let ended = wait::until_gone(&mut session.terminal, client, &self.project, None, timeout).await?;
        if !matches!(ended, WaitOutcome::Done(_)) {
            let exit = wait::conclude(session, ended, timeout, Awaited::Deletion(self.project.as_str()))?;
            let again = format!(
                "they do not start by themselves; run `{}` again",
                command!("{} hand-back {}", session.ctl(), self.project)
            );
            return Err(Failure::new(exit, "the Docker Compose containers have not been started yet").hint(again));
        }
        client.take_over(self.step(TakeOverStep::Restore)).await
    }
}
