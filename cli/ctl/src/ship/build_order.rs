//! Which builds run, and in which order: each after those whose images it uses, and otherwise as `depends_on` says.
//!
//! Reads Dockerfiles, and does no other I/O.

use std::collections::{BTreeMap, BTreeSet};

use builder::{base_images, familiar};
use compose::Loaded;
use proto::build::BuildSpec;
use proto::id::ServiceName;

use crate::exit::Failure;

/// One build, with the names of all services that share it among its tags.
#[derive(Debug, Clone)]
pub struct SharedBuild {
    pub spec: BuildSpec,
    pub services: Vec<ServiceName>,
    /// The indexes of the earlier builds whose images it uses.
    pub bases: BTreeSet<usize>,
}

/// For each service, those that come before it.
type Edges<'a> = BTreeMap<&'a ServiceName, Vec<&'a ServiceName>>;

/// The builds of the services that are chosen, and of those of their bases for which `is_built_as_base` holds.
pub fn ordered(
    loaded: &Loaded,
    is_chosen: &dyn Fn(&ServiceName) -> bool,
    is_built_as_base: &dyn Fn(&ServiceName) -> bool,
) -> Vec<SharedBuild> {
    let mut bases = Edges::new();
    let mut open = Vec::from_iter(loaded.builds.keys().filter(|name| is_chosen(name)));
    while let Some(name) = open.pop() {
        bases.entry(name).or_insert_with(|| {
            let own = Vec::from_iter(bases_of(loaded, name).filter(|base| is_chosen(base) || is_built_as_base(base)));
            open.extend(&own);
            own
        });
    }
    // A service may well start after one that copies from its image, so the second order overrules the first.
    let waits = loaded.spec.services.iter().map(|(name, service)| (name, service.depends_on.keys().collect()));
    let as_started = sorted(bases.keys().copied().collect(), &waits.collect());
    let mut all: Vec<SharedBuild> = Vec::new();
    let mut indexes = BTreeMap::new();
    for name in sorted(as_started, &bases).into_iter().filter(|name| bases.contains_key(name)) {
        let spec = &loaded.builds[name];
        let is_same = |known: &SharedBuild| BuildSpec { tags: spec.tags.clone(), ..known.spec.clone() } == *spec;
        let index = all.iter().position(is_same).unwrap_or_else(|| {
            let bases = bases[name].iter().filter_map(|base| indexes.get(base)).copied().collect();
            all.push(SharedBuild { spec: spec.clone(), services: Vec::new(), bases });
            all.len() - 1
        });
        all[index].services.push(name.clone());
        indexes.insert(name, index);
    }
    for SharedBuild { spec, services, .. } in &mut all {
        // The first tag names the stored image, which must not depend on the order.
        services.sort_by_key(|name| (!loaded.spec.services.contains_key(name), name.clone()));
        let (tags, mut seen) = (services.iter().flat_map(|name| &loaded.builds[name].tags), BTreeSet::new());
        spec.tags = tags.filter(|tag| seen.insert(*tag)).cloned().collect();
    }
    all
}

fn bases_of<'a>(loaded: &'a Loaded, name: &ServiceName) -> impl Iterator<Item = &'a ServiceName> {
    let images = base_images(&loaded.builds[name]);
    let is_used = move |build: &BuildSpec| build.tags.iter().any(|tag| images.contains(familiar(tag)));
    loaded.builds.iter().filter(move |(_, build)| is_used(build)).map(|(base, _)| base)
}

/// Keeps the order of `names`, but puts before each what the edges lead to. An edge that closes a cycle is ignored.
fn sorted<'a>(names: Vec<&'a ServiceName>, edges: &Edges<'a>) -> Vec<&'a ServiceName> {
    let (mut order, mut seen) = (Vec::new(), BTreeSet::new());
    let mut open = Vec::from_iter(names.into_iter().rev().map(|name| (name, false)));
    while let Some((name, is_ready)) = open.pop() {
        if is_ready {
            order.push(name);
        } else if seen.insert(name) {
            open.push((name, true));
            open.extend(edges.get(name).into_iter().flatten().rev().map(|earlier| (*earlier, false)));
        }
    }
    order
}

/// The architectures to build each image for: those that it is `shipped` for, and those of the builds that use it.
pub fn needed_architectures(builds: &[SharedBuild], shipped: &[BTreeSet<String>]) -> Vec<BTreeSet<String>> {
    let mut needed = shipped.to_vec();
    for (index, build) in builds.iter().enumerate().rev() {
        for base in &build.bases {
            needed[*base] = &needed[*base] | &needed[index];
        }
    }
    needed
}

/// Images are pinned by their names, so both services would run the last build.
pub fn refuse_one_name_for_two(builds: &[SharedBuild]) -> Result<(), Failure> {
    let mut owners = BTreeMap::new();
    for SharedBuild { spec, services, .. } in builds {
        if let Some(other) = owners.insert(spec.tag(), &services[0]) {
            let why = format!("{other} and {} build different images under the name `{}`", services[0], spec.tag());
            return Err(Failure::refused(why).hint("give each service its own `image` name, or omit `image`"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each service is its name, its base image and its `depends_on`. One without a base image is not built.
    fn project(services: &[(&str, &str, &str)]) -> Loaded {
        let mut text = "name: p\nservices:\n".to_owned();
        for (name, base, waits) in services {
            let source = if base.is_empty() {
                "image: x".to_owned()
            } else {
                format!("build: {{dockerfile_inline: FROM {base}}}")
            };
            text.push_str(&format!("  {name}: {{{source}, depends_on: [{waits}]}}\n"));
        }
        let options = compose::LoadOptions {
            inputs: vec![compose::Input::Text { name: "-".to_owned(), bytes: text.into() }],
            profiles: Vec::new(),
            project_name: None,
            env: BTreeMap::new(),
            working_dir: env!("CARGO_MANIFEST_DIR").into(),
        };
        compose::load(&options, &compose::Disk).unwrap()
    }

    fn tags(builds: &[SharedBuild]) -> String {
        Vec::from_iter(builds.iter().map(|build| build.spec.tags.join("+"))).join(" ")
    }

    #[test]
    fn a_build_comes_after_what_it_uses_or_depends_on() {
        for (services, expect) in [
            (&[("a", "x", "b"), ("b", "", "c"), ("c", "y", "")][..], "p-c p-a"),
            (&[("a", "p-b", ""), ("b", "x", "a")], "p-b p-a"),
            (&[("a", "p-c", ""), ("b", "x", "a"), ("c", "x", "")], "p-b+p-c p-a"),
            (&[("a", "p-b", ""), ("b", "p-a", ""), ("c", "p-c", "")], "p-b p-a p-c"),
        ] {
            assert_eq!(tags(&ordered(&project(services), &|_| true, &|_| false)), expect);
        }
    }

    #[test]
    fn bases_are_built_for_the_architectures_of_their_users() {
        let loaded = project(&[("a", "p-b", "d"), ("b", "p-c", ""), ("c", "x", ""), ("d", "y", "")]);
        assert_eq!(tags(&ordered(&loaded, &|name| name.as_str() == "a", &|_| false)), "p-a");
        let builds = ordered(&loaded, &|name| name.as_str() == "a", &|_| true);
        assert_eq!(tags(&builds), "p-c p-b p-a");
        let set = |words: &str| BTreeSet::from_iter(words.split_whitespace().map(str::to_owned));
        let needed = needed_architectures(&builds, &["amd64", "", "arm64"].map(set));
        assert_eq!(needed, ["amd64 arm64", "arm64", "arm64"].map(set));
    }
}
