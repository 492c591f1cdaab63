//! The far end of a channel: reads its URL, sends it notifications, and judges its answer.
//!
//! The URL is a secret. No error made here quotes it, or a part of it other than its host.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, RETRY_AFTER};
use hyper::{Response, StatusCode};
use percent_encoding::percent_decode_str;
use proto::limits::CHANNEL_URL_MAX_BYTES;
use proto::states::ChannelType;
use url::{Position, Url};

use super::email::{self, RecipientProgress};
use super::formats::{self, parameter};
use super::undelivered::{Fault, Undelivered};
use crate::engine::model::Notification;
use crate::http_client::{self, Failure};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// Of a receiver's answer in an error.
const QUOTED_MAX_CHARS: usize = 200;
/// Shorter parts of a URL are no secrets, and would garble the answer in which they are hidden.
const SECRET_MIN_BYTES: usize = 5;

pub struct Receiver {
    pub channel_type: ChannelType,
    url: Url,
}

impl std::fmt::Debug for Receiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.channel_type, self.host())
    }
}

impl Receiver {
    /// Without a type, it is recognised from the URL.
    pub fn parse(text: &str, channel_type: Option<ChannelType>) -> Result<Receiver, String> {
        if text.len() > CHANNEL_URL_MAX_BYTES {
            return Err(format!("is longer than {CHANNEL_URL_MAX_BYTES} bytes"));
        }
        let url = Url::parse(text)
            .map_err(|error| format!("is not a valid URL ({error}); use the format https://HOST/PATH"))?;
        let channel_type = channel_type.unwrap_or_else(|| recognise(&url));
        let needs = |name: &str| {
            parameter(&url, name)
                .map(drop)
                .ok_or(format!("needs the parameter `?{name}=...` for a channel of type {channel_type}"))
        };
        match (channel_type, url.scheme()) {
            _ if url.host_str().is_none_or(str::is_empty) => return Err("has no host name".to_owned()),
            (ChannelType::Email, "smtp" | "smtps") => email::check(&url)?,
            (ChannelType::Email, _) => return Err("must begin with smtp:// or smtps:// for email".to_owned()),
            (ChannelType::Telegram, "http" | "https") => needs("chat_id")?,
            (ChannelType::PagerDuty, "http" | "https") => needs("routing_key")?,
            (_, "http" | "https") => {}
            _ => return Err("must begin with https:// or http:// (or with smtp:// or smtps:// for email)".to_owned()),
        }
        Ok(Receiver { channel_type, url })
    }

    pub fn host(&self) -> String {
        self.url[Position::BeforeHost..Position::AfterPort].to_owned()
    }

    pub(super) async fn send(
        &self,
        cluster: &str,
        batch: &[Notification],
        mailed: &mut RecipientProgress,
    ) -> Result<(), Undelivered> {
        let sent = match self.channel_type {
            ChannelType::Email => Box::pin(email::send(&self.url, cluster, batch, mailed)).await,
            _ => self.post(cluster, batch).await.map_err(Undelivered::from).and_then(|answer| check_response(&answer)),
        };
        sent.map_err(|failure| Undelivered { message: self.without_secrets(&failure.message), ..failure })
    }

    async fn post(&self, cluster: &str, batch: &[Notification]) -> Result<Response<Bytes>, Failure> {
        let mut bare = self.url.clone();
        let _ = (bare.set_username(""), bare.set_password(None), bare.set_fragment(None));
        let mut request = formats::request(self.channel_type, bare, cluster, batch)?;
        if let Some((user, password)) = email::login(&self.url) {
            let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
            request.headers_mut().insert(AUTHORIZATION, basic.parse()?);
        }
        let tls = match self.url.scheme() {
            "https" => Some(tokio::task::spawn_blocking(|| http_client::connector(None)).await??),
            _ => None,
        };
        http_client::send(tls, request, ANSWER_WITHIN).await
    }

    /// A receiver may repeat the URL in its answer.
    fn without_secrets(&self, message: &str) -> String {
        let url = &self.url;
        let written = url[Position::BeforePath..]
            .split(['/', '?', '&', '=', ':', '#'])
            .chain([url.username()])
            .chain(url.password());
        let both =
            written.flat_map(|part| [part.to_owned(), percent_decode_str(part).decode_utf8_lossy().into_owned()]);
        let mut parts = Vec::from_iter(both.filter(|part| part.len() >= SECRET_MIN_BYTES));
        parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
        let hidden = parts.iter().fold(message.to_owned(), |text, part| text.replace(part, "***"));
        let plain = hidden.chars().map(|c| if c.is_control() { ' ' } else { c });
        plain.take(QUOTED_MAX_CHARS).collect::<String>().trim_end().to_owned()
    }
}

fn recognise(url: &Url) -> ChannelType {
    let (host, path) = (url.host_str().unwrap_or_default(), url.path());
    match host {
        _ if url.scheme().starts_with("smtp") => ChannelType::Email,
        "hooks.slack.com" => ChannelType::Slack,
        "discord.com" | "discordapp.com" | "ptb.discord.com" | "canary.discord.com" => ChannelType::Discord,
        "api.telegram.org" => ChannelType::Telegram,
        "events.pagerduty.com" | "events.eu.pagerduty.com" => ChannelType::PagerDuty,
        _ if host.starts_with("ntfy.") => ChannelType::Ntfy,
        // Healthchecks.io and Uptime Kuma.
        _ if host == "hc-ping.com" || path.starts_with("/api/push/") => ChannelType::Heartbeat,
        _ if path.ends_with("/api/v2/alerts") => ChannelType::Alertmanager,
        _ => ChannelType::Webhook,
    }
}

fn check_response(answer: &Response<Bytes>) -> Result<(), Undelivered> {
    let status = answer.status();
    if status.is_success() {
        return Ok(());
    }
    // Discord and Telegram say it in the body, with a fraction.
    let body: serde_json::Value = serde_json::from_slice(answer.body()).unwrap_or_default();
    let in_body = body["retry_after"].as_f64().or(body["parameters"]["retry_after"].as_f64());
    let in_header = answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.trim().parse().ok());
    let said = match status.is_redirection() {
        true => "redirects are not followed".into(),
        false => String::from_utf8_lossy(answer.body()),
    };
    Err(Undelivered {
        message: format!("the receiver responded with {status}: {}", said.trim())
            .trim_end_matches([':', ' '])
            .to_owned(),
        retry_after: in_body.or(in_header).and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        is_final: matches!(status, StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY),
        // A web application firewall answers 403 or 406.
        fault: if matches!(status.as_u16(), 400 | 403 | 406 | 413 | 422 | 500) {
            Fault::Content
        } else {
            Fault::Receiver
        },
    })
}
