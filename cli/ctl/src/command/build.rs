//! `ctl build`: builds a Compose file's images and stores them in the cluster. Nothing is rolled out.

use compose::Loaded;
use proto::id::ServiceName;

use crate::args::{BuildArgs, ShipArgs};
use crate::exit::{Exit, Failure};
use crate::manifest_loader::Manifest;
use crate::session::Session;
use crate::ship::builds::{self, LocalEngine};
use crate::ship::cluster::Deployment;
use crate::ship::policy::ShipPolicy;
use crate::ship::selection::chosen;
use crate::ship::{Purpose, Shipment, build_order};

pub async fn run(session: &mut Session, args: &BuildArgs) -> Result<Exit, Failure> {
    let manifest = Manifest::read(session, &args.manifest)?;
    if let Ok(local) = manifest.local()
        && !local.variables.matters
        && is_nothing_to_build(session, local, args)?
    {
        return Ok(Exit::Done);
    }
    let (loaded, client) = Box::pin(manifest.connect(session)).await?;
    if is_nothing_to_build(session, &loaded, args)? {
        return Ok(Exit::Done);
    }
    let (services, client) = (chosen(&loaded, &args.services)?, &client);
    let cluster = &Deployment::of(client, &loaded.spec.name).await?;
    let ship = ShipArgs::default();
    let policy = ShipPolicy::of(cluster, &ship);
    let shipment = Shipment { client, cluster, args: &ship, policy, purpose: Purpose::Apply, take_over: false };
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

fn is_nothing_to_build(session: &mut Session, loaded: &Loaded, args: &BuildArgs) -> Result<bool, Failure> {
    let is_nothing = !chosen(loaded, &args.services)?.iter().any(|name| loaded.builds.contains_key(*name));
    if is_nothing {
        session.terminal.say("no service has a `build` section; there is nothing to do");
    }
    Ok(is_nothing)
}
