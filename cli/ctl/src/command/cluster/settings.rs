//! `ctl cluster settings`: shows and changes the settings of the whole cluster.

use proto::v1;

use crate::args::ClusterSettingsArgs;
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub async fn run(session: &mut Session, args: &ClusterSettingsArgs) -> Result<Exit, Failure> {
    let lost_after_ms = args.lost_after.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let request = v1::ConfigureClusterRequest { request: None, lost_after_ms, auto_rebalance: args.auto_rebalance };
    let settings = session.client().await?.call(request).await?;
    session.terminal.line(&format!("lost-after      {}", proto::duration::age(settings.lost_after_ms)))?;
    session.terminal.line(&format!("auto-rebalance  {}", settings.auto_rebalance))?;
    Ok(Exit::Done)
}
