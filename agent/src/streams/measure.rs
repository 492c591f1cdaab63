//! Measures volumes and host paths for `ctl volume list` and `use`, within a fixed time however large they are.

use proto::inventory::{Content, is_path};
use proto::v1;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::host_path::look_at;
use crate::runtime::ContainerRuntime;

/// For all names together. The server waits a little longer.
const MEASURE_WITHIN: Duration = Duration::from_secs(3);
/// Beyond that, for a file system that does not answer.
const GIVE_UP_AFTER: Duration = Duration::from_secs(1);
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

pub(super) async fn sizes(runtime: &dyn ContainerRuntime, request: v1::MeasureDataRequest) -> v1::MeasureDataResponse {
    let v1::MeasureDataRequest { names, skip_sizes } = request;
    let (end, count) = (Instant::now() + MEASURE_WITHIN, names.len());
    let mut response = v1::MeasureDataResponse::default();
    let measure_all = async {
        for (done, name) in names.into_iter().enumerate() {
            let Some(left) = end.checked_duration_since(Instant::now()) else { return };
            if is_path(&name) {
                let path = PathBuf::from(&name);
                match tokio::task::spawn_blocking(move || look_at(&path).content).await {
                    Ok(Content::Absent) => response.absent_paths.push(name.clone()),
                    Ok(Content::Empty) => response.empty_paths.push(name.clone()),
                    Ok(Content::Data) | Err(_) => {}
                }
            }
            let directory = match runtime.access() {
                _ if skip_sizes => continue,
                _ if is_path(&name) => Some(PathBuf::from(&name)),
                Some(access) => access.plain_volume_dir(&name).await.ok().flatten(),
                None => None,
            };
            // Most are small, so each may take half of what is left.
            let until = Instant::now() + if done + 1 == count { left } else { left / 2 };
            let size = tokio::task::spawn_blocking(move || size(&directory?, until)).await.ok().flatten();
            response.sizes.extend(size.map(|size| (name, size)));
        }
    };
    let _ = tokio::time::timeout(MEASURE_WITHIN + GIVE_UP_AFTER, measure_all).await;
    response
}

/// Stays on one file system and follows no links.
fn size(root: &Path, until: Instant) -> Option<v1::DataSize> {
    let metadata = std::fs::metadata(root).ok()?;
    if !metadata.is_dir() {
        return Some(v1::DataSize { bytes: metadata.blocks() * BLOCK_BYTES, partial: false });
    }
    let (mut size, mut open) = (v1::DataSize::default(), vec![std::fs::read_dir(root).ok()?]);
    while let Some(directory) = open.last_mut() {
        if Instant::now() >= until {
            return Some(v1::DataSize { partial: true, ..size });
        }
        let Some(Ok(entry)) = directory.next() else {
            open.pop();
            continue;
        };
        let Some(own) = entry.metadata().ok().filter(|own| own.dev() == metadata.dev()) else { continue };
        size.bytes += own.blocks() * BLOCK_BYTES;
        if own.is_dir() {
            std::fs::read_dir(entry.path()).map_or_else(|_| size.partial = true, |inner| open.push(inner));
        }
    }
    Some(size)
}
