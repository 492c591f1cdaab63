//! Each format against a mock that checks what the receiver's documentation demands.

use std::sync::Arc;
use std::time::Duration;

use proto::revision::Wall;
use proto::states::{AlertKind, ChannelType, Severity};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::formats::batch_max;
use super::receiver::Receiver;
use super::undelivered::Undelivered;
use crate::engine::model::{Alert, Notification};

/// What a container may print: mentions, links, markup, and the end of a code block.
const HOSTILE: &str = "<!channel> <https://evil.example|click> @everyone ``` **bold** & \"quoted\" \u{e9}\u{1f600}";

pub(super) fn notification(repeats: usize, ended: Option<u64>) -> Notification {
    let alert = Alert {
        kind: AlertKind::CrashLoop,
        severity: Severity::Critical,
        subject: "shop/web".to_owned(),
        project: "shop".parse().ok(),
        summary: "shop/web keeps crashing".to_owned(),
        cause: HOSTILE.repeat(repeats),
        next: "its agent tries again".to_owned(),
        command: "ctl why shop/web".to_owned(),
        affected: Default::default(),
    };
    let (key, began) = ("service/shop/web".to_owned(), Wall(1_700_000_000_000));
    Notification { number: 1, key, alert: Arc::new(alert), began, ended: ended.map(|ms| Wall(began.0 + ms)) }
}

/// A request as the mock has read it. The head is in lower case.
struct Received {
    head: String,
    body: String,
}

impl Received {
    fn json(&self) -> Value {
        assert!(self.head.contains("content-type: application/json\r\n"), "{}", self.head);
        serde_json::from_str(&self.body).expect("JSON")
    }
}

/// Sends a batch to a mock that gives this answer. `url` has `HOST` for the mock's address.
async fn exchange(
    channel_type: ChannelType,
    url: &str,
    batch: &[Notification],
    answer: &str,
) -> (Received, Result<(), Undelivered>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = url.replace("HOST", &listener.local_addr().expect("an address").to_string());
    let mock = async {
        let (mut stream, mut head) = (BufReader::new(listener.accept().await.expect("a client").0), String::new());
        while !head.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut head).await.expect("a head") > 0);
        }
        let head = head.to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).await.expect("a body");
        let (status, text) = answer.split_once("\n").unwrap_or((answer, ""));
        let answer =
            format!("HTTP/1.1 {}\r\nContent-Length: {}\r\n\r\n{text}", status.replace('|', "\r\n"), text.len());
        stream.write_all(answer.as_bytes()).await.expect("an answer");
        Received { head, body: String::from_utf8(body).expect("no character is cut") }
    };
    let receiver = Receiver::parse(&url, Some(channel_type)).expect("a valid URL");
    tokio::join!(mock, Box::pin(async { receiver.send("c1", batch, &mut Default::default()).await }))
}

async fn received(channel_type: ChannelType, url: &str, batch: &[Notification]) -> Received {
    let (received, sent) = exchange(channel_type, url, batch, "200 OK").await;
    sent.expect("it was accepted");
    received
}

fn longest(channel_type: ChannelType) -> Vec<Notification> {
    vec![notification(200, None); batch_max(channel_type)]
}

#[tokio::test]
async fn slack_gets_no_markup_and_at_most_3000_characters() {
    let body = received(ChannelType::Slack, "http://HOST/services/T/B/X", &longest(ChannelType::Slack)).await.json();
    let text = body["text"].as_str().expect("text");
    assert!(text.chars().count() <= 3_000 && !text.contains(['<', '>']), "{text}");
    assert!(text.contains("&lt;!channel&gt;") && text.split('&').skip(1).all(|rest| rest[..4].contains(';')));
    assert_eq!(text.matches("CRITICAL: shop/web keeps crashing").count(), batch_max(ChannelType::Slack));
    assert_eq!(body["mrkdwn"], false);
}

#[tokio::test]
async fn discord_gets_one_code_block_without_mentions_and_must_confirm() {
    let got =
        received(ChannelType::Discord, "http://HOST/api/webhooks/1/x?thread_id=7", &longest(ChannelType::Discord))
            .await;
    assert!(got.head.starts_with("post /api/webhooks/1/x?thread_id=7&wait=true "), "{}", got.head);
    let (body, fence) = (got.json(), "```");
    let content = body["content"].as_str().expect("content");
    assert!(content.chars().count() <= 2_000 && content.starts_with(fence) && content.ends_with(fence));
    assert_eq!((content.matches('`').count(), &body["allowed_mentions"]), (6, &json!({"parse": []})));
}

#[tokio::test]
async fn ntfy_gets_text_that_is_no_attachment_and_a_login() {
    let got = received(ChannelType::Ntfy, "http://ada:s%40cret@HOST/topic", &longest(ChannelType::Ntfy)).await;
    assert!(got.body.len() < 4_096 && got.body.contains(HOSTILE));
    for header in [
        "priority: high",
        "title: critical: shop/web keeps crashing (and 3 more)",
        "authorization: basic ywrhonnay3jlda==",
    ] {
        assert!(got.head.contains(header), "{}", got.head);
    }
}

#[tokio::test]
async fn telegram_gets_plain_text_for_a_chat() {
    let got = received(
        ChannelType::Telegram,
        "http://HOST/bot1:AB/sendMessage?chat_id=-100",
        &longest(ChannelType::Telegram),
    )
    .await;
    let body = got.json();
    assert!(got.head.starts_with("post /bot1:ab/sendmessage ") && body.get("parse_mode").is_none());
    assert_eq!(body["entities"][0]["length"], body["text"].as_str().expect("text").encode_utf16().count());
    assert!(body["chat_id"] == "-100" && body["text"].as_str().expect("text").encode_utf16().count() <= 4_096);
}

#[tokio::test]
async fn pagerduty_resolves_by_the_key_that_it_was_triggered_with() {
    let url = "http://HOST/v2/enqueue?routing_key=R123456";
    let got = received(ChannelType::PagerDuty, url, &[notification(1, None)]).await;
    let (trigger, resolve) =
        (got.json(), received(ChannelType::PagerDuty, url, &[notification(1, Some(9_000))]).await.json());
    assert!(got.head.starts_with("post /v2/enqueue "));
    assert_eq!(
        [&trigger["event_action"], &resolve["event_action"], &resolve["routing_key"]],
        ["trigger", "resolve", "R123456"]
    );
    assert!(trigger["dedup_key"].is_string() && trigger["dedup_key"] == resolve["dedup_key"]);
    let payload = &trigger["payload"];
    assert_eq!(
        [&payload["summary"], &payload["source"], &payload["severity"]],
        ["shop/web keeps crashing", "wherry-c1", "critical"]
    );
}

#[tokio::test]
async fn a_webhook_gets_the_body_of_alertmanager() {
    let body = received(ChannelType::Webhook, "http://HOST/", &[notification(1, None), notification(1, Some(9_000))])
        .await
        .json();
    assert_eq!([&body["version"], &body["status"], &body["commonLabels"]["alertname"]], ["4", "firing", "crash-loop"]);
    let [fired, ended] = [0, 1].map(|at| &body["alerts"][at]);
    assert_eq!(
        [&fired["endsAt"], &ended["endsAt"], &ended["status"]],
        ["0001-01-01T00:00:00Z", "2023-11-14T22:13:29Z", "resolved"]
    );
    assert_eq!(fired["fingerprint"], ended["fingerprint"]);
    assert!(fired["annotations"]["description"].as_str().expect("text").contains(HOSTILE));
}

#[tokio::test]
async fn a_refusal_says_when_to_try_again_and_never_repeats_the_url() {
    let refused = async |answer| {
        let url = "http://HOST/hook/secret-path?token=secret%2Dtoken";
        exchange(ChannelType::Webhook, url, &[notification(1, None)], answer).await.1.expect_err("it was refused")
    };
    assert_eq!(refused("429 Too Many Requests|Retry-After: 7").await.retry_after, Some(Duration::from_secs(7)));
    assert_eq!(
        refused("429 Too Many Requests\n{\"retry_after\": 0.25}").await.retry_after,
        Some(Duration::from_millis(250))
    );
    let echo = refused("404 Not Found\nCannot POST /hook/secret-path with secret-token\x1b[2J").await;
    assert_eq!(echo.message, "the receiver responded with 404 Not Found: Cannot POST /hook/*** with *** [2J");
    assert!(refused("302 Found|Location: /elsewhere").await.message.ends_with("redirects are not followed"));
    assert!(refused("413 Payload Too Large").await.is_final && !echo.is_final);
}

#[tokio::test]
async fn a_mail_server_without_starttls_gets_neither_password_nor_message() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!(
        "smtp://ada:password@{}?from=a@example.com&to=b@example.com",
        listener.local_addr().expect("an address")
    );
    let mock = async {
        let (mut stream, mut heard) = (BufReader::new(listener.accept().await.expect("a client").0), String::new());
        stream.write_all(b"220 mock\r\n").await.expect("a greeting");
        while stream.read_line(&mut heard).await.is_ok_and(|length| length > 0) {
            let _ = stream.write_all(b"250-mock\r\n250 AUTH PLAIN\r\n").await;
        }
        heard
    };
    let (receiver, batch) = (Receiver::parse(&url, None).expect("a valid URL"), [notification(1, None)]);
    let (heard, sent) =
        tokio::join!(mock, Box::pin(async { receiver.send("c1", &batch, &mut Default::default()).await }));
    assert!(sent.expect_err("it must insist").message.contains("STARTTLS"));
    assert!(!heard.contains("AUTH") && !heard.contains("MAIL"), "{heard}");
}

#[test]
fn a_url_tells_its_type_or_what_it_lacks() {
    let told = |url| Receiver::parse(url, None).map_or_else(|why| why, |receiver| receiver.channel_type.to_string());
    for (url, words) in [
        ("https://hooks.slack.com/services/T/B/X", "slack"),
        ("https://discord.com/api/webhooks/1/x", "discord"),
        ("https://ntfy.sh/topic", "ntfy"),
        ("https://hc-ping.com/1234", "heartbeat"),
        ("http://10.0.0.9:9093/api/v2/alerts", "alertmanager"),
        ("https://hooks.slack.com.example.com/", "webhook"),
        ("smtps://a:b@mail.example.com?from=a@example.com&to=ops+alerts@example.com", "email"),
        ("https://api.telegram.org/bot1:A/sendMessage", "needs the parameter `?chat_id=...`"),
        ("https://events.pagerduty.com/v2/enqueue", "needs the parameter `?routing_key=...`"),
        ("smtp://mail.example.com?to=b@example.com", "needs a sender"),
        ("smtp://mail.example.com?from=a@example.com&to=b@example.com%0d%0aBcc:c@example.com", "invalid address"),
        ("smtp://a:b@mail.example.com?from=a@example.com&to=b@example.com&tls=off", "password unencrypted"),
        ("file:///etc/passwd", "has no host name"),
        ("ftp://example.com/", "must begin with https://"),
        ("example.com/hook", "is not a valid URL"),
    ] {
        assert!(told(url).contains(words), "{url}: {}", told(url));
    }
}
