//! Sends the layers of an artifact that the cluster lacks, with progress.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::artifact::Manifest;
use proto::streams::{Action, Input, Output};
use proto::v1;
use shipping::chunks;

use super::Shipment;
use crate::exit::{Exit, Failure};
use crate::output::Terminal;
use crate::output::size::with_unit;
use crate::output::style::{DIM, paint};
use crate::session::Session;

const REDRAW_EVERY: Duration = Duration::from_millis(100);
/// Without a terminal, progress is a line of its own.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// A change of leader cuts the stream, and the next one goes on after the last whole layer.
const RESUMES_MAX: usize = 5;
const RESUME_AFTER: Duration = Duration::from_secs(1);

/// Writes the layer with this digest, compressed. It may block.
pub type WriteLayer = Arc<dyn Fn(&str, &mut dyn Write) -> io::Result<()> + Send + Sync>;

/// Where large files wait for their upload. `/tmp` is often in memory.
pub fn scratch_dir(session: &Session) -> PathBuf {
    let given = session.env.get("TMPDIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    given.or_else(|| Some(PathBuf::from("/var/tmp")).filter(|dir| dir.is_dir())).unwrap_or_else(std::env::temp_dir)
}

/// Returns when enough nodes have all of it. `sizes` are rough.
pub async fn artifact(
    terminal: &mut Terminal,
    shipment: Shipment<'_>,
    manifest: &Manifest,
    sizes: BTreeMap<String, u64>,
    write: WriteLayer,
) -> Result<(), Failure> {
    let project = shipment.cluster.project.to_string();
    let put = v1::PutArtifactAction { project, manifest: Some(manifest.into()), sizes, room: None };
    let mut progress = Progress { terminal, name: &manifest.name, bytes: 0, shown: Instant::now() };
    let sent = Box::pin(send_resuming(shipment, put, write, &mut progress)).await;
    let (terminal, name) = (progress.terminal, &manifest.name);
    if terminal.live {
        terminal.say_inline("\r\x1b[2K");
    }
    let layers = sent.map_err(|failure| {
        let exit = if failure.exit == Exit::Unreachable { failure.exit } else { Exit::Refused };
        let again = "nothing was applied; the next `ctl apply` resumes the upload after the last complete layer";
        Failure::new(exit, format!("{name} cannot be uploaded: {}", failure.message)).hint(again)
    })?;
    let of = manifest.images.iter().map(|image| image.layers.len()).sum::<usize>();
    let is_layer = |digest: &&String| manifest.images.iter().all(|image| image.config != **digest);
    match (layers.iter().filter(is_layer).count(), with_unit(progress.bytes)) {
        _ if layers.is_empty() => {}
        (_, size) if of == 0 => terminal.say(&format!("uploaded {name}: {size}")),
        (count, size) => terminal.say(&format!("uploaded {name}: {count} of {of} layers, {size}")),
    }
    Ok(())
}

async fn send_resuming(
    shipment: Shipment<'_>,
    put: v1::PutArtifactAction,
    write: WriteLayer,
    progress: &mut Progress<'_>,
) -> Result<Vec<String>, Failure> {
    for _ in 0..RESUMES_MAX {
        match send(shipment, put.clone(), Arc::clone(&write), progress).await {
            Err(failure) if matches!(failure.exit, Exit::TimedOut | Exit::Unreachable) => {
                tokio::time::sleep(RESUME_AFTER).await
            }
            outcome => return outcome,
        }
    }
    send(shipment, put, write, progress).await
}

/// Returns the layers that were sent.
async fn send(
    shipment: Shipment<'_>,
    put: v1::PutArtifactAction,
    write: WriteLayer,
    progress: &mut Progress<'_>,
) -> Result<Vec<String>, Failure> {
    let mut stream = shipment.client.open_action(Action::PutArtifact(put)).await?;
    let layers = std::mem::take(&mut stream.ready.layers);
    let upload = async {
        for (index, digest) in layers.iter().enumerate() {
            let (write, digest) = (Arc::clone(&write), digest.clone());
            let mut parts = chunks::written(move |out| write(&digest, out));
            while let Some(data) = parts.recv().await.transpose()? {
                progress.add(data.len(), index + 1, layers.len());
                // If the stream has ended, its last message tells why.
                let _ = stream.input.send(Input::Data(data)).await;
            }
            let _ = stream.input.send(Input::Eof(true)).await;
        }
        std::future::pending::<io::Result<()>>().await
    };
    tokio::select! {
        Err(error) = upload => Err(Failure::refused(error.to_string())),
        end = stream.output.next() => match end? {
            Output::End(_) => Ok(layers.clone()),
            _ => Err(Failure::refused("the server sent an unexpected response to the upload")
                .hint("check for a version mismatch with `ctl version`")),
        }
    }
}

struct Progress<'a> {
    terminal: &'a mut Terminal,
    name: &'a str,
    bytes: u64,
    shown: Instant,
}

impl Progress<'_> {
    fn add(&mut self, bytes: usize, layer: usize, of: usize) {
        self.bytes += bytes as u64;
        if self.shown.elapsed() < if self.terminal.live { REDRAW_EVERY } else { LINE_EVERY } {
            return;
        }
        self.shown = Instant::now();
        let text = format!("uploading {}: part {layer} of {of}, {}", self.name, with_unit(self.bytes));
        match self.terminal.live {
            true => self.terminal.say_inline(&format!("\r\x1b[2K{}", paint(DIM, &text))),
            false => self.terminal.say(&text),
        }
    }
}
