//! Holds the builds of a Git source, or of a coding assistant, to what a deployer may do.
//!
//! The image's names need no rule here: on a node, a build gets only a temporary name in its project's repository.

use builder::{base_images, familiar, frontend_image};
use compose::Loaded;
use proto::artifact::is_shipped_name;
use proto::build::{BuildContext, BuildNetwork, BuildSpec};
use proto::id::ProjectName;

use crate::exit::Failure;

/// No frontend image is run, since one could put its steps outside the build's cgroup. The built-in one stands in for these.
const FRONTENDS: [&str; 2] = ["docker/dockerfile", "docker/dockerfile-upstream"];

/// `owner` is the project, or the group of previews, whose cache they use.
pub fn all(loaded: &mut Loaded, owner: &ProjectName, whose: &str) -> Result<(), Failure> {
    let mut refused = Vec::new();
    for (service, build) in &mut loaded.builds {
        let what = confine(build, owner).err();
        refused.extend(what.map(|what| format!("service {service}: the build of {whose} may not use {what}")));
    }
    let Some((first, others)) = refused.split_first() else { return Ok(()) };
    Err(Failure::refused(first)
        .lines(others.to_vec())
        .hint("remove it, or build that image elsewhere and name it in `image`"))
}

/// The error names what is not allowed.
fn confine(build: &mut BuildSpec, owner: &ProjectName) -> Result<(), &'static str> {
    let frontend = frontend_image(build);
    let is_dockers = |image: &str| FRONTENDS.contains(&familiar(image).split([':', '@']).next().unwrap_or_default());
    // Docker would fetch it from the host's network, and its Dockerfile could not be checked.
    let is_url =
        |context: &BuildContext| matches!(context, BuildContext::Remote(url) if !url.starts_with("docker-image://"));
    let rules = [
        (!build.entitlements.is_empty(), "`entitlements` or `privileged`"),
        (build.network == BuildNetwork::Host, "`network: host`"),
        (!build.ssh.is_empty(), "`ssh`"),
        (matches!(build.context, BuildContext::Remote(_)) || build.contexts.values().any(is_url), "a URL as a context"),
        (build.args.contains_key("BUILDKIT_SYNTAX"), "the argument BUILDKIT_SYNTAX"),
        (!frontend.as_deref().is_none_or(is_dockers), "another `# syntax=` than docker/dockerfile"),
        (base_images(build).iter().any(|image| is_shipped_name(image)), "an image that Wherry has shipped to the node"),
    ];
    if let Some((_, what)) = rules.into_iter().find(|(is_broken, _)| *is_broken) {
        return Err(what);
    }
    build.is_confined = true;
    build.use_cache_of(owner);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::build::Dockerfile;

    const CACHE_NAMESPACE: &str = "BUILDKIT_CACHE_MOUNT_NS";

    fn confined(dockerfile: &str, edit: fn(&mut BuildSpec)) -> Result<BuildSpec, &'static str> {
        let context = BuildContext::Directory(std::env::temp_dir());
        let mut build =
            BuildSpec { context, dockerfile: Dockerfile::Inline(dockerfile.to_owned()), ..Default::default() };
        edit(&mut build);
        confine(&mut build, &"shop".parse().unwrap()).map(|()| build)
    }

    #[test]
    fn a_build_gets_no_more_than_a_container_does() {
        let edits: [fn(&mut BuildSpec); 6] = [
            |build| _ = build.entitlements.insert("security.insecure".to_owned()),
            |build| build.network = BuildNetwork::Host,
            |build| _ = build.ssh.insert("default".to_owned(), "/run/agent".into()),
            |build| build.context = BuildContext::Remote("https://127.0.0.1/a.git".to_owned()),
            |build| _ = build.contexts.insert("a".to_owned(), BuildContext::Remote("http://127.0.0.1/a".to_owned())),
            |build| _ = build.args.insert("BUILDKIT_SYNTAX".to_owned(), "my/frontend".to_owned()),
        ];
        assert_eq!(edits.map(|edit| confined("FROM a", edit).is_err()), [true; 6]);
        let shipped = format!("FROM {}", proto::artifact::local_name(&"wiki".parse().unwrap(), "0a"));
        for dockerfile in ["# syntax=my/frontend\nFROM a", "# syntax=docker/dockerfile-x:1\nFROM a", &shipped] {
            confined(dockerfile, |_| {}).expect_err(dockerfile);
        }
        assert!(confined("# syntax=docker.io/docker/dockerfile:1\nFROM a", |_| {}).unwrap().is_confined);
        let own = confined("//syntax=my/frontend", |build| {
            _ = build.args.insert(CACHE_NAMESPACE.into(), "wherry-wiki".into())
        });
        let own = own.unwrap();
        assert_eq!((own.is_confined, own.args[CACHE_NAMESPACE].as_str()), (true, "wherry-shop"));
    }
}
