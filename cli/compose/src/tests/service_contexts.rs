//! Build contexts that are the images of other services.

use proto_model::build::BuildContext;
use proto_model::limits::SERVICES_PER_PROJECT_MAX;

use super::{loaded, shown, world};

fn uses(name: &str, other: &str, more: &str) -> String {
    format!("  {name}: {{build: {{additional_contexts: [\"it=service:{other}\"]}}, {more}}}\n")
}

#[test]
fn a_service_means_its_image_whatever_its_profile() {
    let rest = "  c: {build: ., image: 'sdk:1', profiles: [x]}\n  unused: {build: ., profiles: [x]}\n";
    let loaded = loaded(&format!("services:\n{}{}{rest}", uses("a", "b", ""), uses("b", "c", "profiles: [x]")));
    let contexts = Vec::from_iter(loaded.builds.values().map(|build| build.contexts.get("it").cloned()));
    let image = |name| Some(BuildContext::Remote(format!("docker-image://{name}")));
    assert_eq!(contexts, [image("shop-b"), image("sdk:1"), None]);
    assert_eq!(loaded.spec.services.len(), 1);
}

#[test]
fn what_cannot_be_built_first_is_refused() {
    let link = |n| uses(&format!("s{n}"), &format!("s{}", n + 1), "profiles: [x]");
    for (services, words) in [
        (uses("a", "a", ""), "compose.yaml:2:37: `additional_contexts` has a cycle: a -> a"),
        (uses("a", "b", "") + &uses("b", "c", "") + &uses("c", "b", "profiles: [x]"), "cycle: b -> c -> b"),
        (uses("a", "tols", "") + "  tools: {build: .}", "did you mean `tools`?"),
        (uses("a", "b", "") + "  b: {image: x}", "because it has no `build`"),
        (uses("a", "s0", "") + &String::from_iter((0..SERVICES_PER_PROJECT_MAX).map(link)), "builds more than"),
    ] {
        let said = shown(&world().load(format!("services:\n{services}")).unwrap_err());
        assert!(said.contains(words), "{said}");
    }
}
