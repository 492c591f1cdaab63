//! A scripted fake of the Control API on a unix socket, and snapshot builders, for the tests of `command`.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use prost::Message;
use proto::v1::{self, control_server};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream, WatchStream};
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status};

use super::fake_copies::FakeCopies;
use crate::args::Target;
use crate::output::{Buffer, Terminal};
use crate::paths::Places;
use crate::session::Session;

/// The fake server's canned responses and recorded requests.
#[derive(Debug, Default)]
pub struct Script {
    /// Errors to return for the next writes, one each.
    pub refusals: VecDeque<Status>,
    pub applied: v1::ApplyProjectResponse,
    /// The snapshot to publish once a write is accepted.
    pub afterwards: Option<v1::Snapshot>,
    /// Applied projects, with their request ids.
    pub applies: Vec<(v1::RequestId, v1::ProjectSpec)>,
    /// The `prune` flag of each apply.
    pub prunes: Vec<bool>,
    /// The `expected_release` of each apply.
    pub expected: Vec<Option<u64>>,
    pub scales: Vec<v1::ScaleServiceRequest>,
    pub deletes: Vec<v1::DeleteProjectRequest>,
    /// Recorded pause, resume and undo requests.
    pub steered: Vec<v1::SteerRolloutRequest>,
    pub releases: Vec<v1::Release>,
    pub watches: Vec<v1::WatchEventsRequest>,
    /// The items to send on each successive event stream.
    pub streams: VecDeque<Vec<Result<v1::EventBatch, Status>>>,
    /// Each ends one watch of snapshots, after its first.
    pub broken_watches: VecDeque<Status>,
    /// If set, no further watch of snapshots opens after those.
    pub outage: Option<Status>,
    pub logs: Vec<v1::LogChunk>,
    /// Overrides the default response to `Why`.
    pub why: Option<v1::WhyResponse>,
    pub planned: v1::PlanProjectResponse,
    /// The `dev` flag in the response to `GetVersion`.
    pub dev: bool,
    pub tokens_asked: Vec<v1::CreateTokenRequest>,
    pub audit: Vec<v1::GetAuditRequest>,
    /// Successive responses about key rotation; the last one repeats.
    pub rotation: VecDeque<v1::RotateSealingKeyResponse>,
    /// The numbers of the rotations that were asked for.
    pub rotated: Vec<u64>,
    pub labelled: Vec<v1::LabelNodeRequest>,
    pub removed: Vec<String>,
    pub revoked: Vec<v1::RevokeIdentityRequest>,
}

#[derive(Debug, Clone)]
pub struct Fake {
    pub script: Arc<Mutex<Script>>,
    pub snapshots: watch::Sender<v1::Snapshot>,
}

/// A test fixture: the fake server, a session connected to it, and the captured output.
pub struct World {
    pub fake: Fake,
    pub copies: FakeCopies,
    pub session: Session,
    pub out: Buffer,
    pub err: Buffer,
    _dir: tempfile::TempDir,
}

impl World {
    pub fn new(snapshot: v1::Snapshot) -> World {
        let dir = tempfile::tempdir().expect("temporary directory");
        let socket = dir.path().join("api.sock");
        let fake = Fake { script: Arc::default(), snapshots: watch::Sender::new(snapshot) };
        let incoming = UnixListenerStream::new(UnixListener::bind(&socket).expect("can listen"));
        let service = control_server::ControlServer::new(fake.clone());
        let copies = FakeCopies::default();
        tokio::spawn(
            copies.add_to(tonic::transport::Server::builder().add_service(service)).serve_with_incoming(incoming),
        );
        let (session, out, err) = session(dir.path().to_owned(), Some(socket));
        World { fake, copies, session, out, err, _dir: dir }
    }

    /// Writes the directory's Compose file.
    pub fn compose(&self, text: &str) {
        std::fs::write(self.session.dir.join("compose.yaml"), text).expect("writes");
    }

    /// Runs a command line, reporting a failure as `main` does; returns the exit code.
    pub async fn ctl(&mut self, line: &str) -> u8 {
        let words = std::iter::once("ctl").chain(line.split_whitespace());
        let args = crate::args::Args::of_words(words).expect("is a command line");
        crate::run_and_report(&mut self.session, &args.command).await.code()
    }

    pub fn script<T>(&self, change: impl FnOnce(&mut Script) -> T) -> T {
        change(&mut self.fake.script.lock().expect("no test panics while it holds it"))
    }
}

pub fn session(dir: PathBuf, socket: Option<PathBuf>) -> (Session, Buffer, Buffer) {
    let (terminal, out, err) = Terminal::buffered();
    let places =
        Places { state: dir.join("state"), system_socket: dir.join("system.sock"), config: dir.join("config") };
    let env = [("WHERRY_SOCKET".to_owned(), "set, so that hints stay short".to_owned())].into();
    (Session { terminal, target: Target { socket, ..Target::default() }, places, dir, env, checkout: None }, out, err)
}

impl Fake {
    fn change(&self) -> Result<(), Status> {
        let mut script = self.script.lock().expect("no test panics while it holds it");
        match script.refusals.pop_front() {
            Some(status) => Err(status),
            None => {
                if let Some(after) = script.afterwards.clone() {
                    self.snapshots.send_replace(after);
                }
                Ok(())
            }
        }
    }

    fn noted(&self, note: impl FnOnce(&mut Script)) {
        note(&mut self.script.lock().expect("no test panics while it holds it"));
    }
}

type Boxed<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl control_server::Control for Fake {
    type WatchSnapshotStream = Boxed<v1::Snapshot>;
    type LogsStream = Boxed<v1::LogChunk>;
    type WatchEventsStream = Boxed<v1::EventBatch>;
    type MakeChangesStream = Boxed<v1::ChangeAnswer>;

    async fn get_version(&self, _: Request<v1::GetVersionRequest>) -> Result<Response<v1::GetVersionResponse>, Status> {
        let hello = proto::hello::hello(Some(proto::id::ClusterId(7)), proto::revision::Epoch(1));
        let dev = self.script.lock().expect("no test panics while it holds it").dev;
        Ok(Response::new(v1::GetVersionResponse {
            hello: Some(hello),
            server: "00000000000000aa".into(),
            role: "leader".into(),
            dev,
            container_range: "10.210.0.0/16".into(),
            service_range: "10.211.0.0/16".into(),
        }))
    }

    async fn put_blob(&self, request: Request<v1::PutBlobRequest>) -> Result<Response<v1::PutBlobResponse>, Status> {
        let digest = proto::digest::sha256_hex(&request.into_inner().content);
        Ok(Response::new(v1::PutBlobResponse { digest }))
    }

    async fn resolve_images(
        &self,
        _: Request<v1::ResolveImagesRequest>,
    ) -> Result<Response<v1::ResolveImagesResponse>, Status> {
        Ok(Response::new(v1::ResolveImagesResponse::default()))
    }

    async fn plan_project(
        &self,
        _: Request<v1::ApplyProjectRequest>,
    ) -> Result<Response<v1::PlanProjectResponse>, Status> {
        Ok(Response::new(self.script.lock().expect("no test panics while it holds it").planned.clone()))
    }

    async fn apply_project(
        &self,
        request: Request<v1::ApplyProjectRequest>,
    ) -> Result<Response<v1::ApplyProjectResponse>, Status> {
        let request = request.into_inner();
        self.noted(|s| {
            s.prunes.push(request.prune);
            s.expected.push(request.expected_release);
            s.applies.push((request.request.unwrap_or_default(), request.project.unwrap_or_default()));
        });
        self.change()?;
        Ok(Response::new(self.script.lock().expect("no test panics while it holds it").applied.clone()))
    }

    async fn delete_project(
        &self,
        request: Request<v1::DeleteProjectRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.noted(|s| s.deletes.push(request.into_inner()));
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn delete_service(
        &self,
        _: Request<v1::DeleteServiceRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn scale_service(
        &self,
        request: Request<v1::ScaleServiceRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.noted(|s| s.scales.push(request.into_inner()));
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn undo_project(
        &self,
        _: Request<v1::UndoProjectRequest>,
    ) -> Result<Response<v1::ApplyProjectResponse>, Status> {
        self.change()?;
        Ok(Response::new(self.script.lock().expect("no test panics while it holds it").applied.clone()))
    }

    async fn steer_rollout(
        &self,
        request: Request<v1::SteerRolloutRequest>,
    ) -> Result<Response<v1::ApplyProjectResponse>, Status> {
        self.noted(|s| s.steered.push(request.into_inner()));
        self.change()?;
        Ok(Response::new(self.script.lock().expect("no test panics while it holds it").applied.clone()))
    }

    async fn get_history(&self, _: Request<v1::GetHistoryRequest>) -> Result<Response<v1::GetHistoryResponse>, Status> {
        let releases = self.script.lock().expect("no test panics while it holds it").releases.clone();
        Ok(Response::new(v1::GetHistoryResponse { at_unix_ms: NOW, releases }))
    }

    async fn get_snapshot(&self, _: Request<v1::GetSnapshotRequest>) -> Result<Response<v1::Snapshot>, Status> {
        Ok(Response::new(self.snapshots.borrow().clone()))
    }

    async fn watch_snapshot(
        &self,
        _: Request<v1::GetSnapshotRequest>,
    ) -> Result<Response<Self::WatchSnapshotStream>, Status> {
        let snapshots = || WatchStream::new(self.snapshots.subscribe()).map(Ok);
        let mut script = self.script.lock().expect("no test panics while it holds it");
        match (script.broken_watches.pop_front(), script.outage.clone()) {
            (Some(end), _) => Ok(Response::new(Box::pin(snapshots().take(1).chain(tokio_stream::once(Err(end)))))),
            (None, Some(status)) => Err(status),
            (None, None) => Ok(Response::new(Box::pin(snapshots()))),
        }
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        self.noted(|s| s.watches.push(request.into_inner()));
        let mut script = self.script.lock().expect("no test panics while it holds it");
        let batches: Vec<_> = script.streams.pop_front().into_iter().flatten().collect();
        Ok(Response::new(Box::pin(tokio_stream::iter(batches))))
    }

    async fn why(&self, request: Request<v1::WhyRequest>) -> Result<Response<v1::WhyResponse>, Status> {
        if let Some(answer) = self.script.lock().expect("no test panics while it holds it").why.clone() {
            return Ok(Response::new(answer));
        }
        let slot = request.into_inner().slot.map_or("all".to_owned(), |slot| slot.to_string());
        Ok(Response::new(v1::WhyResponse {
            now: format!("backing off (slot {slot})"),
            cause: "exited with code 1".into(),
            next: "starts again in 2s".into(),
            detail: vec!["last output:".into(), "  no database".into()],
        }))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let asked = request.into_inner();
        let token = format!("wherry-{}-TOKEN", asked.kind);
        let (id, expires_at_unix_ms) = ("00000000000000ab".to_owned(), NOW + asked.valid_ms);
        let address = if asked.kind == "agent" { "10.0.0.1:7421".to_owned() } else { String::new() };
        self.noted(|s| s.tokens_asked.push(asked));
        self.change()?;
        Ok(Response::new(v1::CreateTokenResponse { token, id, expires_at_unix_ms, address, authority: String::new() }))
    }

    async fn get_tokens(&self, _: Request<v1::GetTokensRequest>) -> Result<Response<v1::GetTokensResponse>, Status> {
        let token = v1::Token {
            id: "00000000000000ab".into(),
            kind: "operator".into(),
            role: "deployer".into(),
            project: "shop".into(),
            name: "alice".into(),
            uses: 1,
            used: 0,
            made_at_unix_ms: NOW - 60_000,
            expires_at_unix_ms: NOW + 3_600_000,
            state: "valid".into(),
            ..Default::default()
        };
        Ok(Response::new(v1::GetTokensResponse { tokens: vec![token], at_unix_ms: NOW, revision: 2 }))
    }

    async fn revoke_token(&self, _: Request<v1::RevokeTokenRequest>) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn promote_server(
        &self,
        _: Request<v1::PromoteServerRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn remove_server(&self, _: Request<v1::RemoveServerRequest>) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn rotate_sealing_key(
        &self,
        asked: Request<v1::RotateSealingKeyRequest>,
    ) -> Result<Response<v1::RotateSealingKeyResponse>, Status> {
        let mut script = self.script.lock().expect("no test panics while it holds it");
        script.rotated.push(asked.into_inner().number);
        let told = script.rotation.front().cloned().unwrap_or_default();
        if script.rotation.len() > 1 {
            script.rotation.pop_front();
        }
        Ok(Response::new(told))
    }

    async fn label_node(&self, request: Request<v1::LabelNodeRequest>) -> Result<Response<v1::ChangeResponse>, Status> {
        self.noted(|s| s.labelled.push(request.into_inner()));
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn drain_node(&self, _: Request<v1::DrainNodeRequest>) -> tonic::Result<Response<v1::MovesResponse>> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn rebalance(&self, _: Request<v1::RebalanceRequest>) -> tonic::Result<Response<v1::MovesResponse>> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn confirm_lost(&self, _: Request<v1::ConfirmLostRequest>) -> tonic::Result<Response<v1::ChangeResponse>> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn configure_cluster(
        &self,
        _: Request<v1::ConfigureClusterRequest>,
    ) -> tonic::Result<Response<v1::ClusterSettings>> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn change_volume(&self, _: Request<v1::ChangeVolumeRequest>) -> tonic::Result<Response<v1::ChangeResponse>> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        self.noted(|s| s.removed.push(request.into_inner().node));
        self.change()?;
        let volumes = vec!["shop/data".to_owned()];
        Ok(Response::new(v1::RemoveNodeResponse {
            revision: 2,
            tasks: 2,
            restorable_volumes: volumes.clone(),
            warnings: Vec::new(),
            volumes,
        }))
    }

    async fn check_node_removal(
        &self,
        _: Request<v1::CheckNodeRemovalRequest>,
    ) -> tonic::Result<Response<v1::CheckNodeRemovalResponse>> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn make_changes(
        &self,
        _: Request<tonic::Streaming<v1::Change>>,
    ) -> Result<Response<Self::MakeChangesStream>, Status> {
        Err(Status::unimplemented("ctl makes each change by its own call"))
    }

    async fn get_audit(&self, asked: Request<v1::GetAuditRequest>) -> Result<Response<v1::GetAuditResponse>, Status> {
        let record = |number, who: &str, call: &str, object: &str, outcome: &str, detail: &str| v1::AuditRecord {
            number,
            revision: 40 + number,
            at_unix_ms: NOW - 60_000 + number,
            who: who.into(),
            from: "192.0.2.7:40001".into(),
            call: call.into(),
            project: "shop".into(),
            object: object.into(),
            detail: detail.into(),
            outcome: outcome.into(),
        };
        let records = vec![
            record(5, "operator/alice", "ScaleService", "service/web", "done", "to 3"),
            record(6, "agent/00000000000000ff", "FetchBlob", "secret/password", "given", "to node ff for web.1"),
            record(7, "operator/vera", "DeleteProject", "", "refused", "operator/vera is a viewer"),
        ];
        let loss = |kind: &str, lost, kept| v1::AuditLoss { kind: kind.into(), lost, kept };
        let losses = vec![loss("changes", 4, 10_000), loss("reads", 0, 10_000), loss("refusals", 0, 1_000)];
        self.noted(|s| s.audit.push(asked.into_inner()));
        Ok(Response::new(v1::GetAuditResponse { records, made: 7, losses, at_unix_ms: NOW, revision: 47 }))
    }

    async fn get_identities(
        &self,
        _: Request<v1::GetIdentitiesRequest>,
    ) -> Result<Response<v1::GetIdentitiesResponse>, Status> {
        let one = |kind: &str, name: &str, role: &str| v1::Identity {
            kind: kind.into(),
            name: name.into(),
            role: role.into(),
            project: String::new(),
            enrolled_at_unix_ms: NOW - 60_000,
            token: "00000000000000ab".into(),
            ..Default::default()
        };
        let identities = vec![one("agent", "00000000000000ff", ""), one("operator", "alice", "admin")];
        Ok(Response::new(v1::GetIdentitiesResponse { identities, at_unix_ms: NOW, revision: 2 }))
    }

    async fn revoke_identity(
        &self,
        request: Request<v1::RevokeIdentityRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.noted(|s| s.revoked.push(request.into_inner()));
        self.change()?;
        Ok(Response::new(v1::ChangeResponse { revision: 2, changed: true }))
    }

    async fn logs(&self, _: Request<v1::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let chunks = self.script.lock().expect("no test panics while it holds it").logs.clone();
        let (sender, receiver) = tokio::sync::mpsc::channel(16);
        tokio::spawn(async move {
            for chunk in chunks {
                let _ = sender.send(Ok(chunk)).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

/// An `InvalidArgument` status with one field error in its trailer.
pub fn refusal(field: &str, message: &str, hint: &str) -> Status {
    let problem =
        v1::FieldProblem { field: field.into(), message: message.into(), hint: hint.into(), path: String::new() };
    let bytes = v1::Refusal { problems: vec![problem], ..Default::default() }.encode_to_vec();
    let mut status = Status::invalid_argument("the project was refused");
    status.metadata_mut().insert_bin("wherry-refusal-bin", tonic::metadata::MetadataValue::from_bytes(&bytes));
    status
}

/// The timestamp of all test snapshots.
pub const NOW: u64 = 1_700_000_100_000;

pub fn key(name: &str) -> Option<v1::ServiceKey> {
    let (project, service) = name.split_once('/').expect("PROJECT/SERVICE");
    Some(v1::ServiceKey { project: project.into(), service: service.into() })
}

pub fn service(name: &str, state: &str, replicas: u32, ready: u32) -> v1::Service {
    v1::Service {
        key: key(name),
        state: state.into(),
        image: "img:1".into(),
        replicas,
        ready,
        current: ready,
        generation: 1,
        created_at_unix_ms: NOW - 90_000,
        uid: "1-5".into(),
        ..Default::default()
    }
}

/// A task that has run for 80 s, such as `task(11, "shop/web.1", "ready")`.
pub fn task(id: u64, name: &str, state: &str) -> v1::Task {
    let (of, slot) = name.split_once('.').expect("PROJECT/SERVICE.SLOT");
    let status = v1::TaskStatus {
        incarnation: 1,
        phase: v1::Phase::Running.into(),
        health: v1::Health::None.into(),
        container_id: "0123456789abcdef".into(),
        started_at_unix_ms: Some(NOW - 80_000),
        ..Default::default()
    };
    v1::Task {
        id,
        service: key(of),
        slot: slot.parse().expect("a number"),
        node: "00000000000000ff".into(),
        node_name: "alpha".into(),
        image: "img:1".into(),
        generation: 1,
        desired: "run".into(),
        status: Some(status),
        addresses: vec![format!("10.210.0.{id}")],
        state: state.into(),
        created_at_unix_ms: NOW - 85_000,
        ..Default::default()
    }
}

/// A snapshot of project `shop` on one node, at revision 2.
pub fn shop(services: Vec<v1::Service>, tasks: Vec<v1::Task>) -> v1::Snapshot {
    let info = v1::NodeInfo {
        id: "00000000000000ff".into(),
        hostname: "alpha".into(),
        cpu_millis: 2000,
        memory_bytes: 4 << 30,
        ..Default::default()
    };
    let node = v1::Node { info: Some(info), state: "ready".into(), gateway: "10.210.0.1".into(), ..Default::default() };
    let project = v1::Project {
        name: "shop".into(),
        state: "running".into(),
        release: 1,
        applied_at_unix_ms: NOW - 90_000,
        services: services.len() as u32,
        uid: "1-5".into(),
        ..Default::default()
    };
    v1::Snapshot {
        revision: 2,
        at_unix_ms: NOW,
        projects: vec![project],
        services,
        tasks,
        nodes: vec![node],
        ..Default::default()
    }
}
