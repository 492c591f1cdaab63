//! What a receiver's answer means for the records that were sent.

use std::time::{Duration, SystemTime};

use hyper::Response;
use hyper::header::{CONTENT_TYPE, RETRY_AFTER};
use prost::Message;

const QUOTE_MAX_CHARS: usize = 200;

/// The texts are clauses for people, and hold no secret.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum Outcome {
    /// The receiver took all records but `rejected`, which must not be sent again. `reason` is its own, and may be empty.
    Accepted { rejected: u64, reason: String },
    /// The records may not have arrived. `after` is the receiver's `Retry-After`.
    Retry { problem: String, after: Option<Duration> },
    /// The receiver will never take this request.
    Rejected { problem: String },
}

/// The same for all signals.
#[derive(Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected: i64,
    #[prost(string, tag = "2")]
    message: String,
}

/// `google.rpc.Status`.
#[derive(Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

impl Outcome {
    /// The specification retries only 429, 502, 503 and 504. We give up only if the request's content is at fault: an
    /// expired token or a wrong path can be fixed, and the logs are still wanted then.
    pub(crate) fn of(answer: &Response<Vec<u8>>, secrets: &[String], now: SystemTime) -> Outcome {
        let header = |name| answer.headers().get(name).and_then(|value| value.to_str().ok());
        let (status, body) = (answer.status(), answer.body().as_slice());
        let is_page = !body.is_empty() && header(CONTENT_TYPE).is_some_and(|kind| kind.starts_with("text/html"));
        let answered = format!("the receiver answered {} {}", status.as_u16(), status.canonical_reason().unwrap_or(""));
        let answered = answered.trim_end();
        let advice = match status.as_u16() {
            // Login pages and single-page applications answer 200 to everything.
            200..300 if is_page => " with a web page; check the URL",
            200..300 => {
                let partial = ExportResponse::decode(body).ok().and_then(|it| it.partial_success).unwrap_or_default();
                let rejected = u64::try_from(partial.rejected).unwrap_or(0);
                return Outcome::Accepted { rejected, reason: quote(&partial.message, secrets) };
            }
            // It comes from a proxy, which has not looked at the records.
            400 if is_page => "; check the URL",
            400 | 413 | 422 => {
                let message = Status::decode(body).map(|it| it.message).ok().filter(|it| !it.is_empty());
                let reason = quote(&message.unwrap_or_else(|| String::from_utf8_lossy(body).into_owned()), secrets);
                let problem =
                    if reason.is_empty() || is_page { answered.to_owned() } else { format!("{answered}: {reason}") };
                return Outcome::Rejected { problem };
            }
            300..400 => "; redirects are not followed, so use the final URL",
            401 | 403 => "; check the credentials",
            404 | 405 | 415 => "; check the URL, and check that the receiver accepts this type of data",
            _ => "",
        };
        let after = header(RETRY_AFTER).and_then(|text| retry_after(text, now));
        Outcome::Retry { problem: format!("{answered}{advice}"), after }
    }
}

fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    seconds.or_else(|| httpdate::parse_http_date(text).ok()?.duration_since(now).ok())
}

/// One short line. Some receivers repeat the request's headers.
fn quote(text: &str, secrets: &[String]) -> String {
    let text = secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
    text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(QUOTE_MAX_CHARS).collect()
}
