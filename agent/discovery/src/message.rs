//! Requests, answers and refusals as the three APIs see them, without a connection. Pure.

use std::time::Duration;

use bytes::Bytes;
use http::header::ACCEPT;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use proto_model::discovery::{DiscoveryApi, Registration};
use serde_json::Value;

pub const ANSWER_MAX_BYTES: usize = 8 << 20;
pub const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";
const OPTIONS_MAX: usize = 32;

#[derive(Debug)]
pub struct Request {
    pub method: Method,
    segments: Vec<String>,
    options: Vec<(String, String)>,
    pub accepts_json: bool,
    /// The operation of an AWS client.
    pub target: String,
    pub body: Bytes,
    /// A random number.
    pub seed: usize,
    /// How long this process has served the APIs.
    pub uptime: Duration,
}

#[derive(Debug)]
pub struct Answer {
    pub status: StatusCode,
    pub content_type: &'static str,
    pub body: String,
    /// Must be made before the answer is sent.
    pub change: Option<Change>,
    /// The client has this answer already, and waits so long for another.
    pub wait: Option<Duration>,
}

/// To the caller's own registrations.
#[derive(Debug, Clone)]
pub enum Change {
    Register(Registration),
    /// Of a registration that exists.
    Update(Registration),
    Remove(DiscoveryApi, String),
}

#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub message: String,
}

impl Request {
    pub fn new(head: &http::request::Parts, body: Bytes, seed: usize, uptime: Duration) -> Request {
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let segments = head.uri.path().split('/').filter(|segment| !segment.is_empty());
        let options = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        Request {
            method: head.method.clone(),
            // No path has this many segments but those of keys, and each one would cost memory while a query waits.
            segments: segments.take(16).map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned()).collect(),
            options: options.into_owned().take(OPTIONS_MAX + 1).collect(),
            accepts_json: header(ACCEPT.as_str()).contains("json"),
            target: header("x-amz-target").to_owned(),
            body,
            seed,
            uptime,
        }
    }

    pub fn path(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    pub fn options(&self) -> Result<&[(String, String)], Refusal> {
        match self.options.len() <= OPTIONS_MAX {
            true => Ok(&self.options),
            false => Err(Refusal::invalid(format!("a request may have at most {OPTIONS_MAX} query options"))),
        }
    }

    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.options.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// An empty value counts as none.
    pub fn option<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).find(|value| !value.is_empty())
    }

    /// Refuses all other options, since ignoring one could widen an answer.
    pub fn allow_only(&self, known: &[&str]) -> Result<(), Refusal> {
        match self.options()?.iter().find(|(key, _)| !known.contains(&key.as_str())) {
            Some((key, _)) => {
                Err(Refusal::invalid(format!("Wherry does not support the option `{key:.64}` here; remove it")))
            }
            None => Ok(()),
        }
    }
}

impl Answer {
    pub fn new(content_type: &'static str, body: String) -> Answer {
        Answer { status: StatusCode::OK, content_type, body, change: None, wait: None }
    }

    pub fn json(value: &Value) -> Answer {
        Answer::new(JSON, value.to_string())
    }

    pub fn list(items: impl IntoIterator<Item = Value>) -> Result<Answer, Refusal> {
        Ok(Answer::new(JSON, json_list(items)?))
    }

    pub fn done(change: Option<Change>) -> Answer {
        Answer { change, ..Answer::new(TEXT, String::new()) }
    }
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Answer {
        Answer { status: refusal.status, ..Answer::new(TEXT, refusal.message) }
    }
}

impl Refusal {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Refusal {
        Refusal { status, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, message)
    }

    pub fn too_many(message: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::TOO_MANY_REQUESTS, message)
    }

    pub fn not_offered(what: &str) -> Refusal {
        let message = format!("this is Wherry's service discovery, which does not offer {what}");
        Refusal::new(StatusCode::NOT_IMPLEMENTED, message)
    }
}

/// Takes one part at a time, and stops as soon as the text is too large.
pub fn join(parts: impl IntoIterator<Item = Result<String, Refusal>>, separator: &str) -> Result<String, Refusal> {
    let mut text = String::new();
    for part in parts {
        text.extend([if text.is_empty() { "" } else { separator }, &part?]);
        if text.len() > ANSWER_MAX_BYTES {
            let message = format!(
                "the response exceeds {} MiB; give your services fewer labels and tags",
                ANSWER_MAX_BYTES >> 20
            );
            return Err(Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, message));
        }
    }
    Ok(text)
}

pub fn json_list(items: impl IntoIterator<Item = Value>) -> Result<String, Refusal> {
    Ok(format!("[{}]", join(items.into_iter().map(|item| Ok(item.to_string())), ",")?))
}
