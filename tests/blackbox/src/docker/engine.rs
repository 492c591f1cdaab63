//! Docker as anybody else sees it: through its own client, its events and its API; never through Wherry.
//!
//! Fails a test at once when the engine does not answer. Called by the tests and by `dev`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{IMAGE, PATIENCE};

/// The engine's socket, as `DOCKER_HOST` or the default has it.
fn socket() -> String {
    let host = std::env::var("DOCKER_HOST").unwrap_or_default();
    host.strip_prefix("unix://").unwrap_or("/var/run/docker.sock").to_owned()
}

/// What `docker ARGUMENTS` prints, trimmed.
///
/// # Panics
/// When it fails.
#[track_caller]
pub fn docker(arguments: &[&str]) -> String {
    match attempt(arguments) {
        Ok(said) => said,
        Err(why) => panic!("docker {} failed: {why}", arguments.join(" ")),
    }
}

/// As [`docker`], for what may fail: its error output then.
///
/// # Errors
/// What the client wrote to its error output.
pub fn attempt(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new("docker").args(arguments).stdin(Stdio::null()).output();
    let output =
        output.map_err(|e| format!("{e}; the tests need the docker client and an engine: tests/scripts/test"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
    }
}

/// What the tests need of the machine: an engine, and the image of the examples.
///
/// # Panics
/// When one is absent: the tests are never skipped.
pub fn require() {
    let socket = PathBuf::from(socket());
    assert!(
        answers_at(&socket),
        "no Docker Engine answers, and these tests need one: start it, or run tests/scripts/test"
    );
    let image = try_request(&socket, "GET", &format!("/images/{IMAGE}/json"), "");
    assert!(image.is_ok(), "there is no image {IMAGE}: run examples/build-images");
}

/// Whether an engine answers at that socket.
pub fn answers_at(socket: &Path) -> bool {
    try_request(socket, "GET", "/version", "").is_ok()
}

/// An image of the machine's engine as `docker save` writes it. It is saved once, for all engines of all tests.
///
/// # Panics
/// When there is no such image.
pub fn archive(image: &str) -> PathBuf {
    let id = get_at(socket().as_ref(), &format!("/images/{image}/json"))["Id"].to_string();
    let dir = super::cache().join("wherry-images").join(image.replace(['/', ':'], "-"));
    std::fs::create_dir_all(&dir).expect("a writable cache");
    let lock = File::open(&dir).expect("a directory");
    lock.lock().expect("a directory can be locked");
    let (archive, saved_id) = (dir.join("image.tar"), dir.join("id"));
    if std::fs::read_to_string(&saved_id).ok().as_ref() != Some(&id) {
        // The client writes another file and renames it.
        docker(&["save", "--output", &archive.display().to_string(), image]);
        std::fs::write(saved_id, id).expect("a writable cache");
    }
    archive
}

/// A container at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    pub id: String,
    /// When its process began, in the engine's words.
    pub started_at: String,
    /// How often the engine itself has started it again.
    pub restarts: String,
}

/// The containers with that `wherry.cluster` and, unless empty, that `wherry.project`, by their names.
#[track_caller]
pub fn containers(cluster: &str, project: &str) -> BTreeMap<String, Container> {
    containers_at(None, cluster, project)
}

/// The same of another engine than the machine's.
#[track_caller]
pub fn containers_at(host: Option<&str>, cluster: &str, project: &str) -> BTreeMap<String, Container> {
    let socket = host.map_or_else(socket, |host| host.trim_start_matches("unix://").to_owned());
    let mut labels = vec![format!("wherry.cluster={cluster}")];
    labels.extend((!project.is_empty()).then(|| format!("wherry.project={project}")));
    let filters: String = json!({"label": labels}).to_string().bytes().map(|byte| format!("%{byte:02X}")).collect();
    let listed = get_at(socket.as_ref(), &format!("/containers/json?all=1&filters={filters}"));
    // One that goes between the list and the look is not there.
    listed.as_array().into_iter().flatten().filter_map(|one| look(socket.as_ref(), one["Id"].as_str()?)).collect()
}

fn look(socket: &Path, id: &str) -> Option<(String, Container)> {
    let said = try_request(socket, "GET", &format!("/containers/{id}/json"), "").ok()?;
    let said: Value = serde_json::from_str(&said).expect("the engine answers in JSON");
    let started_at = said["State"]["StartedAt"].as_str().expect("a time").to_owned();
    let container = Container { id: id.to_owned(), started_at, restarts: said["RestartCount"].to_string() };
    Some((said["Name"].as_str().expect("a name").trim_start_matches('/').to_owned(), container))
}

/// `docker inspect` of one container.
#[track_caller]
pub fn inspect(container: &str) -> Value {
    let text = docker(&["inspect", "--type", "container", container]);
    let list: Value = serde_json::from_str(&text).expect("docker inspect prints JSON");
    list[0].clone()
}

/// One event of a container, in nanoseconds of the engine's clock, which is this machine's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// `die`, `start`, ...
    pub action: String,
    /// The container's id.
    pub id: String,
    /// When, in nanoseconds since 1970.
    pub at_ns: u128,
}

/// The engine's events of one cluster's containers since it was made.
#[derive(Debug)]
pub struct Events {
    child: Child,
    lines: mpsc::Receiver<Event>,
    seen: Vec<Event>,
}

// === impl Events ===

impl Events {
    /// Listens from now on.
    #[track_caller]
    pub fn of(cluster: &str) -> Events {
        let label = format!("label=wherry.cluster={cluster}");
        let since = format!("{}", wall_ns() / 1_000_000_000);
        let mut command = Command::new("docker");
        command.args(["events", "--since", &since, "--format", "{{json .}}", "--filter", &label]);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the docker client can be started");
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for event in output.lines().map_while(Result::ok).filter_map(|line| event(&line)) {
                if sender.send(event).is_err() {
                    return;
                }
            }
        });
        Events { child, lines, seen: Vec::new() }
    }

    /// The first event of that kind about that container after `after_ns`.
    ///
    /// # Panics
    /// When there is none in time.
    #[track_caller]
    pub fn until(&mut self, action: &str, id: &str, after_ns: u128) -> Event {
        let end = Instant::now() + PATIENCE;
        let wanted = |e: &Event| e.action == action && e.id == id && e.at_ns > after_ns;
        loop {
            if let Some(found) = self.seen.iter().find(|e| wanted(e)) {
                return found.clone();
            }
            match self.lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(event) => self.seen.push(event),
                Err(e) => panic!("no `{action}` of {id} ({e}); seen: {:?}", self.seen),
            }
        }
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn event(line: &str) -> Option<Event> {
    let event: Value = serde_json::from_str(line).ok()?;
    Some(Event {
        action: event["Action"].as_str()?.to_owned(),
        id: event["Actor"]["ID"].as_str()?.to_owned(),
        at_ns: u128::from(event["timeNano"].as_u64()?),
    })
}

/// Nanoseconds since 1970.
pub fn wall_ns() -> u128 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.expect("the clock is past 1970").as_nanos()
}

/// The engine's own time for creating and starting a container of the tests' image: what nobody can beat. It is on a network
/// of its own, as Compose and Wherry make one: there the engine also sets up its resolver in each container.
#[derive(Debug)]
pub struct Limit {
    name: String,
}

impl Limit {
    /// Makes the network.
    ///
    /// # Panics
    /// When the engine refuses.
    pub fn new(name: String) -> Limit {
        docker(&["network", "create", &name]);
        Limit { name }
    }

    /// Makes, starts and removes one container.
    ///
    /// # Panics
    /// When the engine refuses.
    pub fn create_and_start(&self) -> Duration {
        let body = json!({
            "Image": IMAGE, "Entrypoint": ["/bin/sleep"], "Cmd": ["1000"], "HostConfig": { "NetworkMode": self.name },
        });
        let begun = Instant::now();
        let made = post(&format!("/containers/create?name={}", self.name), &body.to_string());
        let made: Value = serde_json::from_str(&made).expect("the engine answers in JSON");
        let id = made["Id"].as_str().unwrap_or_else(|| panic!("{made}")).to_owned();
        post(&format!("/containers/{id}/start"), "");
        let took = begun.elapsed();
        docker(&["rm", "--force", &id]);
        took
    }
}

impl Drop for Limit {
    fn drop(&mut self) {
        // Whatever is left of it when a test failed.
        let _ = attempt(&["rm", "--force", &self.name]);
        let _ = attempt(&["network", "rm", &self.name]);
    }
}

/// Kills a container's process, without the time that a client needs to start.
///
/// # Panics
/// When the engine refuses.
pub fn kill(container: &str) {
    post(&format!("/containers/{container}/kill"), "");
}

/// The body of the engine's answer to a POST.
///
/// # Panics
/// When it refuses.
pub fn post(path: &str, body: &str) -> String {
    post_at(socket().as_ref(), path, body)
}

/// The same of another engine than the machine's.
pub fn post_at(socket: &Path, path: &str, body: &str) -> String {
    request(socket, "POST", path, body)
}

/// Cheap enough to poll with, unlike the `docker` program.
pub fn get_at(socket: &Path, path: &str) -> Value {
    serde_json::from_str(&request(socket, "GET", path, "")).expect("JSON")
}

fn request(socket: &Path, method: &str, path: &str, body: &str) -> String {
    try_request(socket, method, path, body).unwrap_or_else(|why| panic!("{method} {path}: {why}"))
}

fn try_request(socket: &Path, method: &str, path: &str, body: &str) -> std::io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    let head =
        format!("{method} {path} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(format!("{head}{body}").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((answer.as_str(), ""));
    match head.split(' ').nth(1).is_some_and(|code| code.starts_with('2')) {
        true => Ok(body.to_owned()),
        false => Err(std::io::Error::other(answer)),
    }
}
