//! Protobuf conversions for artifacts, uploads and registry logins.

use zeroize::Zeroizing;

use super::ConvertError;
use crate::artifact::{ArtifactOrigin, BuildInputs, ImageManifest, Manifest};
use crate::image_name::normal_registry;
use crate::login::{Login, RegistryAccess};
use crate::spec::{Directory, DirectoryMode, Upload};
use crate::v1;

enumeration!(ArtifactOrigin { Built, Uploaded, Imported });
enumeration!(DirectoryMode { Send, Fill, Empty, Host });

mirror!(Manifest { id: same, name: same, origin: word, images: list, inputs: message_if });
mirror!(BuildInputs { recipe: same, paths: same, files: same });
mirror!(ImageManifest { platform: same, config: same, layers: same, engine_id: same, created_ms: same });
mirror!(Upload { name: same, digest: same, times: same });
mirror!(Directory { mode: word, fingerprint: same, seed: message_if, path: same, node: same });

impl From<&Login> for v1::Login {
    fn from(login: &Login) -> Self {
        let (registry, username) = (login.registry.clone(), login.username.clone());
        v1::Login { registry, username, password: login.password.to_string() }
    }
}

impl From<v1::Login> for Login {
    fn from(wire: v1::Login) -> Self {
        let registry = normal_registry(&wire.registry);
        Login { registry, username: wire.username, password: Zeroizing::new(wire.password) }
    }
}

impl From<v1::RegistryAccess> for RegistryAccess {
    fn from(wire: v1::RegistryAccess) -> Self {
        RegistryAccess { login: wire.login.map(Login::from), host_logins: wire.host_logins }
    }
}

/// A manifest whose digests are safe to use as file names.
pub fn checked_manifest(wire: Option<v1::Manifest>) -> Result<Manifest, ConvertError> {
    let manifest: Manifest = super::required("manifest", wire)?;
    manifest.check().map_err(|why| ConvertError::new(why).under("manifest"))?;
    Ok(manifest)
}
