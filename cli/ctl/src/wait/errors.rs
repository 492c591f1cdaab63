//! Warns if a release has made requests fail. The leader judges; ctl waits while its verdict is open.

use std::time::Duration;

use proto::v1;

use crate::client::Client;
use crate::notice::NoticeKind;
use crate::output::Terminal;
use crate::output::table::one_line;

const ASK_EVERY: Duration = Duration::from_millis(500);
/// The leader decides within this time after an update. One that waits for a promotion has no end.
const WAIT_AT_MOST: Duration = Duration::from_secs(30);

/// Prints the warnings and returns them. The release has been rolled out, so nothing here fails the command.
pub async fn warn(terminal: &mut Terminal, client: &Client, project: &str, release: u64) -> Vec<String> {
    let request = v1::GetAlertsRequest { project: project.to_owned(), release: Some(release), ..Default::default() };
    let ask = async {
        let mut has_said = false;
        loop {
            let errors = client.call(request.clone()).await.ok()?.update_errors?;
            if !errors.undecided || !errors.warnings.is_empty() {
                return Some(errors.warnings);
            } else if !std::mem::replace(&mut has_said, true) {
                terminal.say("checking the first requests to the new version");
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    let warnings = tokio::select! {
        asked = tokio::time::timeout(WAIT_AT_MOST, ask) => asked.ok().flatten().unwrap_or_default(),
        _ = tokio::signal::ctrl_c() => Vec::new(),
    };
    terminal.notices(NoticeKind::RequestsFail, warnings.iter().map(|warning| one_line(warning)));
    warnings
}
