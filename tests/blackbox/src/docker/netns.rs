//! Clients and servers inside a network namespace: a container's, a test host's, or an empty one.
//!
//! They run as threads of the test, so a container only has to exist.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::time::Duration;

/// Time for an answer that must come.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// Time after which a packet counts as dropped.
pub const SILENCE: Duration = Duration::from_millis(400);

#[derive(Debug)]
pub struct Netns(File);

/// What a server of `Netns::serve` says first: its name, and the client's address as it sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Greeting {
    pub server: String,
    pub client: IpAddr,
}

impl Netns {
    #[track_caller]
    pub fn named(name: &str) -> Netns {
        Netns(File::open(format!("/run/netns/{name}")).expect("the namespace exists"))
    }

    #[track_caller]
    pub fn of_process(pid: i64) -> Netns {
        Netns(agent_dataplane::network::namespace::of_process(pid).expect("the process runs"))
    }

    /// A new namespace that ends with the test's process.
    pub fn empty() -> Netns {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "ip link set lo up; echo; exec cat"]);
        let piped = std::process::Stdio::piped;
        let mut holder = unshare.stdin(piped()).stdout(piped()).spawn().expect("unshare is installed");
        holder.stdout.take().expect("piped").read_exact(&mut [0]).expect("root may make a namespace");
        let namespace = Netns::of_process(holder.id().into());
        holder.wait().expect("it ends with its input");
        namespace
    }

    pub fn try_clone(&self) -> Netns {
        Netns(self.0.try_clone().expect("a file descriptor is free"))
    }

    /// As `ip link set ... netns` takes it.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Sockets, threads and processes that `act` makes stay in the namespace.
    pub fn enter<T: Send>(&self, act: impl FnOnce() -> T + Send) -> T {
        agent_dataplane::network::namespace::within(&self.0, || Ok(act())).expect("root may enter a namespace")
    }

    /// Standard output of a shell script that must succeed.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let output = self.enter(|| Command::new("sh").args(["-ec", script]).output()).expect("sh can be started");
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Serves TCP and UDP at `address` until the test ends: a line of `Greeting`, then an echo.
    pub fn serve(&self, name: &str, address: impl Into<SocketAddr>) {
        let (name, address) = (name.to_owned(), address.into());
        let (tcp, udp) =
            self.enter(|| (TcpListener::bind(address).expect("free"), UdpSocket::bind(address).expect("free")));
        let greeting = move |client: SocketAddr| format!("{name} {}\n", client.ip().to_canonical()).into_bytes();
        let greeting_too = greeting.clone();
        std::thread::spawn(move || {
            while let Ok((stream, client)) = tcp.accept() {
                let line = greeting(client);
                std::thread::spawn(move || io::copy(&mut line.chain(&stream), &mut &stream));
            }
        });
        std::thread::spawn(move || {
            let mut packet = vec![0; 1 << 16];
            while let Ok((length, client)) = udp.recv_from(&mut packet) {
                let _ = udp.send_to(&[&greeting_too(client), &packet[..length]].concat(), client);
            }
        });
    }

    /// Connects to a server of `serve`.
    pub fn connect(&self, to: impl Into<SocketAddr>) -> io::Result<(TcpStream, Greeting)> {
        let to = to.into();
        let stream = self.enter(|| TcpStream::connect_timeout(&to, ANSWER_WITHIN))?;
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        let greeting = Greeting::read(&mut BufReader::new(&stream))?;
        Ok((stream, greeting))
    }

    #[track_caller]
    pub fn tcp(&self, to: impl Into<SocketAddr>) -> Greeting {
        let to = to.into();
        match self.connect(to) {
            Ok((_, greeting)) => greeting,
            Err(error) => panic!("TCP to {to}: {error}"),
        }
    }

    #[track_caller]
    pub fn udp(&self, to: impl Into<SocketAddr>) -> Greeting {
        let to = to.into();
        match exchange(&self.udp_socket(to, ANSWER_WITHIN), 1) {
            Ok(greeting) => greeting,
            Err(error) => panic!("UDP to {to}: {error}"),
        }
    }

    pub fn udp_socket(&self, to: SocketAddr, patience: Duration) -> UdpSocket {
        let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = self.enter(|| UdpSocket::bind((any, 0))).expect("a socket");
        socket.connect(to).and_then(|()| socket.set_read_timeout(Some(patience))).expect("there is a route");
        socket
    }

    /// Whether neither TCP nor UDP gets through.
    pub fn is_cut_from(&self, to: impl Into<SocketAddr>) -> bool {
        let to = to.into();
        self.enter(|| TcpStream::connect_timeout(&to, SILENCE)).is_err()
            && exchange(&self.udp_socket(to, SILENCE), 1).is_err()
    }
}

impl Greeting {
    fn read(from: &mut impl BufRead) -> io::Result<Greeting> {
        let mut line = String::new();
        from.read_line(&mut line)?;
        let (server, client) = line.trim().split_once(' ').ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(Greeting { server: server.to_owned(), client: client.parse().map_err(io::Error::other)? })
    }
}

/// Sends a datagram of so many bytes to a server of `serve`, and checks the echo.
pub fn exchange(socket: &UdpSocket, bytes: usize) -> io::Result<Greeting> {
    let (sent, mut packet) = (pattern(bytes), vec![0; 1 << 16]);
    socket.send(&sent)?;
    let length = socket.recv(&mut packet)?;
    let mut rest = &packet[..length];
    let greeting = Greeting::read(&mut rest)?;
    assert!(rest == sent, "the echo differs");
    Ok(greeting)
}

/// The same over a connection.
pub fn echo(mut stream: &TcpStream, bytes: usize) -> io::Result<()> {
    let (sent, mut received) = (pattern(bytes), vec![0; bytes]);
    stream.write_all(&sent)?;
    stream.read_exact(&mut received)?;
    assert!(received == sent, "the echo differs");
    Ok(())
}

fn pattern(bytes: usize) -> Vec<u8> {
    (0..=250).cycle().take(bytes).collect()
}
