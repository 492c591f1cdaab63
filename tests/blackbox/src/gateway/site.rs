//! The proxy on ports 80 and 443 of a namespace, with the routes of a manifest and tasks at 127.0.0.2 and .3, port 9000.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::docker::netns::Netns;
use compose::{Disk, Input, LoadOptions, Loaded, Problem};
use gateway::{CertificatePem, Endpoints, Entrypoint, Gateway, GatewayConfig, Listening, RouteConfig};
use proto::route::Route;

use crate::gateway::backend::{self, Seen};

#[derive(Debug)]
pub struct Site {
    pub net: Netns,
    pub dir: tempfile::TempDir,
    pub gateway: Gateway,
    pub config: GatewayConfig,
    seen: Seen,
    _listeners: [Listening; 2],
}

pub fn load(manifest: &str) -> Result<Loaded, Vec<Problem>> {
    let inputs = vec![Input::Text { name: "-".to_owned(), bytes: manifest.into() }];
    let (profiles, env) = Default::default();
    compose::load(
        &LoadOptions { inputs, profiles, project_name: Some("p".into()), env, working_dir: "/nonexistent".into() },
        &Disk,
    )
}

pub fn routes(project: &str, keys: &str) -> Vec<RouteConfig> {
    let mut spec = load(&format!("services: {{web: {{image: a, expose: [9000], {keys}}}}}")).expect("valid").spec;
    let config = |route: Route| RouteConfig {
        project: project.to_owned(),
        service: format!("{project}/web"),
        // As in a cluster without named middlewares.
        route: route.resolved(|_| None).into_owned(),
        auth_services: ["/verify", "?rd=x"].map(|end| (format!("http://login:9000{end}"), "p/login".to_owned())).into(),
    };
    spec.services.pop_first().expect("web").1.routes.into_iter().map(config).collect()
}

/// Each of `parts` is in `text`, or is not if it begins with `!`.
#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert_eq!(text.contains(part.trim_start_matches('!')), !part.starts_with('!'), "{part:?} in\n{text}");
    }
}

impl Site {
    /// `list` is that of `x-wherry.http`.
    pub fn new(list: &[&str]) -> Site {
        Site::of(routes("p", &format!("x-wherry: {{http: [{{{}}}]}}", list.join("}, {"))))
    }

    pub fn of(routes: Vec<RouteConfig>) -> Site {
        let (net, dir) = (Netns::empty(), tempfile::tempdir().expect("a directory"));
        let gateway = net.enter(|| Gateway::start(dir.path().join("access.log"))).expect("it starts");
        let _listeners = [(Entrypoint::Http, 80), (Entrypoint::Https, 443)].map(|(entrypoint, port)| {
            net.enter(|| gateway.listen(entrypoint, TcpListener::bind(("127.0.0.1", port))?)).expect("free")
        });
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let certificates =
            [("localhost".to_owned(), CertificatePem((made.cert.pem() + &made.signing_key.serialize_pem()).into()))]
                .into();
        let (seen, config) =
            (backend::start(&net, "0.0.0.0:9000"), GatewayConfig { routes, certificates, ..Default::default() });
        let site = Site { net, dir, gateway, config, seen, _listeners };
        site.tasks(&[2, 3], &[]);
        site
    }

    /// Applies `config`, with tasks by the last number of their addresses.
    pub fn tasks(&self, ready: &[u8], lost: &[u8]) {
        let [ready, lost] = [ready, lost].map(|all| all.iter().map(|last| [127, 0, 0, *last].into()).collect());
        let endpoints = Endpoints { ready, lost, ..Endpoints::default() };
        assert_eq!(self.gateway.update(&self.config, |_| endpoints.clone()), [""; 0]);
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.config.settings = self.config.settings.clone().with(&[(name.into(), value.into())].into()).expect("valid");
        self.tasks(&[2, 3], &[]);
    }

    /// The request lines that tasks got since the last call.
    pub fn seen(&self) -> Vec<String> {
        std::mem::take(&mut self.seen.lock().expect("no panic"))
    }

    /// Headers and body, or curl's error.
    pub fn curl(&self, words: &str) -> String {
        let options = "-sSik -m 40 --noproxy '*' --path-as-is --connect-to ::127.0.0.1:";
        self.net.sh(&format!("cd {}; curl {options} {words} 2>&1 || true", self.dir.path().display()))
    }

    #[track_caller]
    pub fn check(&self, words: &str, parts: &[&str]) {
        assert_has(&self.curl(words), parts);
    }

    pub fn send(&self, bytes: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = self.net.enter(|| TcpStream::connect("127.0.0.1:80")).expect("it listens");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
        stream.write_all(bytes.as_ref()).expect("it reads");
        stream
    }
}

/// All that comes until the gateway closes the connection.
#[track_caller]
pub fn until_closed(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    let (ended, text) = (stream.read_to_end(&mut bytes), String::from_utf8_lossy(&bytes).into_owned());
    assert!(!ended.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock), "still open after\n{text}");
    text
}
