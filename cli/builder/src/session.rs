//! The gRPC services that BuildKit calls during a build: files, secrets, logins and SSH agents.
//!
//! Exposes only what the build spec names. We open the connection, but are the server on it. Called by `solve`.

use super::Logins;
use super::files::{BuildFilesError, FileSelection, Tree};
use super::ignore::Ignore;
use bollard_buildkit_proto::fsutil::types::Packet;
use bollard_buildkit_proto::fsutil::types::packet::PacketType;
use bollard_buildkit_proto::moby::buildkit::secrets::v1::secrets_server::Secrets;
use bollard_buildkit_proto::moby::buildkit::secrets::v1::{GetSecretRequest, GetSecretResponse};
use bollard_buildkit_proto::moby::filesync::v1 as filesync;
use bollard_buildkit_proto::moby::filesync::v1::file_sync_server::FileSync;
use bollard_buildkit_proto::moby::sshforward::v1::ssh_server::Ssh;
use bollard_buildkit_proto::moby::sshforward::v1::{BytesMessage, CheckAgentRequest, CheckAgentResponse};
use futures_util::{Stream, StreamExt};
use proto_model::build::BuildSecret;
use proto_model::image_name::normal_registry;
use proto_model::limits::BUILD_CONTEXT_MAX_BYTES;
use proto_model::login::TOKEN_USER;
use proto_model::sync::Mutex;
use shipping::platform;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::ReaderStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

/// Bytes of a file per message.
const PART: usize = 64 << 10;
/// Capacity of the channel of packets to BuildKit.
const WAITING: usize = 64;

type Packets = ReceiverStream<Result<Packet, Status>>;

#[derive(Debug)]
pub struct FileService {
    /// The trees that a build may ask for, by name.
    pub trees: BTreeMap<String, Arc<Tree>>,
    /// Set once the build has asked for all of a tree, with a `.git` directory that is not ignored.
    pub has_sent_git: Arc<AtomicBool>,
    pub asked: Arc<Mutex<Vec<Asked>>>,
}

/// The name of a tree, and the paths in it that BuildKit has asked for. None means all.
pub type Asked = (String, Vec<String>);

/// The build's secrets, by id.
#[derive(Debug)]
pub struct SecretStore(pub BTreeMap<String, BuildSecret>);

/// Sockets of SSH agents, by id.
#[derive(Debug)]
pub struct SshAgents(pub BTreeMap<String, PathBuf>);

#[derive(Debug)]
pub struct RegistryAuth(pub Option<Arc<dyn Logins>>);

// === impl Files ===

#[tonic::async_trait]
impl FileSync for FileService {
    type DiffCopyStream = Packets;

    async fn diff_copy(&self, request: Request<Streaming<Packet>>) -> Result<Response<Packets>, Status> {
        let options = request.metadata();
        let name = values(options, "dir-name").pop().unwrap_or_default();
        let tree = self.trees.get(&name).ok_or_else(|| {
            Status::not_found(format!(
                "the build has no context named `{name}`; define it under `build.additional_contexts`"
            ))
        })?;
        let (tree, wanted) = (tree.clone(), wanted(options)?);
        self.asked.lock().push((name, wanted.paths.clone()));
        let has_git = tree.root.as_ref().is_some_and(|root| root.join(".git").is_dir());
        if has_git && wanted.paths.is_empty() && !wanted.ignore.ignores(".git/index") {
            self.has_sent_git.store(true, Ordering::Relaxed);
        }
        let (sender, receiver) = mpsc::channel(WAITING);
        let (ask, asked) = mpsc::unbounded_channel();
        tokio::task::spawn_blocking({
            let sender = sender.clone();
            move || send(&tree, &wanted, asked, &sender)
        });
        tokio::spawn(listen(request.into_inner(), ask, sender));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    type TarStreamStream = Packets;

    async fn tar_stream(&self, _: Request<Streaming<Packet>>) -> Result<Response<Packets>, Status> {
        Err(Status::unimplemented(
            "the Docker Engine asked for the build context as a tar stream, which Wherry cannot send; build the \
             image with `docker build`, and replace `build` with `image` in the Compose file",
        ))
    }
}

/// Queues BuildKit's file requests without bound while the listing is still being sent, to avoid a deadlock.
async fn listen(
    mut incoming: Streaming<Packet>,
    ask: mpsc::UnboundedSender<u32>,
    sender: mpsc::Sender<Result<Packet, Status>>,
) {
    while let Some(Ok(packet)) = incoming.next().await {
        match packet.r#type() {
            // This fails only if `send` has exited with an error, which it reports itself.
            PacketType::PacketReq => drop(ask.send(packet.id)),
            PacketType::PacketFin => {
                let _ = sender.send(Ok(Packet { r#type: PacketType::PacketFin.into(), ..Packet::default() })).await;
                return;
            }
            PacketType::PacketErr => return,
            PacketType::PacketStat | PacketType::PacketData => {}
        }
    }
}

/// Sends the file listing, then the content of each requested file, until the request channel closes.
fn send(
    tree: &Tree,
    wanted: &FileSelection,
    mut asked: mpsc::UnboundedReceiver<u32>,
    sender: &mpsc::Sender<Result<Packet, Status>>,
) {
    let push = |packet: Packet| sender.blocking_send(Ok(packet)).map_err(|_| BuildFilesError::Gone);
    let data = |id, data| push(Packet { r#type: PacketType::PacketData.into(), id, data, ..Packet::default() });
    let mut all = || {
        let (mut paths, mut bytes) = (Vec::new(), 0);
        tree.walk(wanted, &mut |stat| {
            bytes += stat.size.unsigned_abs();
            if bytes > BUILD_CONTEXT_MAX_BYTES {
                return Err(BuildFilesError::TooLarge { at: stat.path });
            }
            paths.push(stat.path.clone());
            push(Packet { stat: Some(stat), ..Packet::default() })
        })?;
        push(Packet::default())?;
        while let Some(id) = asked.blocking_recv() {
            if let Some(path) = usize::try_from(id).ok().and_then(|id| paths.get(id)) {
                if !wanted.ignore.hides_content(path) || tree.texts.contains_key(path) {
                    tree.read(path, PART, &mut |part| data(id, part))?;
                }
                data(id, Vec::new())?;
            }
        }
        Ok::<(), BuildFilesError>(())
    };
    if let Err(error) = all() {
        let data = error.to_string().into_bytes();
        let _ = push(Packet { r#type: PacketType::PacketErr.into(), data, ..Packet::default() });
    }
}

fn wanted(options: &MetadataMap) -> Result<FileSelection, Status> {
    let ignore = Ignore::of(values(options, "exclude-patterns").iter().map(String::as_str));
    let ignore = ignore.map_err(|e| Status::invalid_argument(format!(".dockerignore: {}", e.cause)))?;
    let mut paths = values(options, "followpaths");
    paths.extend(values(options, "include-patterns"));
    Ok(FileSelection { ignore, paths })
}

/// The values of a gRPC metadata key. BuildKit URL-encodes non-ASCII values, except in Docker 20.10.
fn values(options: &MetadataMap, key: &str) -> Vec<String> {
    let is_encoded = options.get(format!("{key}-encoded")).is_some_and(|v| v == "1");
    let texts = options.get_all(key).iter().map(|value| String::from_utf8_lossy(value.as_encoded_bytes()));
    texts.map(|text| if is_encoded { decoded(&text) } else { text.into_owned() }).collect()
}

fn decoded(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let code = after
            .get(..2)
            .and_then(|hex| std::str::from_utf8(hex).ok())
            .and_then(|hex| u8::from_str_radix(hex, 16).ok());
        (rest, _) = match (first, code) {
            (b'%', Some(code)) => (&after[2..], bytes.push(code)),
            (b'+', _) => (after, bytes.push(b' ')),
            (other, _) => (after, bytes.push(*other)),
        };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

// === impl SecretStore ===

#[tonic::async_trait]
impl Secrets for SecretStore {
    async fn get_secret(&self, request: Request<GetSecretRequest>) -> Result<Response<GetSecretResponse>, Status> {
        let id = request.into_inner().id;
        let secret = self.0.get(&id).ok_or_else(|| Status::not_found(format!("the build has no secret `{id}`")))?;
        Ok(Response::new(GetSecretResponse { data: secret.0.to_vec() }))
    }
}

// === impl RegistryAuth ===

/// BuildKit falls back to `credentials` when the calls about tokens are not implemented.
#[tonic::async_trait]
impl filesync::auth_server::Auth for RegistryAuth {
    async fn credentials(
        &self,
        request: Request<filesync::CredentialsRequest>,
    ) -> Result<Response<filesync::CredentialsResponse>, Status> {
        let mut response = filesync::CredentialsResponse::default();
        if let Some(logins) = &self.0
            && let Some(login) = logins.login(&normal_registry(&request.into_inner().host)).await
        {
            response.secret = login.password.to_string();
            response.username = if login.username == TOKEN_USER { String::new() } else { login.username };
        }
        Ok(Response::new(response))
    }

    async fn fetch_token(
        &self,
        _: Request<filesync::FetchTokenRequest>,
    ) -> Result<Response<filesync::FetchTokenResponse>, Status> {
        Err(no_tokens())
    }

    async fn get_token_authority(
        &self,
        _: Request<filesync::GetTokenAuthorityRequest>,
    ) -> Result<Response<filesync::GetTokenAuthorityResponse>, Status> {
        Err(no_tokens())
    }

    async fn verify_token_authority(
        &self,
        _: Request<filesync::VerifyTokenAuthorityRequest>,
    ) -> Result<Response<filesync::VerifyTokenAuthorityResponse>, Status> {
        Err(no_tokens())
    }
}

fn no_tokens() -> Status {
    Status::unimplemented("the Docker Engine asked ctl to fetch a registry token, which ctl does not support")
}

// === impl SshAgents ===

impl SshAgents {
    fn socket(&self, id: &str) -> Result<&PathBuf, Status> {
        let id = if id.is_empty() { "default" } else { id };
        self.0
            .get(id)
            .ok_or_else(|| Status::not_found(format!("the build has no SSH agent `{id}`; add it to `build.ssh`")))
    }
}

#[tonic::async_trait]
impl Ssh for SshAgents {
    async fn check_agent(&self, request: Request<CheckAgentRequest>) -> Result<Response<CheckAgentResponse>, Status> {
        self.socket(&request.into_inner().id)?;
        Ok(Response::new(CheckAgentResponse {}))
    }

    type ForwardAgentStream = Pin<Box<dyn Stream<Item = Result<BytesMessage, Status>> + Send>>;

    async fn forward_agent(
        &self,
        request: Request<Streaming<BytesMessage>>,
    ) -> Result<Response<Self::ForwardAgentStream>, Status> {
        let id = request.metadata().get("buildkit.ssh.id").and_then(|id| id.to_str().ok()).unwrap_or_default();
        let agent = platform::connect(self.socket(id)?).await?;
        let (answers, mut questions) = platform::split(agent);
        let mut incoming = request.into_inner();
        tokio::spawn(async move {
            while let Some(Ok(message)) = incoming.next().await {
                if questions.write_all(&message.data).await.is_err() {
                    return;
                }
            }
        });
        let message = |part: io::Result<bytes::Bytes>| -> Result<BytesMessage, Status> {
            Ok(BytesMessage { data: part?.to_vec() })
        };
        Ok(Response::new(Box::pin(ReaderStream::new(answers).map(message))))
    }
}
