//! Serves the streams by which ctl builds on this node, and by which the leader has it poll and deploy Git sources.

use futures_util::TryStreamExt;
use proto::needs::{NodePolicy, Permission};
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use shipping::engine::BuildSession;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;

use super::{Inputs, Outputs, StreamError, Streams, problem};
use crate::builds::{Blocked, restrict};

/// How long one build may keep the others waiting.
const SLOT_HELD_MAX: Duration = Duration::from_secs(45 * 60);

impl Streams {
    async fn require_builds(&self) -> Result<(), StreamError> {
        let features = self.runtime.info().await?.features;
        if !NodePolicy(&features).allows(Permission::Build, &[Permission::Build].into()) {
            return Err(problem("the node does not allow builds; start its agent with --allow build"));
        }
        Ok(())
    }

    /// Relays one connection to the engine's BuildKit. The server has checked the project's grant.
    pub(super) async fn build(
        &self,
        build: v1::BuildAction,
        inputs: &mut Inputs,
        outputs: &Outputs,
    ) -> Result<(), StreamError> {
        self.require_builds().await?;
        if build.slot {
            return self.hold_build_slot(&build, inputs, outputs).await;
        }
        let _building = self.build_slot.builders.enter(&build.project);
        let session = build.session.map(|s| BuildSession { id: s.id, shared_key: s.shared_key, methods: s.methods });
        let stream = self.engine()?.buildkit(session.as_ref()).await.map_err(|error| problem(error.to_string()))?;
        outputs.send(Output::Ready(v1::StreamReady::default())).await?;
        let (reader, mut writer) = stream.into_split();
        let to_engine = async {
            while let Input::Data(data) = inputs.next().await? {
                writer.write_all(&data).await?;
            }
            Ok(())
        };
        let from_engine = async {
            let mut parts = ReaderStream::with_capacity(reader, CHUNK_BYTES);
            while let Some(data) = parts.try_next().await? {
                outputs.send(Output::Data(data)).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = to_engine => ended,
            ended = from_engine => ended,
        }
    }

    /// The client has the slot until it closes the stream.
    async fn hold_build_slot(
        &self,
        build: &v1::BuildAction,
        inputs: &mut Inputs,
        outputs: &Outputs,
    ) -> Result<(), StreamError> {
        let queued = Some(self.build_slot.is_taken());
        outputs.send(Output::Ready(v1::StreamReady { queued, ..Default::default() })).await?;
        let (slot, turn) = self.build_slot.clone().take(self.engine()?, self.runtime.data_dir().await).await;
        let late = || problem(format!("the build has not finished within {} minutes", SLOT_HELD_MAX.as_secs() / 60));
        let held = async { tokio::time::timeout(SLOT_HELD_MAX, inputs.discard()).await.map_err(|_| late())? };
        if !build.restricted {
            outputs.send(Output::BuildSlot(slot)).await?;
            return held.await;
        }
        let mut blocked = restrict(self.build_slot.node, self.engine()?, self.tables.clone(), turn);
        next_blocked(&mut blocked).await?;
        outputs.send(Output::BuildSlot(slot)).await?;
        let naming = async {
            loop {
                let blocked = next_blocked(&mut blocked).await?;
                // The rules cannot tell whose step they have blocked, and no project may learn what another one calls.
                let is_shared = self.build_slot.builders.has_other_than(&build.project);
                if !blocked.is_empty() && !is_shared {
                    outputs.send(Output::BuildSlot(v1::BuildSlot { blocked, ..Default::default() })).await?;
                }
            }
        };
        tokio::select! {
            ended = held => ended,
            failed = naming => failed,
        }
    }

    pub(super) async fn source_step(&self, action: v1::SourceAction, outputs: &Outputs) -> Result<(), StreamError> {
        if !matches!(action.step, Some(v1::source_action::Step::ReadLog(_))) {
            self.require_builds().await?;
        }
        let (began, is_attempt) =
            (tokio::time::Instant::now(), matches!(action.step, Some(v1::source_action::Step::Deploy(_))));
        let mut result = Box::pin(self.sources.take(action)).await?;
        if is_attempt && !result.problem.is_empty() && self.build_slot.has_filled_disk_since(began) {
            let full =
                "Docker's disk on the node was full during the build; free some space there (see `docker system df`)";
            result.problem = format!("{full}: {}", result.problem);
        }
        outputs.send(Output::SourceResult(result)).await
    }
}

async fn next_blocked(blocked: &mut Blocked) -> Result<Vec<String>, StreamError> {
    blocked.recv().await.unwrap_or_else(|| Err(std::io::ErrorKind::Interrupted.into())).map_err(|error| {
        problem(format!(
            "the node cannot restrict the build's network: {error}. To build without that, an admin can run `ctl \
             cluster settings --restrict-egress false`"
        ))
    })
}
