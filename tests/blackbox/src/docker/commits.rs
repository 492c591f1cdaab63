//! Clients that insert numbered rows into PostgreSQL, and their record of what was sent and acknowledged, and when.

use std::collections::BTreeSet;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use super::netns::Netns;
use super::postgres::{Session, query};
use super::quorum::eventually;

/// Lists the rows that a database holds, one number on each line.
pub const READ_ALL: &str = "select id from commits";
const REST: Duration = Duration::from_millis(25);

#[derive(Debug, Clone, Copy)]
pub struct Commit {
    pub id: usize,
    pub sent: SystemTime,
    /// Without one, the database may or may not have the row.
    pub acknowledgement: Option<Acknowledgement>,
}

#[derive(Debug, Clone, Copy)]
pub struct Acknowledgement {
    pub at: SystemTime,
    /// That of the server which has answered. Each promotion begins a higher one.
    pub timeline: u32,
}

/// The record that all writers to one database share.
#[derive(Debug, Clone, Default)]
pub struct Commits(Arc<Mutex<Vec<Commit>>>);

/// Writes until it is dropped.
#[derive(Debug)]
pub struct Writer {
    stop: Arc<Stop>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Stop {
    is_asked: AtomicBool,
    connection: Mutex<Option<TcpStream>>,
}

impl Commits {
    /// Waits for the database, and creates the table.
    #[track_caller]
    pub fn create(net: &Netns, to: SocketAddr) -> Commits {
        let create = "create table if not exists commits (id bigint primary key)";
        eventually("the table is created", || query(net, to, create).is_ok());
        Commits::default()
    }

    /// Starts a client, which connects again after an error, and when an answer takes longer than `patience`.
    pub fn writer(&self, net: &Netns, to: SocketAddr, patience: Duration) -> Writer {
        let (commits, stop) = (self.clone(), Arc::<Stop>::default());
        let shared = stop.clone();
        let write = move || {
            let goes_on = || {
                std::thread::sleep(REST);
                !shared.is_asked.load(Ordering::SeqCst)
            };
            while goes_on() {
                let Ok(mut session) = Session::open(to, patience) else { continue };
                *shared.connection.lock().expect("no panic") = session.stream().try_clone().ok();
                while goes_on() && commits.insert(&mut session) {}
                shared.connection.lock().expect("no panic").take();
            }
        };
        Writer { stop, thread: Some(net.enter(|| std::thread::spawn(write))) }
    }

    fn insert(&self, session: &mut Session) -> bool {
        let id = {
            let mut all = self.lock();
            let id = all.len();
            all.push(Commit { id, sent: SystemTime::now(), acknowledgement: None });
            id
        };
        let sql = format!("insert into commits values ({id}) returning pg_walfile_name(pg_current_wal_insert_lsn())");
        let Ok(rows) = session.query(&sql) else { return false };
        let timeline = u32::from_str_radix(&rows[0][..8], 16).expect("a segment's name");
        let at = SystemTime::now();
        self.lock()[id].acknowledgement = Some(Acknowledgement { at, timeline });
        true
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Commit>> {
        self.0.lock().expect("no panic")
    }

    /// Each acknowledged commit, in the order in which they were sent.
    pub fn acknowledged(&self) -> Vec<(Commit, Acknowledgement)> {
        self.lock().iter().filter_map(|commit| Some((*commit, commit.acknowledgement?))).collect()
    }

    /// The first acknowledgement of a commit that was sent after `moment`.
    pub fn first_after(&self, moment: SystemTime) -> Option<Acknowledgement> {
        let all = self.lock();
        let later = all.iter().rev().take_while(|commit| commit.sent > moment);
        later.filter_map(|commit| commit.acknowledgement).min_by_key(|acknowledgement| acknowledgement.at)
    }

    /// Waits until a commit that is sent from now on is acknowledged.
    #[track_caller]
    pub fn until_next(&self) -> Acknowledgement {
        let now = SystemTime::now();
        eventually("a commit is acknowledged", || self.first_after(now).is_some());
        self.first_after(now).expect("there is one")
    }

    /// The longest time without an acknowledgement between `moment` and the last one.
    pub fn longest_gap_since(&self, moment: SystemTime) -> Duration {
        let later = self.acknowledged().into_iter().map(|(_, answer)| answer.at).filter(|at| *at > moment);
        let times = Vec::from_iter(BTreeSet::from_iter(later.chain([moment])));
        times.windows(2).filter_map(|pair| pair[1].duration_since(pair[0]).ok()).max().unwrap_or_default()
    }

    /// Asserts that the database has every row that was acknowledged, and returns their number. Writers may go on.
    #[track_caller]
    pub fn assert_kept(&self, net: &Netns, to: SocketAddr) -> usize {
        let (acknowledged, mut rows) = (self.acknowledged(), None);
        eventually("the rows are read", || {
            rows = query(net, to, READ_ALL).ok();
            rows.is_some()
        });
        let held = numbers(&rows.unwrap_or_default().join("\n"));
        let lost = Vec::from_iter(acknowledged.iter().filter(|(commit, _)| !held.contains(&commit.id)));
        assert!(lost.is_empty(), "{} acknowledged rows are lost, from {:?} to {:?}", lost.len(), lost[0], lost.last());
        assert!(!acknowledged.is_empty(), "nothing was acknowledged");
        acknowledged.len()
    }

    /// Asserts that an answer to `READ_ALL` has each row that was acknowledged before `moment`, and none that was sent
    /// after it.
    #[track_caller]
    pub fn assert_as_of(&self, moment: SystemTime, answer: &str) {
        let (held, all) = (numbers(answer), self.lock().clone());
        for commit in all {
            let is_due = commit.acknowledgement.is_some_and(|answer| answer.at < moment);
            assert!(!is_due || held.contains(&commit.id), "as of {moment:?}, this is missing: {commit:?}");
            assert!(commit.sent <= moment || !held.contains(&commit.id), "this is later than {moment:?}: {commit:?}");
        }
    }

    /// Asserts that no server has acknowledged a commit which was sent after its successor had acknowledged one.
    #[track_caller]
    pub fn assert_one_primary(&self) {
        let all = self.acknowledged();
        for timeline in BTreeSet::from_iter(all.iter().map(|(_, answer)| answer.timeline)) {
            let since = all.iter().filter(|(_, answer)| answer.timeline == timeline).map(|(_, answer)| answer.at).min();
            let stale = all.iter().find(|(commit, answer)| answer.timeline < timeline && Some(commit.sent) > since);
            assert!(stale.is_none(), "timeline {timeline} has acknowledged since {since:?}, and so has {stale:?}");
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.is_asked.store(true, Ordering::SeqCst);
        if let Some(connection) = self.stop.connection.lock().expect("no panic").take() {
            let _ = connection.shutdown(Shutdown::Both);
        }
        let has_failed = self.thread.take().is_some_and(|thread| thread.join().is_err());
        assert!(!has_failed || std::thread::panicking(), "the writer has failed");
    }
}

#[track_caller]
fn numbers(answer: &str) -> BTreeSet<usize> {
    answer.lines().map(|line| line.trim().parse().unwrap_or_else(|_| panic!("`{line}` is no row"))).collect()
}
