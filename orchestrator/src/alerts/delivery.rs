//! Empties the queue of one channel, with retries, and records each result in the log.

use std::sync::Arc;
use std::time::Duration;

use proto::states::{AlertKind, ChannelType, Severity};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use zeroize::Zeroizing;

use super::Alerting;
use super::attempts::Attempts;
use super::receiver::Receiver;
use super::undelivered::{Fault, Undelivered};
use crate::engine::State;
use crate::engine::model::{Alert, AlertChange, AlertChannel, Notification};
use crate::pki::salt::unsalted;

/// For heartbeats, and for Alertmanager, which ends an alert that is not repeated for five minutes.
const REPEAT_EVERY: Duration = Duration::from_secs(60);
/// Slack allows one message a second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(120);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

impl Alerting {
    pub(super) async fn deliver(self, name: String) {
        let (mut states, mut repeat_at, mut pause) = (self.raft.state(), Instant::now(), PAUSE_MIN);
        let mut attempts = Attempts::default();
        loop {
            let state = states.borrow_and_update().clone();
            let Some(channel) = state.alerts().channels.get(&name).cloned() else { return };
            let repeats = matches!(channel.channel_type, ChannelType::Heartbeat | ChannelType::Alertmanager);
            let mut batch = attempts.next_batch(channel.channel_type, &channel.queue);
            let is_repeat = batch.is_empty() && repeats && Instant::now() >= repeat_at;
            if is_repeat {
                repeat_at = Instant::now() + REPEAT_EVERY;
                batch = state.alerts().firing(&channel);
            }
            // A heartbeat says that the cluster can still commit.
            let beats = is_repeat && channel.channel_type == ChannelType::Heartbeat;
            let is_due = if beats { self.record(AlertChange::Track(Vec::new())).await } else { !batch.is_empty() };
            if !is_due {
                drop(state);
                sleep(PAUSE_MIN / 4).await;
                tokio::select! {
                    changed = states.changed() => if changed.is_err() { return },
                    () = sleep_until(repeat_at), if repeats => {}
                }
                continue;
            }
            let sent = self.send(&state, &channel, &batch, &mut attempts).await;
            let last = batch.last().map_or(0, |notification| notification.number);
            let (through, error) = match &sent {
                Ok(()) => (last, String::new()),
                Err(failure) => (if failure.is_final { last } else { 0 }, failure.message.clone()),
            };
            if through > 0 || error != channel.last_error || sent.is_ok() {
                self.record(AlertChange::Delivered { name: name.clone(), through, error }).await;
            }
            match sent {
                Ok(()) => pause = PAUSE_MIN,
                Err(failure) => {
                    tracing::warn!(channel = name, error = failure.message, "cannot deliver an alert");
                    // The other recipients do not wait for one that is refused.
                    let has_news = |state: &Arc<State>| {
                        let newest = state.alerts().channels.get(&name).and_then(|it| it.queue.iter().next_back());
                        failure.fault == Fault::Recipient && newest.is_some_and(|newest| newest.number > last)
                    };
                    let wait = failure.retry_after.map_or(pause, |asked| asked.min(RETRY_AFTER_MAX));
                    drop(timeout(wait, states.wait_for(has_news)).await);
                    pause = if failure.is_final && through > 0 { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
                    repeat_at = Instant::now();
                }
            }
            sleep(PAUSE_MIN).await;
        }
    }

    async fn send(
        &self,
        state: &State,
        channel: &AlertChannel,
        batch: &[Notification],
        attempts: &mut Attempts,
    ) -> Result<(), Undelivered> {
        let blob = state.blob(&channel.url).ok_or_else(|| {
            Undelivered::from("the stored URL of the alert channel is missing; add the channel again")
        })?;
        let url = Zeroizing::new(unsalted(&self.sealer.unseal(blob).map_err(Undelivered::from)?));
        let receiver = Receiver::parse(&url, Some(channel.channel_type)).map_err(Undelivered::from)?;
        Box::pin(attempts.send(&receiver, &state.cluster().map(|id| id.short()).unwrap_or_default(), batch)).await
    }

    /// Sends a test message past the queue. A receiver that keeps incidents is also told that it is over.
    pub async fn test(&self, state: &State, name: &str, channel: &AlertChannel) -> Result<(), String> {
        let alert = Alert {
            kind: AlertKind::Test,
            severity: Severity::Warning,
            subject: name.to_owned(),
            project: channel.project.clone(),
            summary: format!("this is a test of channel {name}"),
            cause: "a user ran `ctl alert test`".to_owned(),
            next: "nothing".to_owned(),
            command: "ctl get alerts".to_owned(),
            affected: Default::default(),
        };
        let (key, began) = (format!("test/{name}"), self.clock.wall());
        let test = Notification { number: 0, key, alert: Arc::new(alert), began, ended: None };
        let mut sent = self.send(state, channel, std::slice::from_ref(&test), &mut Attempts::default()).await;
        if sent.is_ok() && channel.channel_type == ChannelType::PagerDuty {
            let end = Notification { ended: Some(self.clock.wall()), ..test };
            sent = self.send(state, channel, &[end], &mut Attempts::default()).await;
        }
        let error = sent.as_ref().err().map(|failure| failure.message.clone()).unwrap_or_default();
        self.record(AlertChange::Delivered { name: name.to_owned(), through: 0, error }).await;
        sent.map_err(|failure| failure.message)
    }
}
