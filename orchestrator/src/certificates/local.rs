//! The gateway's local authority. It is not the cluster's: a browser that trusts it does not thereby trust any node.

use proto::revision::Wall;
use proto::spec::BlobKind;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyUsagePurpose};

use super::{CertificateStore, Failure};
use crate::engine::certificates::renewal_time;
use crate::engine::model::gateway::{GatewayChange, KeyAndChain, ManagedCertificate};
use crate::pki::authority::{at, named, own_params};

const LIFE_MS: u64 = 90 * 86_400_000;

pub(super) async fn issue(store: &CertificateStore, name: &str) -> Result<(), Failure> {
    let (now, cluster) = (store.clock.wall(), store.state().cluster().ok_or("there is no cluster yet")?);
    let mut authority = own_params(cluster, now);
    authority.distinguished_name = named(&format!("Wherry local authority {cluster}"));
    if store.state().gateway().local_authority.is_none() {
        let key = store.new_key().await?;
        let root = authority.self_signed(&store.key(&key)?)?.pem();
        let chain = store.put_blob(BlobKind::Config, root).await?;
        store.change(GatewayChange::FoundAuthority(KeyAndChain { key, chain })).await?;
    }
    let signer = store.state().gateway().local_authority.clone().ok_or("there is no local authority")?.key;
    let (key, expires_at) = (store.new_key().await?, Wall(now.0 + LIFE_MS));
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.distinguished_name = named(&format!("{name:.64}"));
    (params.not_before, params.not_after) = (authority.not_before, at(expires_at));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let pem = params.signed_by(&store.key(&key)?, &Issuer::new(authority, store.key(&signer)?))?.pem();
    let content = KeyAndChain { key, chain: store.put_blob(BlobKind::Config, pem).await? };
    let (order, failure) = store.get(name).map(|earlier| (earlier.order, earlier.failure)).unwrap_or_default();
    let renew_at = renewal_time(now, expires_at);
    store.set(name, Some(ManagedCertificate { content, directory: None, expires_at, renew_at, order, failure })).await
}
