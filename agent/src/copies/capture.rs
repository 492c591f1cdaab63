//! Runs the sender and the receiver of `agent_mirror`, on one node or on two.

use agent_mirror::{Mode, Report, Size};
use proto::v1::{self, CaptureMode, CaptureStep, MirrorResult};
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

use super::hooks;
use super::pass_limits::{End, Pass, PassLimits};
use super::step::{CopyError, LeaderStream, Result, StepContext, blocking, problem, unless_cancelled};
use super::storage::Mirror;
use super::transport::Transport;
use super::writers::{ContainerWriters, Sources};

pub async fn capture(
    context: &StepContext,
    limits: &PassLimits,
    mirror: &Mirror,
    step: &CaptureStep,
) -> Result<MirrorResult> {
    let sources = Sources::find(context, &step.volumes, &step.excluded).await?;
    mirror.prepare_to_receive().await?;
    let pass = pass_of(mirror, step, &sources).await?;
    // Before the hooks: one may lock the application, which must not stay locked while the pass waits.
    let _seats = match step.before.is_empty() && step.after.is_empty() {
        true => vec![
            limits.take(End::Sender, pass, waiting_project(step), &context.cancel).await?,
            limits.take(End::Receiver, pass, waiting_project(step), &context.cancel).await?,
        ],
        false => vec![limits.take(End::Hooked, pass, waiting_project(step), &context.cancel).await?],
    };
    let copy = async {
        let (near, far) = UnixStream::pair()?;
        let (sent, received) =
            tokio::join!(run_sender(context, mirror, step, &sources, near), run_receiver(context, mirror, far));
        // The sender's error includes the receiver's.
        sent.and_then(|report| received.map(|()| report))
    };
    between_hooks(context, step, Box::pin(copy)).await
}

pub async fn send(
    context: &StepContext,
    limits: &PassLimits,
    mirror: &Mirror,
    step: v1::SendStep,
    leader: LeaderStream,
) -> Result<MirrorResult> {
    let (to, step) = (step.to.unwrap_or_default(), step.capture.unwrap_or_default());
    let (sources, mut relayed) = (Sources::find(context, &step.volumes, &step.excluded).await?, false);
    let copy = async {
        let pass = pass_of(mirror, &step, &sources).await?;
        let _permit = limits.take(End::Sender, pass, waiting_project(&step), &context.cancel).await?;
        let transport =
            unless_cancelled(&context.cancel, Box::pin(Transport::connect(&to, pass.size, leader))).await??;
        relayed = transport.is_relayed();
        transport.carry(&context.cancel, |link| run_sender(context, mirror, &step, &sources, link)).await
    };
    let result = between_hooks(context, &step, Box::pin(copy)).await?;
    Ok(MirrorResult { relayed, ..result })
}

pub async fn receive(
    context: &StepContext,
    limits: &PassLimits,
    mirror: &Mirror,
    project: &str,
    leader: LeaderStream,
) -> Result<MirrorResult> {
    mirror.prepare_to_receive().await?;
    let accepted = unless_cancelled(&context.cancel, Box::pin(Transport::accept(context.gateway, leader)));
    let (transport, announced) = accepted.await??;
    let (relayed, root) = (transport.is_relayed(), mirror.root());
    let saved = blocking(move || Ok(Size::of_saved(&root))).await?;
    let pass = Pass { size: saved.max(announced).unwrap_or(Size::Large), is_first: saved.is_none() };
    // Until the receiver has answered, the sender sends only its greeting, so the connection does not stall.
    let _permit = limits.take(End::Receiver, pass, project, &context.cancel).await?;
    transport.carry(&context.cancel, |link| run_receiver(context, mirror, link)).await?;
    Ok(MirrorResult { relayed, ..MirrorResult::default() })
}

async fn pass_of(mirror: &Mirror, step: &CaptureStep, sources: &Sources) -> Result<Pass> {
    let (sources, state) = (sources.clone(), mirror.state());
    let look = move || {
        Ok(Pass { size: Size::of_sources(&sources.list(), &state), is_first: Size::of_saved(&state).is_none() })
    };
    match waiting_project(step) {
        "" => Ok(Pass { size: Size::Small, is_first: false }),
        _ => blocking(look).await,
    }
}

/// Empty if the service is stopped for the copy, which then must not wait.
fn waiting_project(step: &CaptureStep) -> &str {
    if step.mode() == CaptureMode::Idle { "" } else { &step.project }
}

async fn between_hooks(
    context: &StepContext,
    step: &CaptureStep,
    copy: impl Future<Output = Result<Report>>,
) -> Result<MirrorResult> {
    let mut warnings = Vec::new();
    let copied = async {
        for hook in &step.before {
            warnings.extend(hooks::run(context, "before", hook, &context.cancel).await?);
        }
        copy.await
    };
    let copied = copied.await;
    // They undo what the others have done, so they run in any case.
    for hook in &step.after {
        let ran = hooks::run(context, "after", hook, &CancellationToken::new()).await;
        warnings.extend(ran.unwrap_or_else(|error| Some(error.to_string())));
    }
    let report = copied.map_err(|error| problem([&[error.to_string()], &warnings[..]].concat().join("; ")))?;
    let (pause_ms, age_ms) = (report.pause.as_millis() as u64, report.taken_at.elapsed().as_millis() as u64);
    Ok(MirrorResult {
        bytes: report.bytes,
        sent_bytes: report.sent_bytes,
        pause_ms,
        age_ms,
        warnings,
        ..Default::default()
    })
}

async fn run_sender(
    context: &StepContext,
    mirror: &Mirror,
    step: &CaptureStep,
    sources: &Sources,
    link: UnixStream,
) -> Result<Report> {
    if step.volumes.is_empty() {
        return Err(problem("the server did not say which volume to copy; report this as a bug in Wherry"));
    }
    let (mode, max_pause, generation) = (step.mode(), Duration::from_millis(step.max_pause_ms), step.generation);
    let owned = (context.clone(), sources.clone(), mirror.state());
    let send = move |link, cancel: &AtomicBool| {
        let (context, sources, state) = &owned;
        let writers = &mut ContainerWriters::new(context, sources, (mode == CaptureMode::Paused).then_some(max_pause));
        let mode = if mode == CaptureMode::Rough { Mode::Rough } else { Mode::Paused { writers, max_pause } };
        let report = agent_mirror::send(&sources.list(), state, mode, generation, link, cancel)?;
        Ok(Report { pause: writers.longest_pause, ..report })
    };
    let report = on_thread(&context.cancel, link, send).await?;
    // In the other modes the writers have checked before the commit.
    if mode == CaptureMode::Rough {
        sources.check_again(context).await?;
    }
    Ok(report)
}

async fn run_receiver(context: &StepContext, mirror: &Mirror, link: UnixStream) -> Result<()> {
    let root = mirror.root();
    on_thread(&context.cancel, link, move |link, _| agent_mirror::receive(&root, link).map(drop)).await
}

/// Returns only when the thread has ended, also after a cancellation.
async fn on_thread<T: Send + 'static>(
    cancel: &CancellationToken,
    link: UnixStream,
    work: impl FnOnce(UnixStream, &AtomicBool) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let (same_link, is_cancelled) = (link.try_clone()?, Arc::new(AtomicBool::new(false)));
    let flag = Arc::clone(&is_cancelled);
    let mut thread = std::pin::pin!(blocking(move || work(link, &flag)));
    if let Some(done) = cancel.run_until_cancelled(&mut thread).await {
        return done;
    }
    is_cancelled.store(true, Ordering::Relaxed);
    let _ = same_link.shutdown(Shutdown::Both);
    thread.await.map_err(|_| CopyError::Cancelled)
}
