//! A queue against receivers on loopback that refuse one mailbox, one message, or everything for a while.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use super::attempts::Attempts;
use super::email::DEFERRALS_MAX;
use super::receiver::Receiver;
use super::tests::notification;
use crate::engine::model::{Alert, Notification, Queue};

const MAIL: &str = "smtp://HOST?tls=off&from=w@example.com&to=ada@example.com,bob@example.com,eve@example.com";

#[derive(Default)]
struct Mock {
    /// A recipient or a message with this word gets this status.
    refuses: Option<(&'static str, u16)>,
    accepted: Vec<String>,
}

impl Mock {
    fn refusal(&self, text: &str) -> Option<u16> {
        self.refuses.filter(|(word, _)| text.contains(word)).map(|(_, status)| status)
    }

    fn take(&mut self, message: String, success: u16) -> u16 {
        let refusal = self.refusal(&message);
        self.accepted.extend(refusal.is_none().then_some(message));
        refusal.unwrap_or(success)
    }

    fn serve_http(&mut self, mut stream: &TcpStream) {
        let (mut reader, mut body) = (BufReader::new(stream), String::new());
        let head = Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        reader.take(length.unwrap()).read_to_string(&mut body).unwrap();
        let _ = write!(stream, "HTTP/1.1 {} A\r\ncontent-length: 0\r\n\r\n", self.take(body, 200));
    }

    /// A message begins with its `RCPT` commands.
    fn serve_smtp(&mut self, mut stream: &TcpStream) {
        let (mut lines, mut message) = (BufReader::new(stream).lines().map_while(Result::ok), String::new());
        let mut reply = |status: u16| drop(stream.write_all(format!("{status} mock\r\n").as_bytes()));
        reply(220);
        while let Some(line) = lines.next() {
            match &line[..4] {
                "RCPT" => {
                    message += &line;
                    reply(self.refusal(&line).unwrap_or(250));
                }
                "DATA" => {
                    reply(354);
                    message.extend(lines.by_ref().take_while(|line| line != "."));
                    reply(self.take(std::mem::take(&mut message), 250));
                }
                "QUIT" => return reply(221),
                _ => reply(250),
            }
        }
    }
}

struct Channel {
    mock: Arc<Mutex<Mock>>,
    receiver: Receiver,
    attempts: Attempts,
    queue: Queue<Notification>,
}

impl Channel {
    fn refusing(url: &'static str, word: &'static str, status: u16) -> Channel {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver =
            Receiver::parse(&url.replace("HOST", &listener.local_addr().unwrap().to_string()), None).unwrap();
        let mock = Arc::new(Mutex::new(Mock { refuses: Some((word, status)), ..Mock::default() }));
        let (served, serve) = (mock.clone(), if url == MAIL { Mock::serve_smtp } else { Mock::serve_http });
        std::thread::spawn(move || {
            listener.incoming().flatten().for_each(|it| serve(&mut served.lock().unwrap(), &it))
        });
        let mut channel = Channel { mock, receiver, attempts: Attempts::default(), queue: Queue::default() };
        (1..=3).for_each(|number| channel.push(number));
        channel
    }

    fn push(&mut self, number: u64) {
        let (usual, summary, cause) = (notification(0, None), format!("summary-{number}"), format!("cause-{number}"));
        let alert = Arc::new(Alert { summary, cause, ..(*usual.alert).clone() });
        self.queue.push_back(Notification { number, alert, ..usual });
    }

    /// Tries until the queue is empty, at most so many times. Returns the last error.
    async fn deliver(&mut self, times: u32) -> String {
        let mut error = String::new();
        for _ in 0..times {
            let batch = self.attempts.next_batch(self.receiver.channel_type, &self.queue);
            let Some(last) = batch.last() else { break };
            let failure = Box::pin(self.attempts.send(&self.receiver, "c1", &batch)).await.err();
            if failure.as_ref().is_none_or(|failure| failure.is_final) {
                self.queue.retain(|queued| queued.number > last.number);
            }
            error = failure.map_or(error, |failure| failure.message);
        }
        error
    }

    /// The numbers of the summaries or causes in the accepted messages that have the word `to`.
    fn got(&self, to: &str, part: &str) -> Vec<u64> {
        let accepted = self.mock.lock().unwrap().accepted.clone();
        let numbers = |text: String| (1..=4).filter(move |number| text.contains(&format!("{part}-{number}")));
        accepted.into_iter().filter(|text| text.contains(to)).flat_map(numbers).collect()
    }
}

#[tokio::test]
async fn a_refused_mailbox_stops_no_other() {
    let mut channel = Channel::refusing(MAIL, "bob@", 550);
    assert!(channel.deliver(1).await.starts_with("sent to all but recipient 2 of 3: permanent error (550)"));
    assert!(channel.queue.is_empty());
    assert_eq!(["ada@", "eve@"].map(|to| channel.got(to, "cause")), [[1, 2, 3]; 2]);
}

#[tokio::test]
async fn a_deferred_mailbox_catches_up_or_is_given_up_and_nobody_gets_a_message_twice() {
    let mut channel = Channel::refusing(MAIL, "bob@", 450);
    channel.deliver(5).await;
    channel.push(4);
    channel.deliver(1).await;
    assert_eq!(channel.got("eve@", "cause"), [1, 2, 3, 4]);
    channel.mock.lock().unwrap().refuses = None;
    channel.deliver(1).await;
    assert_eq!(["ada@", "bob@", "eve@"].map(|to| channel.got(to, "cause")), [[1, 2, 3, 4]; 3]);

    let mut channel = Channel::refusing(MAIL, "bob@", 452);
    channel.deliver(DEFERRALS_MAX + 1).await;
    assert!(channel.queue.is_empty());
}

#[tokio::test]
async fn a_refused_message_blocks_no_other() {
    for (url, status) in [(MAIL, 554), ("http://HOST/", 400), ("http://HOST/", 413), ("http://HOST/", 500)] {
        let to = if url == MAIL { "ada@" } else { "" };
        for (word, summaries) in [("cause-2", &[1, 2, 3][..]), ("summary-2", &[1, 3])] {
            let mut channel = Channel::refusing(url, word, status);
            channel.deliver(10).await;
            assert_eq!(
                (&channel.got(to, "summary")[..], channel.got(to, "cause")),
                (summaries, vec![1, 3]),
                "{status}"
            );
        }
    }
}

#[tokio::test]
async fn a_receiver_that_refuses_everything_loses_nothing() {
    for (url, status, to) in [(MAIL, 550, "ada@"), ("http://HOST/", 400, ""), ("http://HOST/", 500, "")] {
        let mut channel = Channel::refusing(url, "", status);
        channel.deliver(10).await;
        channel.mock.lock().unwrap().refuses = None;
        channel.deliver(3).await;
        assert_eq!(channel.got(to, "cause"), [1, 2, 3], "{status}");
    }
}
