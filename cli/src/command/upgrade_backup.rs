//! The backup that `cluster upgrade` takes before it changes anything.

use std::io::Write;
use std::path::{Path, PathBuf};

use crate::client::Client;
use crate::exit::Failure;

/// Saves the cluster's state in `backups/` below `dir`, in a file that only its owner can read.
pub(super) async fn save(client: Result<Client, Failure>, dir: &Path) -> Result<PathBuf, Failure> {
    let saved = async {
        let (summary, content) = client?.backup().await?;
        let (dir, now) = (dir.join("backups"), jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"));
        let path = dir.join(format!("before-upgrade-{}-{now}.backup", summary.cluster));
        let write = || {
            std::fs::create_dir_all(&dir)?;
            let mut file = tempfile::NamedTempFile::new_in(&dir)?;
            file.write_all(&content)?;
            file.persist(&path)?.sync_all()
        };
        write().map_err(|error| Failure::refused(format!("cannot write {}: {error}", path.display())))?;
        Ok(path)
    };
    saved.await.map_err(|cause: Failure| {
        Failure::new(cause.exit, format!("nothing was upgraded, because the backup failed: {cause}"))
            .hint("--no-backup goes on without one; wherry 0.1.0 cannot make any")
    })
}
