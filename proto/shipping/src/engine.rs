//! The few calls to a Docker Engine that move images: inspect, save, load, and the connections of a build.
//!
//! ctl needs them on machines that have no agent. Answers are read leniently, because the two image stores leave out
//! different fields. Every call has a deadline; for streams it is one of silence.

use bytes::Bytes;
use futures_util::TryStreamExt;
use http::{Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use proto_model::image_name::architecture;
use proto_model::login::Login;
use serde_json::Value;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::chunks;
use crate::direct_grpc::DirectGrpc;
use crate::layer::SparingWriter;
use crate::platform::{self, LocalStream};

const LOOK_WITHIN: Duration = Duration::from_secs(10);
/// BuildKit measures its cache before it lists or prunes it.
const CACHE_WITHIN: Duration = Duration::from_secs(120);
/// Below the time that a server gives a node to answer a question.
const REGISTRY_WITHIN: Duration = Duration::from_secs(4);
/// The classic store copies a whole image before it sends the first byte, and unpacks one before it answers.
const TRANSFER_SILENCE: Duration = Duration::from_secs(1_800);
const ANSWER_MAX_BYTES: usize = 16 << 20;
const HEAD_MAX_BYTES: usize = 16 << 10;
/// How the headers begin that describe a `BuildSession`.
const SESSION_HEADER: &str = "X-Docker-Expose-Session-";

type Body = UnsyncBoxBody<Bytes, io::Error>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Engine {
    socket: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineFacts {
    pub version: String,
    /// As images name it, such as `amd64`.
    pub arch: String,
    pub has_containerd_store: bool,
    /// Podman serves Docker's API, but has no BuildKit, and cannot be asked what a registry has.
    pub is_podman: bool,
}

/// The network on which BuildKit runs its steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefaultBridge {
    pub interface: String,
    /// By their ids: each with the id of its container, and its address. A build step has one too, but is no container.
    pub endpoints: std::collections::BTreeMap<String, (String, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalImage {
    /// The digest of its configuration in the classic store, and of its manifest in the containerd store.
    pub id: String,
    pub names: Vec<String>,
    /// `NAME@sha256:...`. The containerd store and Podman give one to every image, even if no registry has it.
    pub digests: Vec<String>,
    /// Docker Compose has built it from a `build` section.
    pub is_built_by_compose: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    #[error("the Docker Engine at {socket} does not answer: {cause}")]
    Unreachable { socket: String, cause: String },
    #[error("{message}")]
    Refused { status: u16, message: String },
    /// Reading or writing on our own side has failed.
    #[error("{0}")]
    Local(String),
}

impl From<io::Error> for EngineError {
    fn from(error: io::Error) -> EngineError {
        EngineError::Local(error.to_string())
    }
}

impl Engine {
    /// `endpoint` is `unix:///path`, on Windows `npipe:////./pipe/name`, or a plain path.
    pub fn at(endpoint: &str) -> Engine {
        Engine { socket: endpoint.strip_prefix(platform::SCHEME).unwrap_or(endpoint).into() }
    }

    pub async fn facts(&self) -> Result<EngineFacts, EngineError> {
        let info = self.json(request(Method::GET, "/info", None)?, LOOK_WITHIN).await?;
        Ok(EngineFacts {
            version: text(&info["ServerVersion"]),
            arch: architecture(&text(&info["Architecture"])).to_owned(),
            has_containerd_store: info["DriverStatus"].to_string().contains("io.containerd.snapshotter"),
            is_podman: info["BuildahVersion"].is_string(),
        })
    }

    /// `cgroupfs`, `systemd` or `none`.
    pub async fn cgroup_driver(&self) -> Result<String, EngineError> {
        Ok(text(&self.json(request(Method::GET, "/info", None)?, LOOK_WITHIN).await?["CgroupDriver"]))
    }

    /// `None` if the engine runs without one.
    pub async fn default_bridge(&self) -> Result<Option<DefaultBridge>, EngineError> {
        let network = match self.json(request(Method::GET, "/networks/bridge", None)?, LOOK_WITHIN).await {
            Err(EngineError::Refused { status: 404, .. }) => return Ok(None),
            answer => answer?,
        };
        let listed = network["Containers"].as_object().into_iter().flatten();
        let address = |on: &Value| text(&on["IPv4Address"]).split('/').next().unwrap_or_default().to_owned();
        let endpoints = listed.map(|(id, on)| (text(&on["EndpointID"]), (id.clone(), address(on)))).collect();
        Ok(Some(DefaultBridge { interface: text(&network["Options"]["com.docker.network.bridge.name"]), endpoints }))
    }

    /// 0 if the container does not run.
    pub async fn pid_of(&self, container: &str) -> Result<i64, EngineError> {
        let found =
            self.json(request(Method::GET, &format!("/containers/{container}/json"), None)?, LOOK_WITHIN).await?;
        Ok(found["State"]["Pid"].as_i64().unwrap_or_default())
    }

    /// The id and size of each record in BuildKit's cache, the least recently used first. It needs Docker 23.
    pub async fn build_cache(&self) -> Result<Vec<(String, u64)>, EngineError> {
        let usage = self.disk_usage("build-cache").await?;
        // Docker 29 has moved the list.
        let records = usage["BuildCacheUsage"]["Items"].as_array().or(usage["BuildCache"].as_array());
        let mut records = Vec::from_iter(records.into_iter().flatten());
        records.sort_by_cached_key(|record| text(&record["LastUsedAt"]));
        Ok(records.into_iter().map(|record| (text(&record["ID"]), record["Size"].as_u64().unwrap_or(0))).collect())
    }

    /// A part of what `docker system df` shows: `image`, `container` or `build-cache`. Before Docker 23, the engine
    /// measures and returns all parts.
    pub async fn disk_usage(&self, part: &str) -> Result<Value, EngineError> {
        self.json(request(Method::GET, &format!("/system/df?type={part}&verbose=1"), None)?, CACHE_WITHIN).await
    }

    /// Removes these records of BuildKit's cache, unless a build uses them or other records are built on them.
    pub async fn prune_build_cache(&self, ids: &[&str]) -> Result<(), EngineError> {
        // The filter is a regular expression, so an empty one would remove everything.
        let ids = Vec::from_iter(ids.iter().copied().filter(|id| !id.is_empty()));
        for some in ids.chunks(100) {
            let filters = serde_json::json!({"id": [some.join("|")]}).to_string();
            let path = format!("/build/prune?all=1&filters={}", encoded(&filters));
            self.json(request(Method::POST, &path, None)?, CACHE_WITHIN).await?;
        }
        Ok(())
    }

    pub async fn image(&self, reference: &str) -> Result<Option<LocalImage>, EngineError> {
        let asked = request(Method::GET, &format!("/images/{}/json", encoded(reference)), None)?;
        let image = match self.json(asked, LOOK_WITHIN).await {
            Err(EngineError::Refused { status: 404, .. }) => return Ok(None),
            answer => answer?,
        };
        let texts = |field: &str| image[field].as_array().into_iter().flatten().map(text).collect();
        Ok(Some(LocalImage {
            id: text(&image["Id"]),
            names: texts("RepoTags"),
            digests: texts("RepoDigests"),
            is_built_by_compose: image["Config"]["Labels"]["com.docker.compose.project"].is_string(),
        }))
    }

    /// The names of all images, as `REPOSITORY:TAG`.
    pub async fn image_names(&self) -> Result<Vec<String>, EngineError> {
        let images = self.json(request(Method::GET, "/images/json", None)?, LOOK_WITHIN).await?;
        let tags = images.as_array().into_iter().flatten().filter_map(|image| image["RepoTags"].as_array());
        Ok(tags.flatten().map(text).collect())
    }

    /// `name` is `REPOSITORY:TAG`.
    pub async fn tag(&self, reference: &str, name: &str) -> Result<(), EngineError> {
        let (repository, tag) = proto_model::image_name::split_tag(name);
        let query = format!("repo={}&tag={}", encoded(repository), encoded(tag.unwrap_or("latest")));
        let path = format!("/images/{}/tag?{query}", encoded(reference));
        self.json(request(Method::POST, &path, None)?, LOOK_WITHIN).await.map(drop)
    }

    /// Removes a name, and with its last one the image. Docker refuses that while a container uses it.
    pub async fn untag(&self, name: &str) -> Result<(), EngineError> {
        match self.json(request(Method::DELETE, &format!("/images/{}", encoded(name)), None)?, LOOK_WITHIN * 3).await {
            Ok(_) | Err(EngineError::Refused { status: 404, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The digest that the registry has for this reference.
    pub async fn in_registry(&self, reference: &str, login: Option<&Login>) -> Result<String, EngineError> {
        let mut asked = request(Method::GET, &format!("/distribution/{}/json", encoded(reference)), None)?;
        if let Some(value) = login.and_then(|login| login.header().parse().ok()) {
            asked.headers_mut().insert("x-registry-auth", value);
        }
        Ok(text(&self.ask_registry(asked).await?["Descriptor"]["digest"]))
    }

    pub async fn try_login(&self, login: &Login) -> Result<(), EngineError> {
        let body = Full::new(Bytes::copy_from_slice(login.json().as_bytes())).map_err(io::Error::other);
        self.ask_registry(request(Method::POST, "/auth", Some(("application/json", body.boxed_unsync())))?)
            .await
            .map(drop)
    }

    async fn ask_registry(&self, asked: Request<Body>) -> Result<Value, EngineError> {
        let message = format!("the image registry did not answer within {} s", REGISTRY_WITHIN.as_secs());
        let answer = tokio::time::timeout(REGISTRY_WITHIN, self.json(asked, LOOK_WITHIN)).await;
        answer.unwrap_or(Err(EngineError::Refused { status: 504, message }))
    }

    /// Writes what `docker save` would into `file`, and returns that.
    pub async fn save(&self, reference: &str, file: File) -> Result<File, EngineError> {
        let asked = request(Method::GET, &format!("/images/{}/get", encoded(reference)), None)?;
        let mut body = self.within(TRANSFER_SILENCE, self.send(asked)).await?.into_body();
        let (sender, mut reader) = chunks::reader();
        let write = chunks::blocking(move || {
            io::copy(&mut io::BufReader::with_capacity(1 << 18, &mut reader), &mut SparingWriter::new(&file))?;
            Ok(file)
        });
        let read = async move {
            while let Some(frame) = self.within(TRANSFER_SILENCE, async { Ok(body.frame().await) }).await? {
                if sender.send(frame.map_err(|e| self.lost(&e))?.into_data().unwrap_or_default()).await.is_err() {
                    break;
                }
            }
            Ok::<(), EngineError>(())
        };
        let (file, read) = tokio::join!(write, read);
        read.and(Ok(file?))
    }

    /// What `docker load` does. An image that is listed afterwards but could not be unpacked is an error, too.
    pub async fn load(&self, mut archive: mpsc::Receiver<io::Result<Bytes>>) -> Result<(), EngineError> {
        let frames = futures_util::stream::poll_fn(move |context| archive.poll_recv(context)).map_ok(Frame::data);
        let body = Some(("application/x-tar", StreamBody::new(frames).boxed_unsync()));
        let asked = request(Method::POST, "/images/load?quiet=1", body)?;
        let said = self.within(TRANSFER_SILENCE, async { self.whole(self.send(asked).await?).await }).await?;
        let mut lines = serde_json::Deserializer::from_slice(&said).into_iter::<Value>().flatten();
        let failure = lines.find_map(|line| {
            let unpacking = line["stream"].as_str().filter(|text| text.contains("Error unpacking"));
            line["error"].as_str().or(unpacking).map(|text| text.trim().to_owned())
        });
        failure.map_or(Ok(()), |message| Err(EngineError::Refused { status: 500, message }))
    }

    /// A connection to BuildKit's control API; or, with a session, one on which BuildKit calls us. Docker's API 1.53
    /// deprecates the two endpoints for these, so an engine that lacks one is asked in the new way.
    pub async fn buildkit(&self, session: Option<&BuildSession>) -> Result<LocalStream, EngineError> {
        let path = if session.is_some() { "/session" } else { "/grpc" };
        let mut head = format!("POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n");
        for (name, value) in session.iter().flat_map(|session| session.headers()) {
            if value.contains(char::is_control) {
                return Err(EngineError::Local(format!(
                    "cannot start the build: the value `{name}` for Docker contains a control character"
                )));
            }
            head.push_str(&format!("{SESSION_HEADER}{name}: {value}\r\n"));
        }
        let upgrade = async {
            let mut stream = platform::connect(&self.socket).await?;
            stream.write_all(format!("{head}Content-Length: 0\r\n\r\n").as_bytes()).await?;
            let mut answer = Vec::new();
            // Byte by byte, so that no HTTP/2 data after the headers is consumed.
            while !answer.ends_with(b"\r\n\r\n") && answer.len() < HEAD_MAX_BYTES {
                answer.push(stream.read_u8().await?);
            }
            io::Result::Ok((stream, String::from_utf8_lossy(&answer).lines().next().unwrap_or_default().to_owned()))
        };
        let (stream, line) = self.within(LOOK_WITHIN, async { upgrade.await.map_err(|e| self.lost(&e)) }).await?;
        match line.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0) {
            101 => Ok(stream),
            status @ (404 | 405 | 410 | 501) => {
                let message = format!(
                    "the Docker Engine does not offer the API endpoint {path} or BuildKit over HTTP/2, one of which \
                     ctl needs to build; build the image with `docker build`, set `image` to its name, and run \
                     `ctl apply --no-build`"
                );
                Box::pin(self.buildkit_directly(session)).await?.ok_or(EngineError::Refused { status, message })
            }
            status => Err(EngineError::Refused { status, message: line }),
        }
    }

    /// `None` if BuildKit does not answer on the socket itself.
    async fn buildkit_directly(&self, session: Option<&BuildSession>) -> Result<Option<LocalStream>, EngineError> {
        let open = async {
            let socket = platform::connect(&self.socket).await.map_err(|e| self.lost(&e))?;
            Ok(DirectGrpc::open(socket).await.ok())
        };
        let Some(direct) = self.within(LOOK_WITHIN, open).await? else { return Ok(None) };
        Ok(Some(match session {
            Some(session) => {
                direct.session(session.headers().map(|(name, value)| (format!("{SESSION_HEADER}{name}"), value)))?
            }
            None => direct.control()?,
        }))
    }

    async fn json(&self, asked: Request<Body>, limit: Duration) -> Result<Value, EngineError> {
        let bytes = self.within(limit, async { self.whole(self.send(asked).await?).await }).await?;
        if bytes.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&bytes).map_err(|e| self.lost(&e)) }
    }

    async fn send(&self, asked: Request<Body>) -> Result<Response<Incoming>, EngineError> {
        let stream = platform::connect(&self.socket).await.map_err(|e| self.lost(&e))?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|e| self.lost(&e))?;
        tokio::spawn(connection);
        let response = sender.send_request(asked).await.map_err(|error| match error.is_user() {
            true => EngineError::Local(proto_model::chain::in_one_line(&error)),
            false => self.lost(&error),
        })?;
        let status = response.status();
        if status < StatusCode::MULTIPLE_CHOICES {
            return Ok(response);
        }
        let bytes = self.whole(response).await?;
        let said = serde_json::from_slice::<Value>(&bytes).map(|json| text(&json["message"]));
        let message = said.unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
        let message = proto_model::chain::shorten(&message.trim().replace('\n', " "), 400).to_string();
        Err(EngineError::Refused { status: status.as_u16(), message })
    }

    async fn whole(&self, response: Response<Incoming>) -> Result<Bytes, EngineError> {
        let collected = Limited::new(response.into_body(), ANSWER_MAX_BYTES).collect().await;
        collected.map(|all| all.to_bytes()).map_err(|e| self.lost(&e))
    }

    async fn within<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        let late = |_| Err(self.lost(&format_args!("no data was received for {} s", limit.as_secs())));
        tokio::time::timeout(limit, work).await.unwrap_or_else(late)
    }

    fn lost(&self, cause: &dyn std::fmt::Display) -> EngineError {
        EngineError::Unreachable { socket: self.socket.display().to_string(), cause: cause.to_string() }
    }
}

/// What BuildKit is told about the connection on which it asks for files, secrets and logins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildSession {
    pub id: String,
    /// Sessions with the same key share their cache of the context.
    pub shared_key: String,
    /// The gRPC methods that are served on it.
    pub methods: Vec<String>,
}

impl BuildSession {
    fn headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let own = [("Uuid", self.id.as_str()), ("Name", "wherry"), ("Sharedkey", self.shared_key.as_str())];
        own.into_iter().chain(self.methods.iter().map(|method| ("Grpc-Method", method.as_str())))
    }
}

/// Without a version in its path, a request means the engine's own version of the API.
fn request(method: Method, path: &str, body: Option<(&str, Body)>) -> io::Result<Request<Body>> {
    let request = Request::builder().method(method).uri(path).header("host", "docker");
    let built = match body {
        Some((kind, body)) => request.header("content-type", kind).body(body),
        None => request.body(Body::default()),
    };
    built.map_err(io::Error::other)
}

fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
