//! Gets a channel's queue past a notification that its receiver refuses, without dropping any in an outage.
//!
//! A batch that is refused several times is sent one by one. A notification that is still refused is sent without its
//! details, which may quote a container. It is dropped only if the receiver takes a notice of that, and then refuses again.

use std::sync::Arc;

use proto::states::{AlertKind, ChannelType, Severity};

use super::email::RecipientProgress;
use super::formats::batch_max;
use super::receiver::Receiver;
use super::undelivered::{Fault, Undelivered};
use crate::engine::model::{Alert, Notification, Queue};

/// Refusals in a row after which the content is suspected.
const SUSPECT_AFTER: u32 = 3;

/// What the earlier attempts of one channel have shown.
#[derive(Debug, Default)]
pub struct Attempts {
    refusals: u32,
    /// The notifications up to this number are sent one by one.
    singly_through: u64,
    mailed: RecipientProgress,
}

impl Attempts {
    pub fn next_batch(&self, channel_type: ChannelType, queue: &Queue<Notification>) -> Vec<Notification> {
        let is_suspect = queue.iter().next().is_some_and(|first| first.number <= self.singly_through);
        queue.iter().take(if is_suspect { 1 } else { batch_max(channel_type) }).cloned().collect()
    }

    pub async fn send(
        &mut self,
        receiver: &Receiver,
        cluster: &str,
        batch: &[Notification],
    ) -> Result<(), Undelivered> {
        let sent = match receiver.send(cluster, batch, &mut self.mailed).await {
            Err(failure) if failure.fault == Fault::Content => {
                self.after_refusal(receiver, cluster, batch, failure).await
            }
            sent => sent,
        };
        match &sent {
            Err(Undelivered { fault: Fault::Content, is_final: false, .. }) => {}
            Err(Undelivered { fault: Fault::Recipient, is_final: false, .. }) => {
                (self.refusals, self.singly_through) = (0, 0)
            }
            _ => self.refusals = 0,
        }
        sent
    }

    async fn after_refusal(
        &mut self,
        receiver: &Receiver,
        cluster: &str,
        batch: &[Notification],
        failure: Undelivered,
    ) -> Result<(), Undelivered> {
        self.refusals = self.refusals.saturating_add(1);
        // Tests and repetitions have no number, and block nothing.
        let Some(last) = batch.last().filter(|last| last.number > 0) else { return Err(failure) };
        if self.refusals < SUSPECT_AFTER && !failure.is_final {
            return Err(failure);
        } else if batch.len() > 1 {
            self.singly_through = last.number;
            return Err(Undelivered { is_final: false, ..failure });
        }
        match receiver.send(cluster, &[without_details(last)], &mut self.mailed).await {
            Err(Undelivered { fault: Fault::Content, is_final: false, .. }) if !failure.is_final => {}
            Err(Undelivered { fault: Fault::Content, .. }) => return Err(Undelivered { is_final: true, ..failure }),
            sent => return sent,
        }
        if send_notice(receiver, cluster, notice_of(last)).await.is_err() {
            return Err(failure);
        }
        let sent = receiver.send(cluster, batch, &mut self.mailed).await;
        sent.map_err(|again| Undelivered { is_final: again.is_final || again.fault == Fault::Content, ..again })
    }
}

/// Sends a notice to whoever takes it. Nothing would end its incident later.
async fn send_notice(receiver: &Receiver, cluster: &str, notice: Notification) -> Result<(), Undelivered> {
    match receiver.send(cluster, std::slice::from_ref(&notice), &mut RecipientProgress::default()).await {
        Ok(()) if receiver.channel_type == ChannelType::PagerDuty => {
            let end = Notification { ended: Some(notice.began), ..notice };
            let _ = receiver.send(cluster, &[end], &mut RecipientProgress::default()).await;
            Ok(())
        }
        Err(failure) if failure.fault != Fault::Recipient => Err(failure),
        _ => Ok(()),
    }
}

fn without_details(refused: &Notification) -> Notification {
    let cause = "left out, because the receiver refused the full message".to_owned();
    let alert = Alert { cause, next: String::new(), affected: Default::default(), ..(*refused.alert).clone() };
    Notification { alert: Arc::new(alert), ..refused.clone() }
}

/// It has none of the refused text.
fn notice_of(refused: &Notification) -> Notification {
    let alert = Alert {
        kind: AlertKind::AlertsDropped,
        severity: Severity::Warning,
        subject: "alerts".to_owned(),
        project: None,
        summary: "this channel's receiver refuses a notification".to_owned(),
        cause: String::new(),
        next: "it is dropped if it is refused once more; check which alerts are firing now".to_owned(),
        command: "ctl get alerts".to_owned(),
        affected: Default::default(),
    };
    let key = format!("refused/{}", refused.number);
    Notification { number: 0, key, alert: Arc::new(alert), began: refused.began, ended: None }
}
