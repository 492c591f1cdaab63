//! `ContainerAccess` by Docker's exec, attach and archive calls.

use async_trait::async_trait;
use bollard::errors::Error;
use bollard::models::ExecConfig;
use bollard::query_parameters::{
    ContainerArchiveInfoOptions, DownloadFromContainerOptions, KillContainerOptions, ResizeContainerTTYOptions,
    ResizeExecOptions,
};
use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use proto::v1::{ExecAction, TerminalSize};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep};
use tokio_util::io::ReaderStream;

use super::super::access::{
    AttachedProcess, ByteStream, ContainerAccess, IsolatedContainer, PathKind, ProcessControl, ProcessOutput,
    ScratchContainer, VolumeUser,
};
use super::super::pauses::Pauses;
use super::super::sealed::SealedValues;
use super::super::{Identity, RuntimeError, translate};
use super::exec::{EXEC, ended};
use super::failure::Object;
use super::{DockerRuntime, hijack, plain, process};

const ATTACH: &str = "attach to a container";
const COPY: &str = "copy files";
/// Docker's detach keys cannot be turned off, and its default holds back every Ctrl-P. Nobody types these.
const NO_DETACH_KEYS: &str = "ctrl-^,ctrl-@,ctrl-_,ctrl-@,ctrl-],ctrl-@,ctrl-_,ctrl-^";
/// Time between SIGHUP and SIGKILL, in which an editor saves its buffers.
const HANG_UP_GRACE: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The directory bit of Go's `FileMode`.
const MODE_DIRECTORY: u32 = 1 << 31;

struct ExecControl {
    runtime: DockerRuntime,
    exec: String,
}

struct ContainerControl {
    runtime: DockerRuntime,
    container: String,
    /// Asked for in advance: the worker may restart the container before an inspect could see the code.
    exit: Shared<BoxFuture<'static, Option<i32>>>,
}

#[async_trait]
impl ContainerAccess for DockerRuntime {
    async fn spawn(&self, container: &str, command: &ExecAction) -> Result<AttachedProcess, RuntimeError> {
        let config = ExecConfig {
            attach_stdin: Some(command.stdin),
            tty: Some(command.terminal.is_some()),
            console_size: command.terminal.map(|size| vec![size.rows as _, size.columns as _]),
            detach_keys: Some(NO_DETACH_KEYS.to_owned()),
            user: command.user.clone(),
            working_dir: command.working_dir.clone(),
            env: Some(command.environment.iter().map(|(name, value)| format!("{name}={value}")).collect()),
            ..translate::command(&command.command)
        };
        let exec = self.exec_made(container, config).await?;
        // Without `Tty` in this request, Docker frames a terminal's output too.
        let path = format!("/exec/{exec}/start");
        let start = |_| hijack::post(self.socket_path(), &path, "{}");
        let (reader, writer) = self.call(EXEC, Object::Exec(&exec), self.deadlines().make, start).await?;
        let control = Box::new(ExecControl { runtime: self.clone(), exec });
        Ok(AttachedProcess { stdin: Box::new(writer), output: hijack::frames(reader), control })
    }

    async fn attach(&self, container: &str, terminal: bool, stdin: bool) -> Result<AttachedProcess, RuntimeError> {
        let keys = plain::encode(NO_DETACH_KEYS);
        let wait = format!("/containers/{container}/wait?condition=next-exit");
        let attach =
            format!("/containers/{container}/attach?stream=1&stdout=1&stderr=1&stdin={stdin}&detachKeys={keys}");
        let socket = self.socket_path();
        let both = |_| async { Ok((hijack::post(socket, &wait, "").await?, hijack::post(socket, &attach, "").await?)) };
        let (waiting, (reader, writer)) =
            self.call(ATTACH, Object::Container(container), self.deadlines().look, both).await?;
        let exit = async move {
            let ((reader, _kept_open), mut body) = (waiting, Vec::new());
            reader.take(4096).read_to_end(&mut body).await.ok()?;
            serde_json::from_slice::<serde_json::Value>(&body).ok()?["StatusCode"].as_i64()?.try_into().ok()
        };
        self.shared.attached.send_if_modified(|attached| attached.insert(container.to_owned()));
        let output = match terminal {
            true => ReaderStream::new(reader).map_ok(ProcessOutput::Stdout).boxed(),
            false => hijack::frames(reader),
        };
        let control =
            ContainerControl { runtime: self.clone(), container: container.to_owned(), exit: exit.boxed().shared() };
        Ok(AttachedProcess { stdin: Box::new(writer), output, control: Box::new(control) })
    }

    async fn until_attached(&self, container: &str) {
        let _ = self.shared.attached.subscribe().wait_for(|attached| attached.contains(container)).await;
    }

    async fn sealed_values(&self, container: &str) -> Result<SealedValues, RuntimeError> {
        self.hidden_values(container).await
    }

    async fn path_kind(&self, container: &str, path: &str) -> Result<PathKind, RuntimeError> {
        let options = Some(ContainerArchiveInfoOptions { path: path.to_owned() });
        self.call(COPY, Object::Container(container), self.deadlines().make, |docker| async move {
            match docker.get_container_archive_info(container, options).await {
                Ok(stat) if !stat.link_target.is_empty() => Ok(PathKind::Link(stat.link_target)),
                Ok(stat) if stat.file_mode & MODE_DIRECTORY != 0 => Ok(PathKind::Directory),
                Ok(_) => Ok(PathKind::File),
                Err(Error::DockerResponseServerError { status_code: 404, .. }) => Ok(PathKind::Missing),
                // The response to HEAD has no message.
                Err(Error::DockerResponseServerError { status_code, .. }) => {
                    let message = format!("cannot look up `{path}`; check that each parent in the path is a directory");
                    Err(Error::DockerResponseServerError { status_code, message })
                }
                Err(error) => Err(error),
            }
        })
        .await
    }

    async fn volume_dir(&self, name: &str, create: Option<&BTreeMap<String, String>>) -> Result<PathBuf, RuntimeError> {
        self.idle_volume_dir(name, create).await
    }

    async fn plain_volume_dir(&self, name: &str) -> Result<Option<PathBuf>, RuntimeError> {
        let volume = self.volume(name).await?.filter(crate::runtime::translate::inventory::is_plain);
        Ok(volume.map(|volume| volume.mountpoint.into()))
    }

    async fn volume_users(&self, volumes: &[(String, PathBuf)]) -> Result<Vec<VolumeUser>, RuntimeError> {
        self.users_of(volumes).await
    }

    fn pauses(&self) -> &Pauses {
        &self.shared.pauses
    }

    async fn create_scratch(&self, identity: &Identity, wanted: &ScratchContainer<'_>) -> Result<String, RuntimeError> {
        Box::pin(self.scratch_created(identity, wanted)).await
    }

    async fn special_runtime(&self, container: &str) -> Result<Option<String>, RuntimeError> {
        Box::pin(self.special_runtime_of(container)).await
    }

    async fn create_isolated(&self, identity: &Identity, wanted: &IsolatedContainer) -> Result<String, RuntimeError> {
        Box::pin(self.isolated_created(identity, wanted)).await
    }

    async fn remove_scratch(&self, id: &str) -> Result<(), RuntimeError> {
        self.scratch_gone(id).await
    }

    async fn retire_compose(
        &self,
        project: &str,
        depends_on: &BTreeMap<String, Vec<String>>,
    ) -> Result<(), RuntimeError> {
        self.retire(project, depends_on).await
    }

    async fn compose_neighbours(&self, project: &str) -> Result<proto::v1::Neighbours, RuntimeError> {
        self.neighbours(project).await
    }

    async fn restore_compose(&self, project: &str) -> Result<(), RuntimeError> {
        self.restore(project).await
    }

    async fn read_archive(&self, container: &str, path: &str) -> Result<ByteStream, RuntimeError> {
        let options = Some(DownloadFromContainerOptions { path: path.to_owned() });
        self.call(COPY, Object::Container(container), self.deadlines().look, |docker| async move {
            Ok(docker.download_from_container(container, options).map_err(io::Error::other).boxed())
        })
        .await
    }

    async fn write_archive(&self, container: &str, directory: &str, tar: ByteStream) -> Result<(), RuntimeError> {
        let path =
            format!("/containers/{container}/archive?noOverwriteDirNonDir=true&path={}", plain::encode(directory));
        let sent = hijack::put(self.socket_path(), &path, tar).await;
        sent.map_err(|error| self.failed(COPY, Object::Container(container), error))
    }
}

#[async_trait]
impl ProcessControl for ExecControl {
    async fn resize(&self, size: TerminalSize) -> Result<(), RuntimeError> {
        let options = ResizeExecOptions { h: size.rows as i32, w: size.columns as i32 };
        let resize = |docker: bollard::Docker| async move { docker.resize_exec(&self.exec, options).await };
        self.runtime.call(EXEC, Object::Exec(&self.exec), self.runtime.deadlines().look, resize).await
    }

    async fn signal(&self, number: i32) -> Result<(), RuntimeError> {
        let Some(signal) = Signal::from_named_raw(number) else { return Ok(()) };
        let until = Instant::now() + self.runtime.deadlines().look;
        loop {
            let seen = self.runtime.exec_looked_at(&self.exec).await?;
            if ended(&seen).is_some() || Instant::now() > until {
                return Ok(());
            }
            if let (Some(pid @ 1..), Some(container)) = (seen.pid, &seen.container_id) {
                process::signal_exec(pid, container, signal);
                return Ok(());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn exit_code(&self) -> Result<Option<i32>, RuntimeError> {
        Ok(ended(&self.runtime.exec_looked_at(&self.exec).await?).map(|code| code as i32))
    }

    async fn hang_up(&self) {
        let _ = self.signal(Signal::HUP.as_raw()).await;
        let until = Instant::now() + HANG_UP_GRACE;
        while Instant::now() < until && self.exit_code().await == Ok(None) {
            sleep(LOOK_EVERY).await;
        }
        if let Err(error) = self.runtime.exec_killed(&self.exec).await {
            tracing::warn!(%error, "a command may still be running in a container after its client disconnected");
        }
    }
}

#[async_trait]
impl ProcessControl for ContainerControl {
    async fn resize(&self, size: TerminalSize) -> Result<(), RuntimeError> {
        let options = ResizeContainerTTYOptions { h: size.rows as i32, w: size.columns as i32 };
        let resize =
            |docker: bollard::Docker| async move { docker.resize_container_tty(&self.container, options).await };
        self.runtime.call(ATTACH, Object::Container(&self.container), self.runtime.deadlines().look, resize).await
    }

    async fn signal(&self, number: i32) -> Result<(), RuntimeError> {
        let options = Some(KillContainerOptions { signal: number.to_string() });
        let kill = |docker: bollard::Docker| async move { docker.kill_container(&self.container, options).await };
        self.runtime.call(ATTACH, Object::Container(&self.container), self.runtime.deadlines().look, kill).await
    }

    async fn exit_code(&self) -> Result<Option<i32>, RuntimeError> {
        let unknown = || RuntimeError::Nonsense { call: ATTACH, cause: "the exit code is missing".to_owned() };
        // Only to be held up, like an exec's inspect, while Docker handles the exit.
        let _ = self.runtime.look_at(&self.container, self.runtime.deadlines().look).await;
        self.exit.clone().now_or_never().map(|code| code.ok_or_else(unknown)).transpose()
    }
}

impl Drop for ContainerControl {
    fn drop(&mut self) {
        self.runtime.shared.attached.send_if_modified(|attached| attached.remove(&self.container));
    }
}
