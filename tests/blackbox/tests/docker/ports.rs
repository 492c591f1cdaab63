//! Promises about published ports: hundreds of clients that stay disturb nobody, and a port that is wanted and taken costs the
//! one that is there nothing.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::wire::{free_port, get_local};
use tests_blackbox::docker::{IMAGE, until_true};

/// Clients at a time: the forwarder has two descriptors for each, more than the usual soft limit allows.
const CLIENTS: usize = 600;
/// The usual soft limit of a shell.
const SOFT: u64 = 1_024;

fn manifest(project: &str, port: u16) -> String {
    format!(
        "name: {project}
services:
  web:
    image: {IMAGE}
    command: [\"hello\"]
    ports: [\"{port}:8080\"]
"
    )
}

/// Says something over a connection that stays, and hears it again.
fn ask(client: &mut TcpStream) -> std::io::Result<()> {
    client.write_all(b"hello")?;
    client.read_exact(&mut [0; 5])
}

fn connect(port: u16) -> std::io::Result<TcpStream> {
    let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    client.set_read_timeout(Some(Duration::from_secs(10)))?;
    ask(&mut client)?;
    Ok(client)
}

#[test]
fn hundreds_of_clients_that_stay_disturb_nothing() {
    // The limit that it lowers is the whole process's.
    tests_blackbox::own_process::run(&[], serve_hundreds_of_clients);
}

fn serve_hundreds_of_clients() {
    let hard = getrlimit(Resource::Nofile).maximum;
    assert!(hard.is_none_or(|hard| hard > 4 * SOFT), "this machine allows {hard:?} open files");
    // The cluster is started with the limit that most shells have.
    setrlimit(Resource::Nofile, Rlimit { current: Some(SOFT), maximum: hard }).expect("a soft limit may be lowered");
    let mut dev = Dev::start("clients");
    let port = free_port();
    let echo = service("echo", "exec nc -ll -p 8080 -e /bin/cat", &format!("    ports: [\"{port}:8080\"]\n"));
    dev.apply(&project("clients", &[echo])).expect(0);
    let connected = (0..CLIENTS).map(|n| connect(port).unwrap_or_else(|e| panic!("client {n}: {e}")));
    let mut clients: Vec<TcpStream> = connected.collect();
    dev.ctl(&["ps", "-p", "clients"]).expect(0);
    for (n, client) in clients.iter_mut().enumerate() {
        ask(client).unwrap_or_else(|e| panic!("client {n} again: {e}"));
    }
    drop(clients);
    dev.down();
}

#[test]
fn a_port_that_is_taken_is_no_success_and_the_old_one_answers_until_it_is_free() {
    let mut dev = Dev::start("taken");
    let old = free_port();
    dev.apply(&manifest("taken", old)).expect(0);
    let container = dev.container("taken/web.1");
    let other = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("there is a free port");
    let new = other.local_addr().expect("it is bound").port();
    let refused = dev.apply(&manifest("taken", new)).expect(1);
    assert!(refused.err.contains(&format!("port {new}/tcp is already in use")), "{}", refused.err);
    get_local(old, "/").unwrap_or_else(|e| panic!("the old port: {e}"));
    drop(other);
    until_true("the new port answers", || get_local(new, "/").is_ok());
    until_true("the old one is free", || TcpListener::bind((Ipv4Addr::UNSPECIFIED, old)).is_ok());
    assert_eq!(dev.container("taken/web.1"), container, "its container is the same");
    dev.apply(&manifest("taken", new)).expect(0);
    dev.down();
}
