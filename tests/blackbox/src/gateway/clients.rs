//! Clients that keep their connections, check certificates, and never repeat a request: each failure is counted.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// The gateway passes bytes on after the handshake, whatever they are.
pub fn websocket(mut stream: TcpStream, host: &str) -> TcpStream {
    stream.set_read_timeout(Some(crate::docker::PATIENCE)).expect("a socket");
    write!(stream, "GET /socket HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        .expect("open");
    let head = read_head(&mut BufReader::new(&stream)).expect("an answer");
    assert!(head.starts_with("HTTP/1.1 101") && head.contains("Upgrade: websocket"), "{head}");
    stream
}

fn read_head(stream: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    while stream.read_line(&mut head)? > 2 {}
    Ok(head)
}

#[derive(Debug, Default)]
pub struct Tally {
    pub answered: AtomicU64,
    pub failures: Mutex<Vec<String>>,
    pub releases: Mutex<BTreeSet<String>>,
    pub certificates: Mutex<BTreeSet<Vec<u8>>>,
    pub rest_ms: AtomicU64,
    pub only_repeatable: AtomicBool,
    stop: AtomicBool,
}

/// Asks for `https://shop.test/` until it is dropped.
#[derive(Debug)]
pub struct Clients(pub Arc<Tally>, Vec<JoinHandle<()>>);

impl Clients {
    pub fn start(nodes: &[Ipv4Addr], root: &str) -> Clients {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(root.as_bytes()).expect("PEM")).expect("a root");
        let builder =
            ClientConfig::builder_with_provider(proto::peer::crypto_provider()).with_safe_default_protocol_versions();
        let mut config = builder.expect("ring has them").with_root_certificates(roots).with_no_client_auth();
        config.resumption = rustls::client::Resumption::disabled();
        let (config, tally) = (Arc::new(config), Arc::new(Tally { rest_ms: 20.into(), ..Tally::default() }));
        let threads = nodes.iter().map(|&node| {
            let (config, tally) = (Arc::clone(&config), Arc::clone(&tally));
            std::thread::spawn(move || {
                while !tally.stop.load(Relaxed) {
                    if let Err(error) = one_connection(node, &config, &tally) {
                        tally.failures.lock().expect("no panic").push(format!("{node}: {error}"));
                        std::thread::sleep(Duration::from_millis(100));
                    }
                }
            })
        });
        Clients(Arc::clone(&tally), threads.collect())
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.0.stop.store(true, Relaxed);
        self.1.drain(..).for_each(|thread| _ = thread.join());
    }
}

fn one_connection(node: Ipv4Addr, config: &Arc<ClientConfig>, tally: &Tally) -> anyhow::Result<()> {
    let socket = TcpStream::connect((node, 443))?;
    socket.set_read_timeout(Some(Duration::from_secs(90))).and(socket.set_nodelay(true))?;
    let mut stream =
        BufReader::new(StreamOwned::new(ClientConnection::new(Arc::clone(config), "shop.test".try_into()?)?, socket));
    for number in (0..100).take_while(|_| !tally.stop.load(Relaxed)) {
        // The gateway cannot repeat a request with a body, so no retry hides a loss.
        let end =
            if number % 2 == 0 && !tally.only_repeatable.load(Relaxed) { "Content-Length: 1\r\n\r\nx" } else { "\r\n" };
        stream.get_mut().write_all(format!("GET / HTTP/1.1\r\nHost: shop.test\r\n{end}").as_bytes())?;
        let head = read_head(&mut stream)?;
        let mut body =
            vec![0; head.lines().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap_or("0").parse()?];
        stream.read_exact(&mut body)?;
        let body = String::from_utf8(body)?;
        anyhow::ensure!(head.starts_with("HTTP/1.1 200"), "{end:?}: {head}{body}");
        tally.answered.fetch_add(1, Relaxed);
        tally.releases.lock().expect("no panic").extend(body.split(',').next().map(str::to_owned));
        let chain = stream.get_ref().conn.peer_certificates().filter(|_| number == 0);
        tally.certificates.lock().expect("no panic").extend(chain.map(|chain| chain[0].to_vec()));
        if head.contains("Connection: close") {
            break;
        }
        std::thread::sleep(Duration::from_millis(tally.rest_ms.load(Relaxed)));
    }
    Ok(())
}
