//! Subscribes to Docker's container events, which serve as hints to inspect a container again.
//!
//! Best effort: Docker silently drops events for a slow listener, so a dedicated task reads them. If its buffer
//! overflows, the stream ends and the caller must list all containers again.

use super::super::{Hint, Identity, RuntimeError};
use super::DockerRuntime;
use super::containers::our_labels;
use super::failure::Object;
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptions;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use proto::label;
use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

const EVENTS: &str = "stream events";
/// Events buffered while the consumer is busy.
const BACKLOG: usize = 1024;
/// Only state changes: our health checks would flood the stream with `exec_*` events.
const ACTIONS: [&str; 10] = ["create", "start", "restart", "die", "oom", "stop", "kill", "destroy", "pause", "unpause"];

impl DockerRuntime {
    pub(super) async fn hints(
        &self,
        identity: &Identity,
    ) -> Result<BoxStream<'static, Result<Hint, RuntimeError>>, RuntimeError> {
        let filters = HashMap::from([
            ("type".to_owned(), vec!["container".to_owned()]),
            ("label".to_owned(), our_labels(identity)),
            ("event".to_owned(), ACTIONS.map(str::to_owned).to_vec()),
        ]);
        let (docker, options) = self.prepare_events(filters).await?;
        let (sender, receiver) = mpsc::channel(BACKLOG);
        tokio::spawn(read(self.clone(), docker, options, sender));
        Ok(ReceiverStream::new(receiver).boxed())
    }

    pub(super) async fn prepare_events(
        &self,
        filters: HashMap<String, Vec<String>>,
    ) -> Result<(bollard::Docker, EventsOptions), RuntimeError> {
        // With `since`, Docker replays events that occur while the subscription is being set up.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let since = Some(format!("{}.{:09}", since.as_secs(), since.subsec_nanos()));
        // Ping first, so that an unreachable Docker is an error instead of an empty stream.
        let ping = |docker: bollard::Docker| async move { docker.ping().await.map(|_| docker) };
        let docker = self.call(EVENTS, Object::Engine, self.deadlines().look, ping).await?;
        Ok((docker, EventsOptions { since, filters: Some(filters), ..EventsOptions::default() }))
    }
}

async fn read(
    runtime: DockerRuntime,
    docker: bollard::Docker,
    options: EventsOptions,
    sender: mpsc::Sender<Result<Hint, RuntimeError>>,
) {
    let mut events = docker.events(Some(options)).boxed();
    loop {
        let next = tokio::select! {
            next = events.next() => next,
            () = sender.closed() => return,
        };
        let failed = |error| runtime.failed(EVENTS, Object::Engine, error);
        let hint = match next {
            None => return,
            Some(Ok(message)) => match hint(message) {
                Some(hint) => Ok(hint),
                None => continue,
            },
            Some(Err(error)) => Err(failed(error)),
        };
        let last = hint.is_err();
        if sender.try_send(hint).is_err() || last {
            return;
        }
    }
}

/// `None` for an event that names no task.
fn hint(message: EventMessage) -> Option<Hint> {
    let actor = message.actor?;
    let task = actor.attributes?.get(label::TASK)?.parse().ok()?;
    Some(Hint { container_id: actor.id?, task, action: message.action? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::id::TaskId;

    #[test]
    fn events_name_their_task() {
        let text = |attributes: &str| {
            format!(r#"{{"Type":"container","Action":"die","Actor":{{"ID":"f0","Attributes":{attributes}}}}}"#)
        };
        let read = |attributes: &str| hint(serde_json::from_str(&text(attributes)).unwrap());
        let expect = Hint { container_id: "f0".to_owned(), task: TaskId(9), action: "die".to_owned() };
        assert_eq!(read(r#"{"wherry.task":"t9","exitCode":"1"}"#), Some(expect));
        assert_eq!(read(r#"{"wherry.task":"nine"}"#), None);
        assert_eq!(read("{}"), None);
    }
}
