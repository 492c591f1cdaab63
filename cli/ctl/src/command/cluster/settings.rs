//! `ctl cluster settings`: shows and changes the settings of the whole cluster.

use proto::v1;

use crate::args::ClusterSettingsArgs;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub async fn run(session: &mut Session, args: &ClusterSettingsArgs) -> Result<Exit, Failure> {
    let [lost_after_ms, keep_deleted_ms] = [args.lost_after, args.keep_deleted]
        .map(|time| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)));
    let (auto_rebalance, image_checks) = (args.auto_rebalance, args.image_checks);
    let [allow_egress, disallow_egress] =
        [&args.allow_egress, &args.disallow_egress].map(|all| Vec::from_iter(all.iter().map(ToString::to_string)));
    let has_egress = args.restrict_egress.is_some() || !allow_egress.is_empty() || !disallow_egress.is_empty();
    let request = v1::ConfigureClusterRequest {
        request: None,
        lost_after_ms,
        auto_rebalance,
        image_checks,
        keep_deleted_ms,
        count_calls: args.count_calls,
        restrict_egress: args.restrict_egress,
        allow_egress,
        disallow_egress,
    };
    let settings = session.client().await?.call(request).await?;
    let ignored = [
        (image_checks.is_some() && settings.image_checks.is_none(), "image-checks"),
        (keep_deleted_ms.is_some() && settings.keep_deleted_ms.is_none(), "keep-deleted"),
        (args.count_calls.is_some() && settings.count_calls.is_none(), "count-calls"),
        (has_egress && settings.count_calls.is_none(), "restrict-egress"),
    ];
    if let Some((_, name)) = ignored.iter().find(|(is_ignored, _)| *is_ignored) {
        let failure = Failure::refused(format!("this cluster is too old for the setting {name}, so it was ignored"));
        return Err(failure.hint("upgrade the cluster with `ctl cluster upgrade`"));
    }
    let with_metadata = args.allow_egress.iter().filter(|one| one.allows(proto::egress::METADATA_ADDRESS, 80));
    session.terminal.notes(with_metadata.map(|one| {
        format!(
            "{one} lets previews and builds reach a cloud's metadata service, which hands out the host's credentials"
        )
    }));
    session.terminal.line(&format!("lost-after      {}", proto::duration::age(settings.lost_after_ms)))?;
    session.terminal.line(&format!("auto-rebalance  {}", settings.auto_rebalance))?;
    session.terminal.line(&format!("image-checks    {}", settings.image_checks.unwrap_or_default()))?;
    session.terminal.line(&format!("keep-deleted    {}", proto::duration::age(settings.keep_deleted_ms())))?;
    if let Some(count_calls) = settings.count_calls {
        let restricted =
            settings.restrict_egress.map_or("only for new sources and previews".to_owned(), |it| it.to_string());
        let allowed =
            if settings.allowed_egress.is_empty() { "none".to_owned() } else { settings.allowed_egress.join(" ") };
        session.terminal.line(&format!("count-calls     {count_calls}"))?;
        session.terminal.line(&format!("restrict-egress {restricted}"))?;
        session.terminal.line(&format!("allow-egress    {allowed}"))?;
    }
    Ok(Exit::Done)
}

/// For `ctl cluster init`: the cluster contacts registries by itself, which its admin should know.
pub async fn mention_image_checks(session: &mut Session, client: &Client) {
    let settings = client.call(v1::ConfigureClusterRequest::default()).await;
    let text = "once a day, the cluster asks the registries of your images whether they have newer ones; see `ctl get \
        images`, or switch that off with `ctl cluster settings --image-checks false`";
    session.terminal.notes(settings.is_ok_and(|settings| settings.image_checks == Some(true)).then_some(text));
}
