//! Measures volumes and host paths for `ctl volume list` and `use`, within a fixed time however large they are.

use proto::inventory::{Content, is_path};
use proto::v1;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::disks::walk;
use crate::host_path::look_at;
use crate::runtime::ContainerRuntime;

/// For all names together. The server waits a little longer.
const MEASURE_WITHIN: Duration = Duration::from_secs(3);
/// Beyond that, for a file system that does not answer.
const GIVE_UP_AFTER: Duration = Duration::from_secs(1);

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
            let measure = move || walk::size(&directory?, &BTreeSet::new(), until);
            let size = tokio::task::spawn_blocking(measure).await.ok().flatten();
            response.sizes.extend(size.map(|size| (name, size)));
        }
    };
    let _ = tokio::time::timeout(MEASURE_WITHIN + GIVE_UP_AFTER, measure_all).await;
    response
}
