//! `ctl build`: builds a Compose file's images and stores them in the cluster. Nothing is rolled out.

use proto::id::ServiceName;

use crate::args::{BuildArgs, ShipArgs};
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::session::Session;
use crate::ship::builds::{self, LocalEngine};
use crate::ship::cluster::Deployment;
use crate::ship::selection::chosen;
use crate::ship::{Purpose, Shipment, build_order};

pub async fn run(session: &mut Session, args: &BuildArgs) -> Result<Exit, Failure> {
    let loaded = manifest_loader::load(session, &args.manifest)?;
    let services = chosen(&loaded, &args.services)?;
    if !services.iter().any(|name| loaded.builds.contains_key(*name)) {
        session.terminal.say("no service has a `build` section; there is nothing to do");
        return Ok(Exit::Done);
    }
    let client = &session.client().await?;
    let cluster = &Deployment::of(client, &loaded.spec.name).await?;
    let shipment = Shipment { client, cluster, args: &ShipArgs::default(), purpose: Purpose::Apply, take_over: false };
    let engine = LocalEngine::find(session, shipment).await;
    let is_pulled = |name: &ServiceName| {
        cluster.present(name, loaded.builds[name].tag()).is_some_and(|present| !present.image_digest.is_empty())
    };
    let mut all = build_order::ordered(&loaded, &|name| services.contains(&name), &|base| !is_pulled(base));
    for build in &mut all {
        build.spec.no_cache |= args.no_cache;
        build.spec.pull |= args.pull;
    }
    let ids = Box::pin(builds::build(session, shipment, &engine, &all, &loaded.spec)).await?;
    for (build, id) in all.iter().zip(ids).filter_map(|(build, id)| Some((build, id?))) {
        session.terminal.line(&format!("{}  {id}", build.spec.tag()))?;
    }
    Ok(Exit::Done)
}
