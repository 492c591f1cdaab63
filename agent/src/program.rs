//! The `agent` program: arguments, signals, the service manager, exit code. Called by its `main` and by `wherry`.

use clap::Parser;
use sd_notify::NotifyState;
use std::ffi::OsString;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::args::Args;
use crate::config::Config;
use crate::node;
use crate::shutdown::{HAND_OVER_WITHIN, is_host_stopping};
use crate::watchdog::Watchdog;

/// The hand-over, and time to begin it and to stop. The unit's own limit stays short, for restarts.
const STOP_WITHIN_SHUTDOWN_US: u32 = (HAND_OVER_WITHIN.as_secs() as u32 + 40) * 1_000_000;

/// Runs the agent until a signal arrives, then exits with 0. `words` is argv, including the program name.
pub fn main(words: Vec<OsString>) -> ExitCode {
    if agent_dataplane::program::is_called() {
        return agent_dataplane::program::main(words);
    }
    proto::panics::abort_except_on(None);
    let config = Config::from(Args::parse_from(words));
    proto::journal::open("info");
    proto::open_files::raise_limit();
    if let Err(error) = proto::peer::keep_memory_to_itself() {
        tracing::warn!(%error, "cannot disable core dumps; a dump of this process would contain secrets");
    }
    agent_dataplane::process::exit_code_of(run(config))
}

async fn run(config: Config) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut host_stops = signal(SignalKind::user_defined1())?;
    let stop = CancellationToken::new();
    let (watchdog, shutdown, on_signal) = (config.watchdog.clone(), config.shutdown.clone(), stop.clone());
    tokio::spawn(async move { tell_service_manager(&watchdog).await });
    tokio::spawn(async move {
        let hands_over = tokio::select! {
            _ = terminate.recv() => is_host_stopping().await,
            _ = host_stops.recv() => true,
            _ = interrupt.recv() => false,
        };
        // A failure is harmless: systemd notices the exit anyway.
        let _ = sd_notify::notify(&[NotifyState::Stopping]);
        if hands_over {
            let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(STOP_WITHIN_SHUTDOWN_US)]);
            shutdown.hand_over().await;
        }
        on_signal.cancel();
    });
    Ok(node::run(config, stop).await?)
}

/// Notifies systemd of readiness, then pings its watchdog as long as the worker loop makes progress. Never returns.
async fn tell_service_manager(watchdog: &Watchdog) {
    watchdog.beyond(0).await;
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot tell systemd that the agent is ready, so systemd may restart the agent");
    }
    let Some(limit) = sd_notify::watchdog_enabled() else { return std::future::pending().await };
    loop {
        let seen = watchdog.count();
        if let Err(error) = sd_notify::notify(&[NotifyState::Watchdog]) {
            tracing::warn!(%error, "cannot send systemd a keep-alive; if this continues, systemd restarts the agent");
        }
        tokio::time::sleep(limit / 3).await;
        watchdog.beyond(seen).await;
    }
}
