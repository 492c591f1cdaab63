//! The backup that `cluster upgrade` takes before it changes anything.

use std::path::{Path, PathBuf};

use crate::client::Client;
use crate::exit::{Failure, cannot};
use crate::private_file;

/// Saves the cluster's state in `backups/` below `dir`, in a file that only its owner can read.
pub(super) async fn save(client: Result<Client, Failure>, dir: &Path) -> Result<PathBuf, Failure> {
    let saved = async {
        let (summary, content) = client?.backup().await?;
        let (dir, now) = (dir.join("backups"), jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"));
        let path = dir.join(format!("before-upgrade-{}-{now}.backup", summary.cluster));
        private_file::write_with_directory(&path, &content).map_err(cannot("write", &path))?;
        Ok(path)
    };
    saved.await.map_err(|cause: Failure| {
        Failure::new(cause.exit, format!("nothing was upgraded, because the backup failed: {cause}"))
            .hint("use --no-backup to upgrade without a backup (required if the cluster runs wherry 0.1.0)")
    })
}
