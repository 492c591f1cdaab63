//! What the leader remembers of the forges' responses: until when a token is rate-limited, and the last response to
//! each query. GitHub does not count a conditional request whose answer is unchanged, and may ban a client that goes on
//! while it is limited.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ETAG, HeaderValue};
use hyper::{Response, StatusCode};
use proto::sync::Mutex;
use tokio::time::Instant;

/// For all sources together. The least recently used responses go first.
pub(super) const RESPONSES_MAX_BYTES: usize = 4 << 20;
/// If the forge does not say how long.
const PAUSE_DEFAULT: Duration = Duration::from_secs(60);
/// GitHub's limits are for an hour.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, Default)]
pub(in crate::sources) struct Memory {
    /// By account.
    limited_until: Mutex<BTreeMap<String, Instant>>,
    /// Each with its key and its entity tag.
    responses: Mutex<VecDeque<(String, HeaderValue, Bytes)>>,
}

impl Memory {
    pub(super) fn limited_for(&self, account: &str) -> Option<Duration> {
        let (mut all, now) = (self.limited_until.lock(), Instant::now());
        all.retain(|_, until| *until > now);
        Some(*all.get(account)? - now)
    }

    pub(super) fn response(&self, key: &str) -> Option<(HeaderValue, Bytes)> {
        let mut all = self.responses.lock();
        let at = all.iter().position(|(own, ..)| own == key)?;
        let (key, tag, body) = all.remove(at)?;
        all.push_back((key, tag.clone(), body.clone()));
        Some((tag, body))
    }

    /// Returns how long the account must pause now. `key` is that of a query, and `said` the response's message.
    pub(super) fn note(
        &self,
        account: &str,
        key: Option<String>,
        answer: &Response<Bytes>,
        said: &str,
    ) -> Option<Duration> {
        if let Some((key, tag)) = key.zip(answer.headers().get(ETAG)).filter(|_| answer.status() == StatusCode::OK) {
            self.keep(key, tag.as_bytes(), answer.body());
        }
        let pause = pause(answer, said, proto::peer::now_ms() / 1_000)?.min(PAUSE_MAX);
        self.limited_until.lock().insert(account.to_owned(), Instant::now() + pause);
        Some(pause)
    }

    /// The copies free the connection's larger buffers.
    fn keep(&self, key: String, tag: &[u8], body: &[u8]) {
        let mut all = self.responses.lock();
        all.retain(|(own, ..)| *own != key);
        let Some(tag) = HeaderValue::from_bytes(tag).ok().filter(|_| body.len() <= RESPONSES_MAX_BYTES / 4) else {
            return;
        };
        all.push_back((key, tag, Bytes::copy_from_slice(body)));
        let size = |(key, tag, body): &(String, HeaderValue, Bytes)| key.len() + tag.len() + body.len();
        let mut bytes: usize = all.iter().map(size).sum();
        while bytes > RESPONSES_MAX_BYTES
            && let Some(oldest) = all.pop_front()
        {
            bytes -= size(&oldest);
        }
    }
}

/// GitLab's headers lack the `x-`.
fn pause(answer: &Response<Bytes>, said: &str, now_s: u64) -> Option<Duration> {
    let number = |name: &str| {
        let value = answer.headers().get(name).or_else(|| answer.headers().get(format!("x-{name}")))?;
        value.to_str().ok()?.trim().parse::<u64>().ok()
    };
    let is_refused = matches!(answer.status(), StatusCode::FORBIDDEN | StatusCode::TOO_MANY_REQUESTS);
    let until_reset = number("ratelimit-reset").filter(|_| number("ratelimit-remaining") == Some(0));
    let seconds = number("retry-after").filter(|_| is_refused).or(until_reset.map(|at| at.saturating_sub(now_s) + 1));
    let is_limited = answer.status() == StatusCode::TOO_MANY_REQUESTS || is_refused && said.contains("rate limit");
    seconds.map(Duration::from_secs).or(is_limited.then_some(PAUSE_DEFAULT))
}
