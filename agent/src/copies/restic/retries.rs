//! Recognises a storage that is down by restic's complaints. restic itself would keep trying for many minutes, and it
//! reads its data again each time, so it does not look stalled.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// One request must fail for this long, and this often. A restart of the storage or a flaky link stays below that.
const DOWN_AFTER: Duration = Duration::from_secs(45);
const DOWN_AFTER_FAILURES: u32 = 4;
/// A request that has not failed again for so long has succeeded.
const FORGET_AFTER: Duration = Duration::from_secs(180);
/// What a directory, SFTP, a REST server, S3, Google's storage and Azure say about a missing file.
const MISSING: [&str; 5] = ["no such file", "does not exist", "doesn't exist", "(404)", "NotFound"];

#[derive(Debug, Default)]
pub struct Retries(BTreeMap<String, Failures>);

#[derive(Debug)]
struct Failures {
    first: Instant,
    last: Instant,
    count: u32,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Outage<'a> {
    /// With the cause.
    Begins(&'a str),
    Lasts,
}

impl Retries {
    /// Takes a line of restic's error output.
    pub fn note<'a>(&mut self, line: &'a str, now: Instant) -> Option<Outage<'a>> {
        let (request, rest) = retried(line)?;
        self.0.retain(|_, failures| now - failures.last < FORGET_AFTER);
        let is_first = self.0.is_empty();
        let failures = self.0.entry(request.to_owned()).or_insert(Failures { first: now, last: now, count: 0 });
        (failures.last, failures.count) = (now, failures.count + 1);
        if is_first {
            return rest.trim().rsplit(": ").next().map(Outage::Begins);
        }
        (failures.count >= DOWN_AFTER_FAILURES && now - failures.first >= DOWN_AFTER).then_some(Outage::Lasts)
    }
}

/// The request that restic will repeat, and the delay with the error.
fn retried(line: &str) -> Option<(&str, &str)> {
    line.split_once(" returned error, retrying after ")
}

/// Whether restic has listed a snapshot that was removed before it could read it. Version 0.14 tries for 90 s.
pub fn awaits_removed_snapshot(line: &str) -> bool {
    retried(line).is_some_and(|(request, rest)| {
        let has = |phrase: &&str| rest.split_once(": ").is_some_and(|(_, cause)| cause.contains(phrase));
        request.starts_with("Load(<snapshot/") && MISSING.iter().any(has)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_keeps_failing_ends_the_command() {
        let (mut retries, start) = (Retries::default(), Instant::now());
        let mut expect = |pack: u64, second: u64, outage: Option<Outage<'_>>| {
            let line = format!("Save(<data/{pack}>) returned error, retrying after 1.1s: Put: connection refused\n");
            assert_eq!(retries.note(&line, start + Duration::from_secs(second)), outage, "at {second} s");
        };
        expect(0, 0, Some(Outage::Begins("connection refused")));
        (1..100).for_each(|pack| expect(pack, pack * 10, None));
        (100..105).for_each(|tens| expect(0, tens * 10, None));
        expect(0, 1_050, Some(Outage::Lasts));
    }
}
