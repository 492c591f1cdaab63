//! Computes the features that this node advertises to the scheduler: Docker capabilities and allowed privileges.
//!
//! Pure. Called by `docker`.

use proto::needs::{Ability, Permission};
use std::collections::BTreeSet;

/// The minimum Docker API version (1.MINOR) for each ability.
const SINCE: [(Ability, u32); 5] = [
    (Ability::VolumeSubpath, 45),
    (Ability::Annotations, 43),
    (Ability::MacAddress, 44),
    (Ability::ImageMounts, 48),
    (Ability::MountedBuilds, 48),
];

/// The node's features, given its `--allow` list and Docker's API version, such as `1.41`.
pub fn features(allowed: &BTreeSet<Permission>, api_version: &str) -> BTreeSet<String> {
    let minor = api_version.strip_prefix("1.").and_then(|minor| minor.parse().ok()).unwrap_or(0);
    let able = SINCE.iter().filter(|(_, since)| minor >= *since).map(|(ability, _)| ability.feature());
    let always = [Ability::ContainerKeys, Ability::LaterContainerKeys, Ability::Artifacts, Ability::SealedValues]
        .map(Ability::feature);
    allowed.iter().map(|p| p.feature()).chain(able).chain(always).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_has_what_its_version_has_and_a_node_what_its_operator_allows() {
        let of = |allowed: &[Permission], api: &str| {
            features(&allowed.iter().copied().collect(), api)
                .into_iter()
                .collect::<Vec<_>>()
                .join(" ")
                .replace("artifacts ", "")
                .replace(" sealed-values", "")
        };
        let keys = "container-keys container-keys-10";
        assert_eq!(of(&[], "1.41"), keys);
        assert_eq!(of(&[], "1.43"), format!("annotations {keys}"));
        assert_eq!(of(&[], "1.45"), format!("annotations {keys} mac-address volume-subpath"));
        assert_eq!(
            of(&[], "1.48"),
            format!("annotations {keys} image-mounts mac-address mounted-builds volume-subpath")
        );
        assert_eq!(of(&[], ""), keys);
        assert_eq!(of(&[Permission::Devices], "1.41"), format!("allow.devices {keys}"));
    }
}
