//! A node's engine as one that builds: each of BuildKit's connections is a stream through the servers.

use std::collections::BTreeMap;

use builder::BuildEngine;
use futures_util::TryStreamExt;
use proto::streams::{Action, CHUNK_BYTES, Input, Output};
use proto::v1;
use shipping::engine::{BuildSession, EngineError};
use shipping::platform::{self, LocalStream};
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;

use super::Shipment;
use super::cluster::DeploymentNode;
use crate::client::streams::TaskStream;

#[derive(Debug)]
pub struct NodeEngine<'a> {
    pub shipment: Shipment<'a>,
    pub node: &'a DeploymentNode,
    /// The names that the images built so far have there.
    pub renamed: BTreeMap<String, String>,
}

#[tonic::async_trait]
impl BuildEngine for NodeEngine<'_> {
    async fn version(&self) -> Result<String, EngineError> {
        Ok(self.node.engine_version.clone())
    }

    fn renamed(&self) -> BTreeMap<String, String> {
        self.renamed.clone()
    }

    async fn connect(&self, session: Option<&BuildSession>) -> Result<LocalStream, EngineError> {
        let session =
            session.cloned().map(|s| v1::BuildSession { id: s.id, shared_key: s.shared_key, methods: s.methods });
        let (project, node) = (self.shipment.cluster.project.to_string(), self.node.name.clone());
        let opened = self
            .shipment
            .client
            .open_action(Action::Build(v1::BuildAction { project, node, session, ..Default::default() }))
            .await;
        let stream = opened.map_err(|failure| EngineError::Local(failure.message))?;
        let (ours, theirs) = platform::pair()?;
        tokio::spawn(relay(ours, stream));
        Ok(theirs)
    }
}

/// Ends with either side. BuildKit's client then reports the lost connection.
async fn relay(socket: LocalStream, mut stream: TaskStream) {
    let (reader, mut writer) = platform::split(socket);
    let to_node = async {
        let mut parts = ReaderStream::with_capacity(reader, CHUNK_BYTES);
        while let Ok(Some(data)) = parts.try_next().await
            && stream.input.send(Input::Data(data)).await.is_ok()
        {}
    };
    let from_node = async {
        while let Ok(Output::Data(data)) = stream.output.next().await
            && writer.write_all(&data).await.is_ok()
        {}
    };
    tokio::select! {
        () = to_node => {}
        () = from_node => {}
    }
}
