//! The HTTP request that each kind of receiver expects. Pure.
//!
//! Alerts quote containers' output, so each format keeps text from becoming markup or a mention.

use std::collections::BTreeMap;

use bytes::Bytes;
use hyper::Request;
use hyper::header::CONTENT_TYPE;
use proto::digest::hash_u64;
use proto::states::{ChannelType, Severity};
use serde_json::{Value, json};
use url::Url;

use super::text::{self, cut, rfc3339, verbatim};
use crate::engine::model::Notification;
use crate::http_client::Failure;

/// The receivers' limits. Those that count characters are taken as bytes.
const SLACK_MAX: usize = 3_000;
const DISCORD_MAX: usize = 2_000;
const NTFY_MAX: usize = 4_000;
const TELEGRAM_MAX: usize = 4_096;
const PAGERDUTY_SUMMARY_MAX: usize = 1_024;
const TITLE_MAX: usize = 200;
/// Discord's flag that keeps links from being previewed.
const SUPPRESS_EMBEDS: u32 = 4;
/// Alertmanager's word for an alert that has not ended.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// How many notifications go into one request.
pub fn batch_max(channel_type: ChannelType) -> usize {
    match channel_type {
        ChannelType::PagerDuty => 1,
        ChannelType::Discord | ChannelType::Slack | ChannelType::Ntfy | ChannelType::Telegram => 4,
        ChannelType::Webhook | ChannelType::Alertmanager | ChannelType::Heartbeat => 50,
        // What waits for one recipient must not hide the rest from the others.
        ChannelType::Email => crate::engine::apply::QUEUE_MAX,
    }
}

pub fn parameter(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.into_owned())
}

pub fn request(
    channel_type: ChannelType,
    mut url: Url,
    cluster: &str,
    batch: &[Notification],
) -> Result<Request<Bytes>, Failure> {
    let body = match channel_type {
        ChannelType::Heartbeat => return Ok(Request::get(url.as_str()).body(Bytes::new())?),
        ChannelType::Ntfy => return ntfy(&url, cluster, batch),
        ChannelType::Email => return Err("internal error: an email alert was passed to the HTTP sender".into()),
        ChannelType::Webhook => webhook(cluster, batch),
        ChannelType::Alertmanager => batch.iter().map(|one| posted_alert(cluster, one)).collect(),
        ChannelType::Slack => {
            let text = text::message(cluster, batch, SLACK_MAX, slack_escape);
            json!({"text": text, "mrkdwn": false, "parse": "none", "unfurl_links": false, "unfurl_media": false})
        }
        ChannelType::Discord => {
            // Without this, a message that is lost gives no error.
            if parameter(&url, "wait").is_none() {
                url.query_pairs_mut().append_pair("wait", "true");
            }
            let text = text::message(cluster, batch, DISCORD_MAX - "```\n\n```".len(), |c| (c == '`').then_some("'"));
            json!({"content": format!("```\n{text}\n```"), "allowed_mentions": {"parse": []}, "flags": SUPPRESS_EMBEDS})
        }
        ChannelType::Telegram => {
            let text = text::message(cluster, batch, TELEGRAM_MAX, verbatim);
            let mut body = json!({"chat_id": parameter(&url, "chat_id"), "text": text, "link_preview_options": {"is_disabled": true}});
            // Outside such a block, `@name` would be a mention.
            body["entities"] = json!([{"type": "pre", "offset": 0, "length": text.encode_utf16().count()}]);
            if let Some(topic) = parameter(&url, "message_thread_id").and_then(|id| id.parse::<i64>().ok()) {
                body["message_thread_id"] = topic.into();
            }
            url.set_query(None);
            body
        }
        ChannelType::PagerDuty => {
            let body =
                pagerduty(parameter(&url, "routing_key"), cluster, batch.first().ok_or("there is nothing to send")?);
            url.set_query(None);
            body
        }
    };
    Ok(Request::post(url.as_str()).header(CONTENT_TYPE, "application/json").body(body.to_string().into())?)
}

fn slack_escape(c: char) -> Option<&'static str> {
    match c {
        '&' => Some("&amp;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        _ => None,
    }
}

fn ntfy(url: &Url, cluster: &str, batch: &[Notification]) -> Result<Request<Bytes>, Failure> {
    let gravest = batch.iter().filter(|one| one.ended.is_none()).map(|one| one.alert.severity).max();
    let (priority, tag) = match gravest {
        Some(Severity::Critical) => ("high", "rotating_light"),
        Some(Severity::Warning) => ("default", "warning"),
        None => ("default", "white_check_mark"),
    };
    let title = cut(&text::title(batch), TITLE_MAX, |c| (!c.is_ascii_graphic() && c != ' ').then_some("?"));
    let head = Request::post(url.as_str()).header(CONTENT_TYPE, "text/plain; charset=utf-8");
    let head = head.header("Title", title).header("Priority", priority).header("Tags", tag);
    Ok(head.body(text::message(cluster, batch, NTFY_MAX, verbatim).into())?)
}

fn pagerduty(routing_key: Option<String>, cluster: &str, one: &Notification) -> Value {
    let (alert, key) = (&one.alert, format!("wherry-{}", fingerprint(cluster, one)));
    if one.ended.is_some() {
        return json!({"routing_key": routing_key, "event_action": "resolve", "dedup_key": key});
    }
    let payload = json!({
        "summary": cut(&alert.summary, PAGERDUTY_SUMMARY_MAX, verbatim),
        "source": format!("wherry-{cluster}"),
        "severity": alert.severity.as_str(),
        "timestamp": rfc3339(one.began),
        "component": alert.subject,
        "class": alert.kind.as_str(),
        "custom_details": annotations(one),
    });
    json!({"routing_key": routing_key, "event_action": "trigger", "dedup_key": key, "payload": payload})
}

/// The body that Alertmanager sends to its own webhooks, version 4.
fn webhook(cluster: &str, batch: &[Notification]) -> Value {
    let status = |is_over: bool| if is_over { "resolved" } else { "firing" };
    let alert = |one: &Notification| {
        json!({
            "status": status(one.ended.is_some()),
            "labels": labels(cluster, one),
            "annotations": annotations(one),
            "startsAt": rfc3339(one.began),
            "endsAt": one.ended.map_or(NEVER.to_owned(), rfc3339),
            "generatorURL": "",
            "fingerprint": fingerprint(cluster, one),
        })
    };
    json!({
        "version": "4",
        "receiver": "wherry",
        "status": status(batch.iter().all(|one| one.ended.is_some())),
        "groupKey": format!("{{}}:{{cluster=\"{cluster}\"}}"),
        "groupLabels": {"cluster": cluster},
        "commonLabels": common(batch.iter().map(|one| labels(cluster, one))),
        "commonAnnotations": common(batch.iter().map(annotations)),
        "externalURL": "",
        "truncatedAlerts": 0,
        "alerts": Vec::from_iter(batch.iter().map(alert)),
    })
}

/// An alert for Alertmanager's API.
fn posted_alert(cluster: &str, one: &Notification) -> Value {
    let mut alert =
        json!({"labels": labels(cluster, one), "annotations": annotations(one), "startsAt": rfc3339(one.began)});
    if let Some(ended) = one.ended {
        // It refuses an end before the start, which a step of the clock can cause.
        alert["endsAt"] = rfc3339(ended.max(one.began)).into();
    }
    alert
}

type Pairs = BTreeMap<&'static str, String>;

fn labels(cluster: &str, Notification { alert, .. }: &Notification) -> Pairs {
    let project = alert.project.as_ref().map(|project| ("project", project.as_str()));
    let always = [
        ("alertname", alert.kind.as_str()),
        ("severity", alert.severity.as_str()),
        ("subject", &alert.subject),
        ("cluster", cluster),
    ];
    always.into_iter().chain(project).map(|(name, value)| (name, value.to_owned())).collect()
}

fn annotations(one: &Notification) -> Pairs {
    let description = text::details(&Notification { ended: None, ..one.clone() }).join("\n");
    [("summary", one.alert.summary.clone()), ("description", description)].into()
}

fn common(all: impl Iterator<Item = Pairs>) -> Pairs {
    let keep_shared = |mut shared: Pairs, other: Pairs| {
        shared.retain(|name, value| other.get(name) == Some(value));
        shared
    };
    all.reduce(keep_shared).unwrap_or_default()
}

/// The same for an alert, for word that it is worse, and for its all-clear.
fn fingerprint(cluster: &str, one: &Notification) -> String {
    format!("{:016x}", hash_u64(&(cluster, &one.key)))
}
