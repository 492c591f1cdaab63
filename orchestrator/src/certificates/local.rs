//! The gateway's local authority. It is not the cluster's: a browser that trusts it does not thereby trust any node.

use futures_util::future::join_all;
use proto::revision::Wall;
use proto::spec::BlobKind;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose};

use super::{CertificateStore, Failure};
use crate::engine::model::gateway::{GatewayChange, KeyAndChain, ManagedCertificate};
use crate::engine::networking::certificates::{LOCAL_BACKDATED_MS, LOCAL_LIFE_MS, renewal_time};
use crate::pki::authority::{at, named, own_params};

/// All are signed before the first is put to use, so that nodes learn of them together.
pub(super) async fn issue(store: &CertificateStore, names: &[&str]) -> Result<(), Failure> {
    let (now, cluster) = (
        store.clock.wall(),
        store.state().cluster().ok_or("the cluster has not been initialized yet; try again in a moment")?,
    );
    let mut authority = own_params(cluster, now);
    authority.distinguished_name = named(&format!("Wherry local authority {cluster}"));
    if store.state().gateway().local_authority.is_none() {
        let key = store.new_key().await?;
        let root = authority.self_signed(&store.key(&key)?)?.pem();
        let chain = store.put_blob(BlobKind::Config, root).await?;
        store.change(GatewayChange::FoundAuthority(KeyAndChain { key, chain })).await?;
    }
    let signer = store.state().gateway().local_authority.clone().ok_or("there is no local CA")?.key;
    let mut params = CertificateParams::default();
    params.not_before = at(Wall(now.0.saturating_sub(LOCAL_BACKDATED_MS)));
    let (issuer, mut signing, mut setting) = (Issuer::new(authority, store.key(&signer)?), Vec::new(), Vec::new());
    for name in names {
        signing.push(sign(store, name, &issuer, params.clone(), now));
    }
    for (name, signed) in names.iter().zip(join_all(signing).await) {
        setting.push(async move { store.set(name, Some(signed?)).await });
    }
    join_all(setting).await.into_iter().collect()
}

async fn sign(
    store: &CertificateStore,
    name: &str,
    issuer: &Issuer<'_, KeyPair>,
    mut params: CertificateParams,
    now: Wall,
) -> Result<ManagedCertificate, Failure> {
    let (key, expires_at) = (store.new_key().await?, Wall(now.0 + LOCAL_LIFE_MS));
    params.subject_alt_names = CertificateParams::new([name.to_owned()])?.subject_alt_names;
    params.distinguished_name = named(&format!("{name:.64}"));
    params.not_after = at(expires_at);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let pem = params.signed_by(&store.key(&key)?, issuer)?.pem();
    let content = KeyAndChain { key, chain: store.put_blob(BlobKind::Config, pem).await? };
    let (order, failure) = store.get(name).map(|earlier| (earlier.order, earlier.failure)).unwrap_or_default();
    let renew_at = renewal_time(now, expires_at);
    Ok(ManagedCertificate { content, directory: None, expires_at, renew_at, order, failure })
}
