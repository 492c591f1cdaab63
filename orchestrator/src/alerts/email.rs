//! Sends notifications over SMTP: `smtps://` speaks TLS at once, and `smtp://` insists on STARTTLS.
//!
//! A server refuses a whole message for one recipient. Each recipient then gets a message of their own.

use std::time::Duration;

use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use percent_encoding::percent_decode_str;
use url::Url;

use super::text;
use super::undelivered::{Fault, Undelivered};
use crate::engine::model::Notification;
use crate::http_client::Failure;

const SENT_WITHIN: Duration = Duration::from_secs(20);
const BODY_MAX_BYTES: usize = 1 << 20;
const RECIPIENTS_MAX: usize = 20;
/// How often a recipient that is refused for now, as by greylisting, is tried. That takes up to 50 minutes.
pub const DEFERRALS_MAX: u32 = 30;

/// How far each recipient has got in a channel's queue. A new leader does not know, and repeats what is queued.
#[derive(Debug, Default)]
pub struct RecipientProgress {
    /// The number of the last notification, by the recipient's place in the URL.
    through: [Option<u64>; RECIPIENTS_MAX],
    deferrals: u32,
}

/// A refusal that may concern only one recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    Permanent,
    Temporary,
}

/// What a URL says besides its host and login.
struct Envelope {
    from: Mailbox,
    to: Vec<Mailbox>,
    /// `tls=off`, for a relay on the same host or network.
    is_plain: bool,
}

pub fn check(url: &Url) -> Result<(), String> {
    envelope(url).map(drop)
}

/// The user name and password in a URL.
pub fn login(url: &Url) -> Option<(String, String)> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let has_login = !url.username().is_empty() || url.password().is_some();
    has_login.then(|| (decode(url.username()), decode(url.password().unwrap_or_default())))
}

fn envelope(url: &Url) -> Result<Envelope, String> {
    const FORM: &str = "use the format `?from=ADDRESS&to=ADDRESS,ADDRESS`";
    let (mut from, mut to, mut is_plain) = (None, Vec::new(), false);
    // Not as a form's query: there a plus, as in ops+alerts@example.com, would be a space.
    for (name, value) in url.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('=')) {
        let value = percent_decode_str(value).decode_utf8_lossy();
        let address =
            |text: &str| text.trim().parse::<Mailbox>().map_err(|_| format!("has an invalid address in `{name}`"));
        match name {
            "from" => from = Some(address(&value)?),
            "to" => to.extend(value.split(',').map(address).collect::<Result<Vec<_>, _>>()?),
            "tls" if value == "off" && url.scheme() == "smtp" => is_plain = true,
            _ => return Err(format!("has an unknown parameter; {FORM} (smtp:// URLs also accept `&tls=off`)")),
        }
    }
    if is_plain && login(url).is_some() {
        return Err("would send the SMTP password unencrypted; remove `tls=off`".to_owned());
    } else if !(1..=RECIPIENTS_MAX).contains(&to.len()) {
        return Err(format!("needs 1 to {RECIPIENTS_MAX} recipients; {FORM}"));
    }
    Ok(Envelope { from: from.ok_or(format!("needs a sender; {FORM}"))?, to, is_plain })
}

pub async fn send(
    url: &Url,
    cluster: &str,
    batch: &[Notification],
    mailed: &mut RecipientProgress,
) -> Result<(), Undelivered> {
    let all = envelope(url).map_err(Undelivered::from)?.to;
    let (first, last) = (batch.first().map(|it| it.number), batch.last().map(|it| it.number));
    if all.len() > 1 && mailed.through.iter().all(|through| *through < first) {
        match send_to(&all, url, cluster, batch).await {
            Err(failure) if refusal(&failure).is_some() => {}
            sent => return sent.map_err(Undelivered::from),
        }
    }
    let mut failures = Vec::new();
    for (at, recipient) in all.iter().enumerate() {
        let unsent = &batch[batch.partition_point(|it| Some(it.number) <= mailed.through[at])..];
        if unsent.is_empty() {
            continue;
        }
        match send_to(std::slice::from_ref(recipient), url, cluster, unsent).await {
            Ok(()) => mailed.through[at] = last,
            Err(failure) => {
                failures.push((refusal(&failure), format!("recipient {} of {}: {failure}", at + 1, all.len())))
            }
        }
    }
    mailed.conclude(&failures, all.len())
}

impl RecipientProgress {
    /// A message that nobody has got stays queued.
    fn conclude(&mut self, failures: &[(Option<Refusal>, String)], recipients: usize) -> Result<(), Undelivered> {
        let permanent = failures.iter().filter(|(refusal, _)| *refusal == Some(Refusal::Permanent)).count();
        let failure = Undelivered::from(Vec::from_iter(failures.iter().map(|(_, text)| text.as_str())).join("; "));
        if failures.len() == recipients {
            return Err(Undelivered { fault: if permanent > 0 { Fault::Content } else { Fault::Receiver }, ..failure });
        }
        let is_final = permanent == failures.len() || self.deferrals >= DEFERRALS_MAX;
        self.deferrals = if is_final { 0 } else { self.deferrals + 1 };
        if failures.is_empty() {
            return Ok(());
        }
        let message = format!("sent to all but {}", failure.message);
        Err(Undelivered { message, is_final, fault: Fault::Recipient, ..failure })
    }
}

/// `None` for a failure of the connection or the login.
fn refusal(failure: &Failure) -> Option<Refusal> {
    let error = failure.downcast_ref::<lettre::transport::smtp::Error>()?;
    match error.status().map(u16::from) {
        Some(421 | 530..=539) => None,
        Some(500..) => Some(Refusal::Permanent),
        Some(_) => Some(Refusal::Temporary),
        // Such as an address that is not ASCII, which not every server takes.
        None => error.is_client().then_some(Refusal::Permanent),
    }
}

async fn send_to(to: &[Mailbox], url: &Url, cluster: &str, batch: &[Notification]) -> Result<(), Failure> {
    type Transport = AsyncSmtpTransport<Tokio1Executor>;
    let (Envelope { from, is_plain, .. }, host) =
        (envelope(url)?, url.host_str().unwrap_or_default().trim_matches(['[', ']']));
    let id =
        format!("<{}.{:x}@{}>", cluster, getrandom::u64().map_err(|error| error.to_string())?, from.email.domain());
    let head = Message::builder().from(from).message_id(Some(id)).subject(format!("[Wherry] {}", text::title(batch)));
    let head = to.iter().cloned().fold(head, |head, recipient| head.to(recipient)).header(ContentType::TEXT_PLAIN);
    let message = head.body(text::message(cluster, batch, BODY_MAX_BYTES, text::verbatim))?;
    // lettre takes its cryptography only from the process's default.
    let _ = std::sync::Arc::unwrap_or_clone(proto::peer::crypto_provider()).install_default();
    let mut transport = match url.scheme() {
        "smtps" => Transport::relay(host)?,
        _ if is_plain => Transport::builder_dangerous(host),
        _ => Transport::starttls_relay(host)?,
    };
    if let Some(port) = url.port() {
        transport = transport.port(port);
    }
    if let Some((user, password)) = login(url) {
        transport = transport.credentials(Credentials::new(user, password));
    }
    let sent = tokio::time::timeout(SENT_WITHIN, transport.build::<Tokio1Executor>().send(message)).await;
    Ok(sent.map_err(|_| format!("no response within {} s", SENT_WITHIN.as_secs()))?.map(drop)?)
}
