//! Sends notifications over SMTP: `smtps://` speaks TLS at once, and `smtp://` insists on STARTTLS.

use std::time::Duration;

use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use percent_encoding::percent_decode_str;
use url::Url;

use super::text;
use crate::engine::model::Notification;
use crate::http_client::Failure;

const SENT_WITHIN: Duration = Duration::from_secs(20);
const BODY_MAX_BYTES: usize = 1 << 20;
const RECIPIENTS_MAX: usize = 20;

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

pub async fn send(url: &Url, cluster: &str, batch: &[Notification]) -> Result<(), Failure> {
    type Transport = AsyncSmtpTransport<Tokio1Executor>;
    let (Envelope { from, to, is_plain }, host) =
        (envelope(url)?, url.host_str().unwrap_or_default().trim_matches(['[', ']']));
    let id =
        format!("<{}.{:x}@{}>", cluster, getrandom::u64().map_err(|error| error.to_string())?, from.email.domain());
    let head = Message::builder().from(from).message_id(Some(id)).subject(format!("[Wherry] {}", text::title(batch)));
    let head = to.into_iter().fold(head, |head, recipient| head.to(recipient)).header(ContentType::TEXT_PLAIN);
    let message = head.body(text::message(cluster, batch, BODY_MAX_BYTES, text::verbatim))?;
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
