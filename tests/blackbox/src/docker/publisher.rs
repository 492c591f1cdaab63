//! Somebody else's registry, whose images no test host has built: Debian's registry behind a proxy on each host.
//!
//! The proxy records the hosts' requests, can hold them back, and can answer with status 429 as Docker Hub does.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use serde_json::{Value, json};

use super::daemon::Daemon;
use super::host::Host;
use super::netns::Netns;
use super::registry::{PASSWORD, USERS};
use super::{IMAGE, engine, until_true};

/// The repository and tag of the one image name that it has.
const REPOSITORY: &str = "app";
const TAG: &str = "1";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LIMITED: &str = r#"{"errors":[{"code":"TOOMANYREQUESTS","message":"You have reached your pull rate limit."}]}"#;

#[derive(Debug)]
pub struct Publisher {
    /// The image name for a Compose file.
    pub image: String,
    traffic: Arc<Traffic>,
    /// The configuration and the layers of the tests' image, from which all others start.
    base: (Value, Vec<Value>),
    net: Netns,
    _registry: Daemon,
    dir: tempfile::TempDir,
}

/// An image or an index that the registry has, with or without the tag.
#[derive(Debug, Clone)]
pub struct Manifest {
    pub digest: String,
    descriptor: Value,
}

#[derive(Debug, Clone)]
pub struct Request {
    /// The method and the path.
    pub line: String,
    pub has_login: bool,
}

#[derive(Debug, Default)]
struct Traffic {
    state: Mutex<TrafficState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct TrafficState {
    requests: Vec<Request>,
    is_limited: bool,
    holds_downloads: bool,
}

impl Request {
    /// Docker begins each lookup of a tag with this request.
    pub fn is_lookup(&self) -> bool {
        self.line.starts_with("HEAD ") && self.line.ends_with(&format!("/manifests/{TAG}"))
    }

    /// Whether it asks for a layer, or for an image's configuration.
    pub fn is_download(&self) -> bool {
        self.line.contains("/blobs/")
    }
}

impl Publisher {
    pub fn public(hosts: &[Host]) -> Publisher {
        Publisher::start(hosts, 5000, "")
    }

    /// It needs the login of `registry::PASSWORD`.
    pub fn private(hosts: &[Host]) -> Publisher {
        Publisher::start(hosts, 5001, "auth: {htpasswd: {realm: tests, path: users}}")
    }

    fn start(hosts: &[Host], port: u16, auth: &str) -> Publisher {
        let (dir, net) = (tempfile::tempdir().expect("a directory"), Netns::empty());
        let settings = "version: 0.1\nstorage: {filesystem: {rootdirectory: storage}}\nhttp: {net: unix, addr: socket}";
        std::fs::write(dir.path().join("registry.yaml"), format!("{settings}\n{auth}\n")).expect("writable");
        std::fs::write(dir.path().join("users"), USERS).expect("writable");
        let _registry = Daemon::start(&net, dir.path(), "log", "docker-registry serve registry.yaml");
        let (socket, traffic) = (dir.path().join("socket"), Arc::new(Traffic::default()));
        until_true("the registry listens", || UnixStream::connect(&socket).is_ok());
        for host in hosts {
            // Engines accept plain HTTP only from the loopback address.
            let listener = host.net.enter(|| TcpListener::bind(("127.0.0.1", port))).expect("a free port");
            let (socket, traffic) = (socket.clone(), Arc::clone(&traffic));
            std::thread::spawn(move || {
                for client in listener.incoming().map_while(Result::ok) {
                    let (socket, traffic) = (socket.clone(), Arc::clone(&traffic));
                    std::thread::spawn(move || drop(traffic.serve(&client, &socket)));
                }
            });
        }
        let image = format!("127.0.0.1:{port}/{REPOSITORY}:{TAG}");
        let mut publisher = Publisher { image, traffic, base: Default::default(), net, _registry, dir };
        publisher.base = publisher.upload_base();
        publisher
    }

    /// Uploads an image and moves the tag to it. See `upload`.
    pub fn publish(&self, version: &str, script: &str) -> Manifest {
        let image = self.upload(version, script);
        self.move_tag(&image);
        image
    }

    /// Uploads an image without the tag. Its last layer has the script that it runs. Its configuration has the version,
    /// as the variable `GREETING` and the label `version`.
    pub fn upload(&self, version: &str, script: &str) -> Manifest {
        self.upload_for(&self.base.0["architecture"], version, script)
    }

    /// The same for an architecture that no test host has.
    pub fn upload_foreign(&self, version: &str, script: &str) -> Manifest {
        self.upload_for(&json!("s390x"), version, script)
    }

    /// Uploads an index of images for several platforms, and moves the tag to it.
    pub fn publish_index(&self, images: &[&Manifest]) -> Manifest {
        let manifests = Vec::from_iter(images.iter().map(|image| &image.descriptor));
        let index = self.upload_manifest(&json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}));
        self.move_tag(&index);
        index
    }

    pub fn move_tag(&self, to: &Manifest) {
        self.put_manifest(to, TAG);
    }

    /// The hosts' requests since the last call.
    pub fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.traffic.lock().requests)
    }

    /// From now on, or no longer, each request for a manifest gets status 429.
    pub fn limit(&self, on: bool) {
        self.traffic.lock().is_limited = on;
    }

    /// From now on, or no longer, downloads wait. They are recorded when they arrive.
    pub fn hold_downloads(&self, on: bool) {
        self.traffic.lock().holds_downloads = on;
        self.traffic.changed.notify_all();
    }

    fn upload_base(&self) -> (Value, Vec<Value>) {
        let read = |file: &str| -> Value { serde_json::from_str(&self.sh(&format!("cat base/{file}"))).expect("JSON") };
        self.sh(&format!("mkdir base; tar -xf {} -C base", engine::archive(IMAGE).display()));
        let saved = &read("manifest.json")[0];
        let layers = saved["Layers"].as_array().expect("a list").iter().map(|layer| {
            self.sh(&format!("gzip -dcf <base/{} >blob", layer.as_str().expect("a path")));
            self.upload_blob(LAYER)
        });
        (read(saved["Config"].as_str().expect("a path")), layers.collect())
    }

    fn upload_for(&self, architecture: &Value, version: &str, script: &str) -> Manifest {
        self.write("start", script);
        self.sh("tar -cf blob --mtime=@0 --mode=644 start");
        let layers = [self.base.1.clone(), vec![self.upload_blob(LAYER)]].concat();
        let config = json!({
            "architecture": architecture,
            "os": "linux",
            "created": self.base.0["created"],
            "config": {
                "Entrypoint": ["/bin/sh", "/start"],
                "Env": ["PATH=/bin", format!("GREETING={version}")],
                "Labels": {"version": version},
            },
            "rootfs": {"type": "layers", "diff_ids": Vec::from_iter(layers.iter().map(|layer| &layer["digest"]))},
        });
        self.write("blob", &config.to_string());
        let config = self.upload_blob(CONFIG);
        let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers});
        let mut image = self.upload_manifest(&manifest);
        image.descriptor["platform"] = json!({"architecture": architecture, "os": "linux"});
        image
    }

    /// Uploads the file `blob`, and returns its descriptor.
    fn upload_blob(&self, media_type: &str) -> Value {
        let (digest, descriptor) = self.describe_blob(media_type);
        let head = self.curl(&format!("-i -X POST http://registry/v2/{REPOSITORY}/blobs/uploads/"));
        let location = head.lines().find_map(|line| line.strip_prefix("Location: ")).expect("a place to upload to");
        self.curl(&format!("-T blob '{}&digest={digest}'", location.trim()));
        descriptor
    }

    fn upload_manifest(&self, manifest: &Value) -> Manifest {
        self.write("blob", &manifest.to_string());
        let (digest, descriptor) = self.describe_blob(manifest["mediaType"].as_str().expect("a type"));
        self.write(&digest, &manifest.to_string());
        let uploaded = Manifest { digest, descriptor };
        self.put_manifest(&uploaded, &uploaded.digest);
        uploaded
    }

    fn put_manifest(&self, manifest: &Manifest, reference: &str) {
        let (file, media_type) = (&manifest.digest, manifest.descriptor["mediaType"].as_str().expect("a type"));
        let url = format!("http://registry/v2/{REPOSITORY}/manifests/{reference}");
        self.curl(&format!("-T {file} -H 'Content-Type: {media_type}' {url}"));
    }

    fn describe_blob(&self, media_type: &str) -> (String, Value) {
        let digest = format!("sha256:{:.64}", self.sh("sha256sum blob"));
        let size = std::fs::metadata(self.dir.path().join("blob")).expect("it was written").len();
        (digest.clone(), json!({"mediaType": media_type, "digest": digest, "size": size}))
    }

    fn curl(&self, arguments: &str) -> String {
        self.sh(&format!("curl -fsS --noproxy '*' --unix-socket socket -u 'ci:{PASSWORD}' {arguments}"))
    }

    fn sh(&self, script: &str) -> String {
        self.net.sh(&format!("cd {}; {script}", self.dir.path().display()))
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.dir.path().join(file), text).expect("a writable directory");
    }
}

impl Traffic {
    fn lock(&self) -> MutexGuard<'_, TrafficState> {
        self.state.lock().expect("no panic")
    }

    /// Passes on one request, which has no body, and then closes the connection.
    fn serve(&self, mut client: &TcpStream, registry: &Path) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        // Engines try TLS first.
        if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
            return client.write_all(b"HTTP/1.0 400 Bad Request\r\n\r\n");
        }
        let head = Vec::from_iter(reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let line = head.first().map_or("", |line| line.trim_end_matches(" HTTP/1.1")).to_owned();
        let request = Request { line, has_login: head.iter().any(|line| line.starts_with("Authorization: ")) };
        if self.admit(&request) {
            let mut registry = UnixStream::connect(registry)?;
            write!(registry, "{}\r\nConnection: close\r\n\r\n", head.join("\r\n"))?;
            return io::copy(&mut registry, &mut client).map(drop);
        }
        let body = if request.line.starts_with("HEAD ") { "" } else { LIMITED };
        write!(client, "HTTP/1.0 429 Too Many Requests\r\nContent-Type: application/json\r\n\r\n{body}")
    }

    /// Records a request, and waits while it is held. Returns whether it is within the rate limit.
    fn admit(&self, request: &Request) -> bool {
        let mut state = self.lock();
        state.requests.push(request.clone());
        let state = self.changed.wait_while(state, |state| state.holds_downloads && request.is_download());
        !(state.expect("no panic").is_limited && request.line.contains("/manifests/"))
    }
}
