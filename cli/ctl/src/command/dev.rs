//! `ctl dev`: runs a one-node cluster in this process or in the background. `ctl dev down` removes it.
//!
//! The directory, lock, preflight checks and process handling are in `dev/`.

use proto::command;
use proto::hint::CommandLine;
use proto::inventory::{is_generated_name, is_path};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use proto::states::VolumeState;
use proto::v1;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::apply::{self, After, ApplyOptions};
use super::delete;
use super::logs::{LogFormat, Printer};
use crate::args::{DevArgs, DevCommand, DevDownArgs, DevPlace, ManifestArgs, Waiting};
use crate::client::logs::Logs;
use crate::client::{CallError, Client};
use crate::dev::config::DevConfig;
use crate::dev::daemon::Build;
use crate::dev::embedded::{DevCluster, embedded};
use crate::dev::home::Home;
use crate::dev::{checks, daemon};
use crate::exit::{Exit, Failure};
use crate::manifest_loader::{self, Manifest};
use crate::name;
use crate::output::style::{BOLD, DIM, paint};
use crate::paths::{self, DEFAULT_DEV};
use crate::session::Session;
use crate::time::now_ms;
use crate::wait::{self, Awaited, WaitOutcome};

const OPTIONS: ApplyOptions = ApplyOptions {
    preview_id: None,
    waiting: Waiting { no_wait: false, timeout: Duration::from_secs(300) },
    prune: false,
    expected_release: None,
    after: After::Return,
    cluster_since_unix_ms: None,
};
const DOWN_TIMEOUT: Duration = Duration::from_secs(120);
/// While following logs: how often to check whether a deleted project is back.
const PROJECT_POLL: Duration = Duration::from_millis(500);
const VOLUME_POLL: Duration = Duration::from_millis(50);

pub async fn run(session: &mut Session, args: &DevArgs) -> Result<Exit, Failure> {
    if let Some(DevCommand::Down(down_args)) = &args.command {
        return down(session, down_args).await;
    }
    if args.file.as_deref().is_some_and(|file| file.as_os_str() == "down" && !file.exists()) {
        return Err(
            Failure::usage("`down` must come directly after `ctl dev`").hint("for example `ctl dev down --name NAME`")
        );
    }
    let mut config = config(session, &args.place, args.range.clone())?;
    config.labels = args.labels.iter().cloned().collect();
    config.allow = args.allow.iter().copied().collect();
    let home = Home::new(config.dir.clone());
    session.target.cluster = Some(config.name.clone());
    session.target.socket = None;
    session.target.context = None;
    if args.foreground_daemon {
        return serve(&home, config).await;
    }
    // Report manifest errors before creating anything. Only a cluster that exists can have stored variables.
    let manifest = manifest(session, args)?;
    if let Some(manifest) = manifest.as_ref().filter(|_| !home.dir.exists()) {
        manifest.local()?;
    }
    root()?;
    checks::network()?;
    if args.upgrade {
        upgrade(session, &home, &config).await?;
    }
    if home.holder().is_some()
        && let Some(client) = daemon::ready_unless_gone(&home, &config).await?
    {
        session.terminal.say(&format!("dev cluster {} is already running", paint(BOLD, &config.name)));
        if !config.labels.is_empty() || !config.allow.is_empty() {
            let words = "--label and --allow are ignored while the cluster is running; restart it to change them";
            session.terminal.say(words);
        }
        return beside(session, &client, manifest, args.detach, None).await;
    }
    checks::docker(&config.docker).await?;
    home.make()?;
    home.remember_docker(&config.docker)?;
    if args.detach {
        let started = now_ms();
        let mut child = daemon::spawn(&home, &config)?;
        session.terminal.say(&format!("starting dev cluster {}", paint(BOLD, &config.name)));
        let client = daemon::ready(&home, &config, Some(&mut child)).await?;
        say_started(session, &client).await?;
        return beside(session, &client, manifest, true, Some(started)).await;
    }
    foreground(session, &home, config, manifest).await
}

/// Stops a background cluster that runs another executable, so that this one can take over. Containers and
/// the data plane keep running.
async fn upgrade(session: &mut Session, home: &Home, config: &DevConfig) -> Result<(), Failure> {
    let Some(id) = home.holder() else { return Ok(()) };
    let name = &config.name;
    match daemon::build_of(id) {
        None | Some(Build::Ours) => Ok(()),
        Some(Build::Another { background: false }) => {
            let what = format!("a different build of ctl is running dev cluster `{name}` in a terminal (process {id})");
            Err(Failure::refused(what).hint(
                "press Ctrl-C in that terminal to stop the cluster and its containers, then run this command again",
            ))
        }
        Some(Build::Another { background: true }) => {
            session.terminal.say(&format!(
                "dev cluster {} is running a different build of ctl; restarting it with this build",
                paint(BOLD, name)
            ));
            daemon::stop(home).await
        }
    }
}

fn config(session: &Session, place: &DevPlace, range: Option<String>) -> Result<DevConfig, Failure> {
    let name = place.name.clone().or_else(|| session.target.cluster.clone()).unwrap_or_else(|| DEFAULT_DEV.to_owned());
    paths::check_name(&name)?;
    let dir = session.places.dev_dir(&name);
    // An empty DOCKER_HOST counts as unset, as for the Docker CLI.
    let docker = if place.docker.is_empty() { checks::DOCKER_DEFAULT.to_owned() } else { place.docker.clone() };
    Ok(DevConfig { name, dir, range, docker, labels: BTreeMap::new(), allow: BTreeSet::new() })
}

/// The named manifest, or that of the directory if there is one.
fn manifest(session: &Session, args: &DevArgs) -> Result<Option<Manifest>, Failure> {
    if args.file.is_none() && manifest_loader::chosen(session).is_empty() {
        return Ok(None);
    }
    let manifest = ManifestArgs { profile: args.profile.clone(), ..ManifestArgs::of(args.file.as_ref()) };
    Manifest::read(session, &manifest).map(Some)
}

async fn say_started(session: &mut Session, client: &Client) -> Result<(), Failure> {
    let version = client.version().await?;
    let ranges = format!("containers {}, services {}", version.container_range, version.service_range);
    session.terminal.say(&paint(DIM, &format!("ready: {ranges}")));
    Ok(())
}

/// Applies to a cluster in another process, then follows logs unless detached.
async fn beside(
    session: &mut Session,
    client: &Client,
    manifest: Option<Manifest>,
    detach: bool,
    cluster_since_unix_ms: Option<u64>,
) -> Result<Exit, Failure> {
    let Some(manifest) = manifest else {
        let ctl = session.ctl();
        session.terminal.say(&format!("{} {ctl} apply -f compose.yaml", paint(DIM, "next:")));
        return Ok(Exit::Done);
    };
    let loaded = manifest.load(session, client).await?;
    let (project, since) = (loaded.spec.name.to_string(), now_ms());
    let after = if detach { After::Return } else { After::Follow };
    let exit = apply::send(
        session,
        client,
        loaded,
        &Default::default(),
        None,
        ApplyOptions { after, cluster_since_unix_ms, ..OPTIONS },
    )
    .await?;
    if detach || exit != Exit::Done {
        return Ok(exit);
    }
    session.terminal.say(&paint(DIM, "following the logs; Ctrl-C stops following and leaves the containers running"));
    tokio::select! {
        failure = follow(session, client, &project, since) => failure.map(|()| Exit::Done),
        _ = tokio::signal::ctrl_c() => Ok(Exit::Done),
    }
}

/// Runs the cluster in this process until Ctrl-C.
async fn foreground(
    session: &mut Session,
    home: &Home,
    config: DevConfig,
    manifest: Option<Manifest>,
) -> Result<Exit, Failure> {
    let lock = home.lock()?.ok_or_else(|| Failure::refused("the cluster is already starting").hint("try again"))?;
    proto::journal::open("warn");
    let mut end = EndSignals::new()?;
    session.terminal.say(&format!("starting dev cluster {}", paint(BOLD, &config.name)));
    let started = now_ms();
    let cluster = embedded().start(config.clone()).await.map_err(|e| start_failed(&config, &e))?;
    // Poll the signal first, so that Ctrl-C stops the cluster and not just a wait inside `live`.
    let lived = tokio::select! {
        biased;
        () = end.next() => Ok(Exit::Interrupted),
        error = cluster.lost() => Err(Failure::refused(format!("the cluster exited: {}", proto::chain::in_one_line(error.as_ref())))),
        lived = live(session, home, &config, manifest, started) => lived.map(|()| Exit::Done),
    };
    let exit = lived?;
    let again = async {
        end.next().await;
        Err(Failure::new(Exit::Interrupted, "the shutdown was interrupted: containers may still be running")
            .hint(format!("run `{}` to manage these containers again", dev_line(command!("ctl dev"), &config.name))))
    };
    tokio::select! {
        stopped = stop(session, cluster, &config.name) => stopped?,
        ended = again => return ended,
    }
    drop(lock);
    // Ctrl-C is the normal way to quit, so exit with 0.
    Ok(if exit == Exit::Interrupted { Exit::Done } else { exit })
}

async fn stop(session: &mut Session, cluster: Box<dyn DevCluster>, name: &str) -> Result<(), Failure> {
    session.terminal.say("\nstopping… (press Ctrl-C again to exit immediately)");
    cluster.stop_with_tasks().await.map_err(|e| Failure::refused(format!("containers could not be stopped: {e:#}")))?;
    let (again, down) = (dev_line(command!("ctl dev"), name), dev_line(command!("ctl dev down"), name));
    session.terminal.say(&paint(
        DIM,
        &format!("stopped; the data is kept. Run `{again}` to start the cluster again, or `{down}` to remove it"),
    ));
    Ok(())
}

/// Formats a `ctl dev` command for this cluster, such as `ctl dev down --name b`.
fn dev_line(line: CommandLine, name: &str) -> CommandLine {
    if name == DEFAULT_DEV { line } else { command!("{} --name {}", line, name) }
}

/// Applies the manifest and follows logs. Continues after a failed apply, so that the user can fix it and reapply.
async fn live(
    session: &mut Session,
    home: &Home,
    config: &DevConfig,
    manifest: Option<Manifest>,
    started_unix_ms: u64,
) -> Result<(), Failure> {
    let client = daemon::ready(home, config, None).await?;
    say_started(session, &client).await?;
    let Some(manifest) = manifest else {
        let ctl = session.ctl();
        session.terminal.say(&format!(
            "{} run `{ctl} apply -f compose.yaml` in another terminal. Ctrl-C here stops the cluster",
            paint(DIM, "next:")
        ));
        return std::future::pending().await;
    };
    let loaded = manifest.load(session, &client).await?;
    let (project, since) = (loaded.spec.name.to_string(), now_ms());
    let asked = ApplyOptions { after: After::Follow, cluster_since_unix_ms: Some(started_unix_ms), ..OPTIONS };
    match apply::send(session, &client, loaded, &Default::default(), None, asked).await {
        // The caller receives the same signal and stops the cluster.
        Ok(Exit::Interrupted) => return std::future::pending().await,
        Ok(_) => {}
        Err(failure) => crate::report(&mut session.terminal, &failure),
    }
    session.terminal.say(&paint(DIM, "following the logs; Ctrl-C stops the containers and keeps their data"));
    follow(session, &client, &project, since).await
}

/// Follows the logs of all services of a project since `since_unix_ms`, including services added later.
async fn follow(session: &mut Session, client: &Client, project: &str, since_unix_ms: u64) -> Result<(), Failure> {
    let target = v1::LogTarget { project: project.to_owned(), ..v1::LogTarget::default() };
    let query = v1::LogQuery { follow: true, tail: None, since_unix_ms: Some(since_unix_ms), batched: true };
    let mut logs = Logs::new(client.clone(), vec![target], query);
    let mut printer = Printer::new(LogFormat { prefixed: true, ..LogFormat::default() });
    loop {
        match logs.next().await {
            Ok(Some(lines)) => {
                let problems = printer.print(&mut session.terminal, &lines)?;
                problems.iter().for_each(|problem| problem.say(&mut session.terminal));
            }
            // The project was deleted, but may be applied again.
            Ok(None) | Err(CallError::NotFound { .. }) => tokio::time::sleep(PROJECT_POLL).await,
            Err(problem) => return Err(problem.into()),
        }
    }
}

/// The background process: runs the cluster until SIGTERM. Containers keep running afterwards.
async fn serve(home: &Home, config: DevConfig) -> Result<Exit, Failure> {
    daemon::leave_terminal()?;
    root()?;
    home.make()?;
    let lock =
        home.lock()?.ok_or_else(|| Failure::refused(format!("dev cluster `{}` is already running", config.name)))?;
    proto::journal::open("info");
    let mut end = EndSignals::new()?;
    let cluster = embedded().start(config.clone()).await.map_err(|e| start_failed(&config, &e))?;
    tokio::select! {
        () = end.next() => {}
        error = cluster.lost() => return Err(Failure::refused(format!("the cluster exited: {}", proto::chain::in_one_line(error.as_ref())))),
    }
    cluster.shutdown().await.map_err(|e| Failure::refused(format!("the cluster did not stop cleanly: {e:#}")))?;
    drop(lock);
    Ok(Exit::Done)
}

fn start_failed(config: &DevConfig, error: &anyhow::Error) -> Failure {
    Failure::refused(format!(
        "dev cluster `{}` cannot be started: {}",
        config.name,
        proto::chain::in_one_line(error.as_ref())
    ))
}

/// The shutdown signals: SIGINT, SIGTERM and SIGHUP.
#[derive(Debug)]
struct EndSignals([Signal; 3]);

impl EndSignals {
    fn new() -> Result<EndSignals, Failure> {
        let listen = |kind| signal(kind).map_err(|e| Failure::refused(format!("cannot install signal handlers: {e}")));
        let signals =
            [listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?, listen(SignalKind::hangup())?];
        Ok(EndSignals(signals))
    }

    fn next(&mut self) -> impl Future<Output = ()> {
        let [interrupt, terminate, hangup] = &mut self.0;
        async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
            }
        }
    }
}

fn root() -> Result<(), Failure> {
    checks::root("`ctl dev`", "run `sudo ctl dev`")
}

async fn down(session: &mut Session, args: &DevDownArgs) -> Result<Exit, Failure> {
    let mut config = config(session, &args.place, None)?;
    let home = Home::new(config.dir.clone());
    session.target.cluster = Some(config.name.clone());
    session.target.socket = None;
    session.target.context = None;
    if !home.dir.exists() {
        return nothing_there(session, &config);
    }
    root()?;
    config.docker = home.docker().unwrap_or(config.docker);
    // A cluster that is not running is started first, so that it can remove its resources in order.
    let running = if home.holder().is_some() { daemon::ready_unless_gone(&home, &config).await? } else { None };
    let (client, ours) = match running {
        Some(client) => (client, None),
        None => {
            let lock =
                home.lock()?.ok_or_else(|| Failure::refused("the dev cluster is still starting").hint("try again"))?;
            proto::journal::open("error");
            session.terminal.say(&paint(DIM, "the cluster is stopped; starting it to remove its containers"));
            let cluster = embedded().start(config.clone()).await.map_err(|e| start_failed(&config, &e))?;
            (daemon::ready(&home, &config, None).await?, Some((cluster, lock)))
        }
    };
    let kept = delete_all(session, &client, args.volumes).await?;
    match ours {
        Some((cluster, lock)) => {
            cluster
                .shutdown()
                .await
                .map_err(|e| Failure::refused(format!("the cluster did not stop cleanly: {e:#}")))?;
            drop(lock);
        }
        None => daemon::stop(&home).await?,
    }
    // A name that Docker chose may be that of a volume that was taken over from Docker Compose.
    let is_discarded = |v: &v1::Volume| v.service.is_some() && !is_generated_name(&v.docker_name);
    let (unnamed, kept): (Vec<v1::Volume>, Vec<v1::Volume>) = kept.into_iter().partition(is_discarded);
    let unnamed: Vec<String> = unnamed.into_iter().map(|v| v.docker_name).collect();
    let warning = embedded().remove_cluster(&config, &unnamed).await.map_err(|e| Failure::refused(format!("{e:#}")))?;
    session.terminal.notes(warning);
    home.remove()?;
    session.terminal.line(&format!("dev cluster {} removed", config.name))?;
    let kept = Vec::from_iter(kept.into_iter().map(|v| v.docker_name).filter(|name| !is_path(name)));
    delete::say_kept(
        session,
        &kept,
        "these volumes contain the only copy of their data; `docker volume rm NAME` deletes a volume permanently",
    );
    Ok(Exit::Done)
}

fn nothing_there(session: &mut Session, config: &DevConfig) -> Result<Exit, Failure> {
    let others = session.places.dev_names();
    let also = if others.is_empty() { String::new() } else { format!("; available: {}", others.join(", ")) };
    session.terminal.say(&format!("there is no dev cluster `{}`{also}", config.name));
    Ok(Exit::Done)
}

/// Deletes every project and waits; returns the volumes that stay.
async fn delete_all(session: &mut Session, client: &Client, volumes: bool) -> Result<Vec<v1::Volume>, Failure> {
    let snapshot = client.snapshot("", 0).await?;
    for project in &snapshot.projects {
        client.delete_project(&project.name, volumes).await?;
    }
    for project in &snapshot.projects {
        let ended = wait::until_gone(&mut session.terminal, client, &project.name, None, DOWN_TIMEOUT).await?;
        if let WaitOutcome::Done(last) = &ended {
            wait::say_killed(&mut session.terminal, last, snapshot.revision);
        } else {
            wait::conclude(session, ended, DOWN_TIMEOUT, Awaited::Deletion(&project.name))?;
            return Err(Failure::new(Exit::Interrupted, "the cluster was not removed").hint("run `ctl dev down` again"));
        }
        let count =
            snapshot.tasks.iter().filter(|t| t.service.as_ref().is_some_and(|k| k.project == project.name)).count();
        session.terminal.line(&format!(
            "project {} deleted, {count} container{}",
            project.name,
            name::plural(count as u64)
        ))?;
    }
    if volumes {
        delete_kept(client).await?;
    }
    Ok(client.snapshot("", 0).await?.volumes)
}

/// Removes the volumes left over from projects that were deleted earlier.
async fn delete_kept(client: &Client) -> Result<(), Failure> {
    let kept = client.snapshot("", 0).await?.volumes;
    let projects: BTreeSet<&str> = kept.iter().map(|v| v.project.as_str()).collect();
    for project in projects {
        // This fails if the project has only external volumes left, which are not ours to remove.
        let _ = client.delete_project(project, true).await;
    }
    let end = tokio::time::Instant::now() + DOWN_TIMEOUT;
    while client.snapshot("", 0).await?.volumes.iter().any(|v| v.state() == Some(VolumeState::Removing)) {
        if tokio::time::Instant::now() >= end {
            return Err(Failure::new(Exit::TimedOut, "timed out waiting for the cluster's volumes to be deleted")
                .hint("list the volumes with `ctl get volumes`, then run `ctl dev down --volumes` again"));
        }
        tokio::time::sleep(VOLUME_POLL).await;
    }
    Ok(())
}
