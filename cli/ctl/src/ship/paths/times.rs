//! Gives an upload the times of its files, continuing from those in the present release.

use std::io;
use std::sync::Arc;

use proto::compat::versions::FILE_TIMES;
use proto::limits::UPLOAD_TIMES_MAX_BYTES;
use proto::spec::{ProjectSpec, Upload};
use proto::v1;
use shipping::chunks::blocking;
use shipping::tree::Tree;

use crate::exit::Failure;
use crate::ship::{Purpose, Shipment};

/// Bytes of times that a project's mounts of directories share: a tenth of the log entry that its spec must fit in.
const PROJECT_TIMES_BYTES: usize = 8 * UPLOAD_TIMES_MAX_BYTES;

/// The bytes for each of so many mounts.
pub fn share(mounts: usize) -> usize {
    (PROJECT_TIMES_BYTES / mounts.max(1)).min(UPLOAD_TIMES_MAX_BYTES)
}

/// The value of `upload.times`, in at most `share` bytes. The inner error is that of reading the files.
pub async fn of(
    shipment: Shipment<'_>,
    spec: &ProjectSpec,
    upload: &Upload,
    tree: Arc<Tree>,
    share: usize,
) -> Result<io::Result<String>, Failure> {
    let cluster = shipment.cluster;
    let present = cluster.release.as_ref().map(|release| present(release, spec, &upload.name)).unwrap_or_default();
    // Also if it has no times, because adding them would replace containers whose files have not changed.
    if let Some(same) = present.iter().find(|known| known.digest == upload.digest) {
        return Ok(Ok(same.times.clone()));
    }
    if shipment.purpose == Purpose::Plan || cluster.state_version < FILE_TIMES {
        return Ok(Ok(String::new()));
    }
    // Like the digest of a secret, the hashes must not let a reader of the spec try out passwords offline.
    let label = format!("file times of {}", cluster.project);
    let key = shipment.client.digest(v1::BlobKind::Secret, label.into_bytes()).await?;
    let earlier = Vec::from_iter(present.iter().map(|known| known.times.clone()));
    let now = u32::try_from(crate::time::now_ms() / 1000).unwrap_or(u32::MAX);
    Ok(blocking(move || shipping::times::next(&tree, &earlier, &key, now, share)).await)
}

/// The release's uploads of a path. A service that has left the Compose file has old ones, which are the last resort.
fn present<'a>(release: &'a ProjectSpec, spec: &ProjectSpec, name: &str) -> Vec<&'a Upload> {
    let uploads = |is_listed: bool| {
        let services = release.services.iter().filter(|(service, _)| spec.services.contains_key(*service) == is_listed);
        Vec::from_iter(services.flat_map(|(_, service)| service.container.uploads()).filter(|known| known.name == name))
    };
    Some(uploads(true)).filter(|listed| !listed.is_empty()).unwrap_or_else(|| uploads(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_mounts_share_the_room_for_times() {
        assert_eq!([0, 1, 8].map(share), [UPLOAD_TIMES_MAX_BYTES; 3]);
        assert!([9, 500].iter().all(|mounts| share(*mounts) * mounts <= PROJECT_TIMES_BYTES));
    }
}
