//! Image pinning: a release keeps the image that its tag first resolved to.
//!
//! Besides an image update, only an apply changes the image: when a build, load or pull has moved the tag on the service's nodes, or when
//! `pull_policy: always` finds a new digest in the registry. Pure. Called by `api` and `images`.

use proto_model::id::{NodeId, ServiceKey, TaskId};
use proto_model::image_name::is_same_repository;
use proto_model::spec::{ContainerSpec, PullPolicy};

use crate::model::{Service, Task};
use crate::state::{IMAGES, State};

/// Identifies an image by content. Exactly one field is set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PinnedImage {
    /// Docker's id, of an image that is in no registry.
    pub id: String,
    /// The registry digest.
    pub digest: String,
}

/// An image in a node's local store.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeImage {
    pub id: String,
    /// The registry digest; empty for an image that was not pulled.
    pub digest: String,
    /// When it was built, in milliseconds since 1970.
    pub created_ms: u64,
}

/// The inputs for resolving a service's image tag.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageCandidates {
    /// The image that the current release is pinned to.
    pub present: Option<PinnedImage>,
    /// The images that the tag points to on the queried nodes.
    pub named: Vec<NodeImage>,
    /// The currently pinned image as found on the queried nodes.
    pub running: Vec<NodeImage>,
    /// The tag's digest in the registry, if it was queried and responded.
    pub in_registry: Option<String>,
    /// A node's tag may be stale: from an earlier time when the service ran there, or from before the present image was
    /// shipped or pulled for this project alone.
    pub tags_may_be_stale: bool,
    /// The digest that `ctl pull` has fetched for the project since its last release.
    pub pulled: Option<String>,
    /// The digest that the project's image updates have chosen. No tag on a node overrules it: that may be older whatever
    /// its date, or too young, or rejected.
    pub updated: Option<String>,
}

// === impl PinnedImage ===

impl PinnedImage {
    /// The image that a container spec is pinned to, if any.
    pub fn of(spec: &ContainerSpec) -> Option<PinnedImage> {
        let fixed = PinnedImage { id: spec.image_id.clone(), digest: spec.image_digest.clone() };
        (fixed != PinnedImage::default()).then_some(fixed)
    }

    /// Pins by digest if there is one, since other nodes can pull that; otherwise by id.
    fn from_seen(seen: &NodeImage) -> PinnedImage {
        if seen.digest.is_empty() {
            PinnedImage { id: seen.id.clone(), digest: String::new() }
        } else {
            PinnedImage { id: String::new(), digest: seen.digest.clone() }
        }
    }

    fn is(&self, seen: &NodeImage) -> bool {
        // In the containerd image store, an image's id is its digest.
        (!self.id.is_empty() && self.id == seen.id)
            || (!self.digest.is_empty() && [&seen.digest, &seen.id].contains(&&self.digest))
    }

    /// Pins `spec` to this image.
    pub fn pin(&self, spec: &mut ContainerSpec) {
        spec.image_id.clone_from(&self.id);
        spec.image_digest.clone_from(&self.digest);
    }
}

impl ImageCandidates {
    /// The image to pin in the next release; `None` if it is unknown until a node pulls it.
    pub fn resolve(&self, policy: PullPolicy) -> Option<PinnedImage> {
        if policy == PullPolicy::Always {
            // A registry that does not answer changes nothing.
            let in_registry = self.in_registry.as_ref().map(|d| PinnedImage { id: String::new(), digest: d.clone() });
            return in_registry.or_else(|| self.present.clone());
        }
        if let Some(digest) = self.pulled.clone().or(self.updated.clone()) {
            return Some(PinnedImage { id: String::new(), digest });
        }
        let newest = self.named.iter().max_by_key(|seen| (seen.created_ms, &seen.id));
        let Some(present) = &self.present else {
            let in_registry =
                || self.in_registry.as_ref().map(|d| PinnedImage { id: String::new(), digest: d.clone() });
            return newest.map(PinnedImage::from_seen).or_else(in_registry);
        };
        let since = self.named.iter().chain(&self.running).filter(|s| present.is(s)).map(|s| s.created_ms).max();
        let is_another = |seen: &&NodeImage| {
            !present.is(seen) && (!self.tags_may_be_stale || since.is_none_or(|since| seen.created_ms > since))
        };
        Some(newest.filter(is_another).map_or_else(|| present.clone(), PinnedImage::from_seen))
    }
}

/// For each service with an unpinned image, one ready task whose node can report which image it uses.
pub fn unsettled(state: &State) -> Vec<(ServiceKey, TaskId, NodeId)> {
    if state.version() < IMAGES {
        return Vec::new();
    }
    let open = state.services().filter(|service| !service.removing && !service.spec.container.has_fixed_image());
    open.filter_map(|service| {
        let task = state.tasks_of(&service.key).find(|task| can_report_image(service, task))?;
        Some((service.key.clone(), task.id, task.node))
    })
    .collect()
}

fn can_report_image(service: &Service, task: &Task) -> bool {
    task.generation == service.generation && task.spec_hash == service.spec_hash && task.status.is_ready()
}

/// Given (id, repo digests) pairs, returns the ids of images that no retained release or task uses.
pub fn unused(state: &State, images: Vec<(String, Vec<String>)>) -> Vec<String> {
    if state.version() < IMAGES {
        return Vec::new();
    }
    let of_releases = state.projects().flat_map(|p| p.releases.iter()).flat_map(|r| r.spec.services.values());
    let earlier = state.services().filter_map(|s| s.rollout.as_ref()?.from.as_ref()).map(|from| &from.spec.container);
    let mut left = images;
    for container in of_releases.map(|s| &s.container).chain(earlier).chain(state.tasks().map(|t| &t.container)) {
        left.retain(|(id, digests)| !may_be(container, id, digests));
    }
    left.into_iter().map(|(id, _)| id).collect()
}

/// Whether the container might run or mount this image. Unpinned images are matched by repository name.
fn may_be(container: &ContainerSpec, id: &str, digests: &[String]) -> bool {
    let may_match =
        |image: &String| digests.is_empty() || digests.iter().any(|digest| is_same_repository(digest, image));
    if container.mounted_images().any(may_match) {
        return true;
    }
    let mut known = digests.iter().filter_map(|digest| digest.split_once('@'));
    if !container.has_fixed_image() {
        return digests.is_empty() || known.any(|(name, _)| is_same_repository(name, &container.image));
    }
    let written = container.image.split_once('@').map(|(_, digest)| digest);
    container.image_id == id || known.any(|(_, digest)| digest == container.image_digest || Some(digest) == written)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(text: &str) -> NodeImage {
        let (id, rest) = text.split_once('/').expect("ID/DIGEST/TIME");
        let (digest, time) = rest.split_once('/').expect("ID/DIGEST/TIME");
        NodeImage { id: id.to_owned(), digest: digest.to_owned(), created_ms: time.parse().expect("a number") }
    }

    fn all(texts: &str) -> Vec<NodeImage> {
        texts.split_whitespace().map(seen).collect()
    }

    fn fixed(text: &str) -> Option<PinnedImage> {
        match text.split_once(' ') {
            Some(("id", id)) => Some(PinnedImage { id: id.to_owned(), digest: String::new() }),
            Some(("digest", digest)) => Some(PinnedImage { id: String::new(), digest: digest.to_owned() }),
            _ => None,
        }
    }

    #[test]
    fn a_name_keeps_its_image_until_somebody_gives_it_another() {
        // Columns: pinned image; tag on the nodes; pinned image on the nodes; node count; expected pin.
        for (present, named, running, nodes, expect) in [
            ("", "a//1", "", 1, "id a"),
            ("", "a/A/1", "", 1, "digest A"),
            ("", "a//1 b//2", "", 2, "id b"),
            ("", "", "", 1, ""),
            ("id a", "a//1", "a//1", 1, "id a"),
            ("id a", "", "a//1", 1, "id a"),
            // Rebuilt, or an older build was retagged.
            ("id a", "b//2", "a//1", 1, "id b"),
            ("id b", "a//1", "b//2", 1, "id a"),
            // Pushed to a registry since, but still the same image.
            ("id a", "a/A/1", "a/A/1", 1, "id a"),
            ("digest A", "b/B/2", "a/A/1", 1, "digest B"),
            // The containerd store, while the registry does not answer.
            ("digest A", "A//1", "A//1", 1, "digest A"),
            // The same image has another id in the other store.
            ("id a", "a//1 m//1", "a//1", 2, "id a"),
            // A node has a stale tag from before the service moved there.
            ("digest B", "a/A/1", "b/B/2", 2, "digest B"),
            ("digest B", "b/B/2 a/A/1", "b/B/2 b/B/2", 2, "digest B"),
            ("digest B", "b/B/2 c//3", "b/B/2 b/B/2", 2, "id c"),
        ] {
            let found = ImageCandidates {
                present: fixed(present),
                named: all(named),
                running: all(running),
                tags_may_be_stale: nodes > 1,
                ..ImageCandidates::default()
            };
            assert_eq!(found.resolve(PullPolicy::Missing), fixed(expect), "{present}: {named} of {nodes}");
            assert_eq!(found.resolve(PullPolicy::Never), fixed(expect));
        }
    }

    #[test]
    fn an_image_is_used_by_whoever_may_be_made_from_it() {
        let digests = ["db@sha256:1".to_owned()];
        let spec = |image: &str, id: &str, digest: &str| ContainerSpec {
            image: image.to_owned(),
            image_id: id.to_owned(),
            image_digest: digest.to_owned(),
            ..ContainerSpec::default()
        };
        for (container, of_registry, local) in [
            (spec("db:1", "", "sha256:1"), true, false),
            (spec("db:1", "", "sha256:2"), false, false),
            (spec("db:1", "sha256:a", ""), true, true),
            (spec("db@sha256:1", "", ""), true, false),
            // Not pinned, so any image of that repository may be in use.
            (spec("db:1", "", ""), true, true),
            (spec("web:1", "", ""), false, true),
        ] {
            let seen = (may_be(&container, "sha256:a", &digests), may_be(&container, "sha256:a", &[]));
            assert_eq!(seen, (of_registry, local), "{container:?}");
        }
    }

    #[test]
    fn the_registry_is_asked_by_who_wants_that() {
        for (policy, present, named, in_registry, expect) in [
            (PullPolicy::Always, "digest A", "a/A/1", Some("B"), "digest B"),
            (PullPolicy::Always, "digest A", "b//2", None, "digest A"),
            (PullPolicy::Always, "", "b//2", None, ""),
            (PullPolicy::Missing, "", "", Some("B"), "digest B"),
            (PullPolicy::Missing, "", "a/A/1", Some("B"), "digest A"),
            (PullPolicy::Missing, "digest A", "", Some("B"), "digest A"),
        ] {
            let found = ImageCandidates {
                present: fixed(present),
                named: all(named),
                in_registry: in_registry.map(str::to_owned),
                ..ImageCandidates::default()
            };
            assert_eq!(found.resolve(policy), fixed(expect), "{policy:?} {present} {named} {in_registry:?}");
        }
    }
}
