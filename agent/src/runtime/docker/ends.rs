//! Determines whether a container exited on its own or was stopped.
//!
//! The exit code does not show it: a graceful stop also gives 0. Docker's recent events do, but are lost when Docker
//! restarts. An exit without events may be due to a Docker or host shutdown, so it counts as neither.

use super::super::RuntimeError;
use super::DockerRuntime;
use super::failure::Object;
use crate::runtime::translate::seen::Inspected;
use crate::runtime::translate::timestamp;
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptions;
use futures_util::StreamExt;
use proto::revision::Wall;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

const EVENTS: &str = "read a container's exit events";
/// How long after a container's `FinishedAt` its exit event may be dated.
const TOLD_WITHIN_MS: u64 = 1_000;
/// Cache size; the cache is cleared when full.
const ENDS_MAX: usize = 1_000;
/// Signals that are not stop requests, unless one is the container's configured stop signal.
const HARMLESS: [(&str, &str); 5] = [("1", "HUP"), ("10", "USR1"), ("12", "USR2"), ("18", "CONT"), ("28", "WINCH")];

/// Cached results of `ended_on_request`, by container id and exit time.
pub(super) type Ends = BTreeMap<(String, String), Option<bool>>;

impl DockerRuntime {
    /// Whether somebody asked Docker to stop the container; `None` if it has not exited, or nothing tells.
    pub(super) async fn ended_on_request(
        &self,
        seen: &Inspected,
        limit: Duration,
    ) -> Result<Option<bool>, RuntimeError> {
        if seen.state.status != "exited" {
            return Ok(None);
        }
        let key = (seen.id.clone(), seen.state.finished_at.clone());
        let known = self.shared.ends.lock().get(&key).copied();
        if let Some(known) = known {
            return Ok(known);
        }
        let (Some(began), Some(ended)) = (timestamp::parse(&seen.state.started_at), timestamp::parse(&key.1)) else {
            return Ok(None);
        };
        let own = seen.config.stop_signal.as_deref().unwrap_or_default();
        let on_request = self.events_tell(&seen.id, own, began, ended, limit).await?;
        let mut ends = self.shared.ends.lock();
        if ends.len() >= ENDS_MAX {
            ends.clear();
        }
        ends.insert(key, on_request);
        Ok(on_request)
    }

    async fn events_tell(
        &self,
        id: &str,
        stop_signal: &str,
        began: Wall,
        ended: Wall,
        limit: Duration,
    ) -> Result<Option<bool>, RuntimeError> {
        let filters = HashMap::from([
            ("type".to_owned(), vec!["container".to_owned()]),
            ("container".to_owned(), vec![id.to_owned()]),
            ("event".to_owned(), vec!["kill".to_owned(), "die".to_owned()]),
        ]);
        let moment = |at: Wall| Some(format!("{}.{:03}", at.0 / 1_000, at.0 % 1_000));
        let options = EventsOptions {
            since: moment(began),
            until: moment(Wall(ended.0 + TOLD_WITHIN_MS)),
            filters: Some(filters),
        };
        self.call(EVENTS, Object::Container(id), limit, |docker| async move {
            let mut events = docker.events(Some(options)).boxed();
            while let Some(event) = events.next().await {
                match event? {
                    event if event.action.as_deref() == Some("die") => return Ok(Some(false)),
                    event if asks_to_end(&event, stop_signal) => return Ok(Some(true)),
                    _ => {}
                }
            }
            Ok(None)
        })
        .await
    }
}

fn asks_to_end(event: &EventMessage, stop_signal: &str) -> bool {
    let attributes = event.actor.as_ref().and_then(|actor| actor.attributes.as_ref());
    let signal = attributes.and_then(|a| a.get("signal")).map_or("", String::as_str).trim_start_matches("SIG");
    let own = stop_signal.trim_start_matches("SIG");
    let is_harmless =
        |(number, name): &(&str, &str)| [number, name].contains(&&signal) && ![number, name].contains(&&own);
    !HARMLESS.iter().any(is_harmless)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_that_reloads_does_not_end() {
        for (signal, stop_signal, ends) in [
            ("15", "", true),
            ("9", "SIGQUIT", true),
            ("3", "SIGQUIT", true),
            ("1", "", false),
            ("SIGHUP", "SIGTERM", false),
            ("28", "", false),
            // Apache's image stops by it.
            ("28", "SIGWINCH", true),
            ("28", "28", true),
            ("", "", true),
        ] {
            let text = format!(r#"{{"Action":"kill","Actor":{{"ID":"f0","Attributes":{{"signal":"{signal}"}}}}}}"#);
            let event: EventMessage = serde_json::from_str(&text).unwrap();
            assert_eq!(asks_to_end(&event, stop_signal), ends, "{signal} {stop_signal}");
        }
    }
}
