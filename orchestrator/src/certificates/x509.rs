//! The few fields of a certificate that renewals and route states depend on (RFC 5280, 4.1). Verifies no signature.

use instant_acme::CertificateIdentifier;
use proto::revision::Wall;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use rustls::server::ParsedCertificate;
use yasna::models::{GeneralizedTime, TaggedDerValue, UTCTime};

/// The object identifier 2.5.29.35.
const AUTHORITY_KEY_IDENTIFIER: &[u8] = &[0x55, 0x1d, 0x23];

/// Of the first certificate in a chain.
pub fn expiry(pem: &[u8]) -> Option<Wall> {
    let end = parts(fields(pem)?.get(4)?)?.pop()?;
    Some(wall(match end.tag() {
        yasna::tags::TAG_UTCTIME => *UTCTime::parse(end.value())?.datetime(),
        _ => *GeneralizedTime::parse(end.value())?.datetime(),
    }))
}

/// The first of these hosts and wildcards for which clients would refuse the first certificate in a chain.
pub fn uncovered_name(pem: &[u8], names: Vec<String>) -> Option<String> {
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    let certificate = ParsedCertificate::try_from(&der).ok()?;
    names.into_iter().find(|name| {
        let host = ServerName::try_from(name.replace('*', "any-name"));
        host.is_ok_and(|host| verify_server_name(&certificate, &host).is_err())
    })
}

/// What its authority knows it by (RFC 9773, 4.1).
pub(super) fn identifier(pem: &[u8]) -> Option<CertificateIdentifier<'static>> {
    let fields = fields(pem)?;
    let extensions = sequence(fields.last()?.value())?;
    let is_wanted =
        |parts: &Vec<TaggedDerValue>| parts.first().is_some_and(|id| id.value() == AUTHORITY_KEY_IDENTIFIER);
    let authority = sequence(extensions.iter().filter_map(parts).find(is_wanted)?.last()?.value())?;
    Some(CertificateIdentifier::new(authority.first()?.value().into(), fields.get(1)?.value().into()))
}

pub(super) fn wall(at: time::OffsetDateTime) -> Wall {
    Wall(u64::try_from(at.unix_timestamp()).unwrap_or(0) * 1_000)
}

/// Version, serial, algorithm, issuer, validity, ..., extensions.
fn fields(pem: &[u8]) -> Option<Vec<TaggedDerValue>> {
    parts(sequence(&CertificateDer::from_pem_slice(pem).ok()?)?.first()?)
}

fn parts(value: &TaggedDerValue) -> Option<Vec<TaggedDerValue>> {
    sequence(&yasna::construct_der(|writer| writer.write_tagged_der(value)))
}

fn sequence(der: &[u8]) -> Option<Vec<TaggedDerValue>> {
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|item| item.read_tagged_der())).ok()
}
