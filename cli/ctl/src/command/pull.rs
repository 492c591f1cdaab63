//! `ctl pull`: has nodes fetch what a Compose file's image names mean in their registries now. The next apply uses that.

use std::collections::BTreeMap;

use proto::spec::PullPolicy;
use proto::v1;

use crate::args::PullArgs;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::session::Session;
use crate::ship::cluster::Deployment;
use crate::ship::selection::chosen;

pub async fn run(session: &mut Session, args: &PullArgs) -> Result<Exit, Failure> {
    let (loaded, client) = manifest_loader::connect(session, &args.manifest).await?;
    let project = &loaded.spec.name;
    let cluster = Deployment::of(&client, project).await?;
    let mut images = BTreeMap::new();
    for name in chosen(&loaded, &args.services)? {
        let container = &loaded.spec.services[name].container;
        let (image, is_named) = (&container.image, !args.services.is_empty());
        let present = cluster.present(name, image);
        let will_build =
            container.pull != PullPolicy::Always && loaded.builds.values().any(|build| build.tags.contains(image));
        let why_not = if container.pull == PullPolicy::Never || container.has_fixed_image() {
            "is not pulled: it is pinned to an exact image, or has `pull_policy: never`".to_owned()
        } else if will_build
            && (cluster.was_built(image) || present.is_none_or(|p| p.image_digest.is_empty()) && !is_named)
        {
            "is built by `ctl apply`; set `pull_policy: always` to pull it instead".to_owned()
        } else if present.is_some_and(|present| !present.image_id.is_empty()) && !is_named {
            // On Docker Hub, the name of a local image may be somebody else's.
            format!(
                "is not pulled, because the service runs a local image of that name. To switch to the \
                 registry's image, add `{name}` to this command"
            )
        } else {
            images.insert(image, (container.platform.clone(), present.map(|present| &present.image_digest)));
            continue;
        };
        session.terminal.say(&format!("{name}: `{image}` {why_not}"));
    }
    let mut failures = Vec::new();
    for (image, (platform, present)) in images {
        session.terminal.say(&format!("pulling {image}"));
        match client.call(v1::PullImageRequest { project: project.to_string(), image: image.clone(), platform }).await {
            Ok(pulled) if Some(&pulled.digest) == present => session.terminal.line(&format!("{image}: up to date"))?,
            Ok(pulled) => session
                .terminal
                .line(&format!("{image}: pulled, and will be used by the next `ctl apply` ({})", pulled.digest))?,
            Err(error) => failures.push(Failure::from(error).message),
        }
    }
    if failures.is_empty() {
        Ok(Exit::Done)
    } else {
        let is_refused = failures.iter().any(|words| proto::login::is_refusal(words));
        let hint = is_refused
            .then_some("if an image is private or its password has changed, run `ctl registry login HOST -u USER`");
        Err(hint.into_iter().fold(Failure::refused("not all images were pulled").lines(failures), Failure::hint))
    }
}
