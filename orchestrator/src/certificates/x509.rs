//! The few fields of a certificate that renewals and route states depend on (RFC 5280, 4.1). Verifies no signature.

use instant_acme::CertificateIdentifier;
use proto::revision::Wall;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use rustls::server::ParsedCertificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

/// Of the first certificate in a chain.
pub fn expiry(pem: &[u8]) -> Option<Wall> {
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    let (_, certificate) = parse_x509_certificate(&der).ok()?;
    Some(wall(certificate.validity().not_after.to_datetime()))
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
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    let (_, certificate) = parse_x509_certificate(&der).ok()?;
    let key = certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(CertificateIdentifier::new(key.0.into(), certificate.raw_serial().into()))
}

pub(super) fn wall(at: time::OffsetDateTime) -> Wall {
    Wall(u64::try_from(at.unix_timestamp()).unwrap_or(0) * 1_000)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyIdMethod, KeyPair, date_time_ymd};

    use super::*;

    /// In PEM, with its key in front.
    fn certificate(change: impl FnOnce(&mut CertificateParams)) -> Vec<u8> {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new(["a.test".to_owned()]).unwrap());
        change(&mut params);
        (key.serialize_pem() + &params.self_signed(&key).unwrap().pem()).into_bytes()
    }

    #[test]
    fn the_expiry_of_the_first_certificate_is_read_in_both_encodings_of_time() {
        // UTCTime ends with 2049.
        for year in [2049, 2050, 9999] {
            let end = date_time_ymd(year, 12, 31);
            let chain = [certificate(|params| params.not_after = end), certificate(|_| ())].concat();
            assert_eq!(expiry(&chain), Some(wall(end)));
        }
    }

    #[test]
    fn an_overlong_serial_number_is_accepted_and_other_data_is_not() {
        assert!(expiry(&certificate(|params| params.serial_number = Some(vec![1; 32].into()))).is_some());
        assert_eq!(expiry(b"-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n"), None);
        assert_eq!(expiry(b""), None);
    }

    #[test]
    fn the_oddities_of_private_cas_do_not_hide_the_expiry() {
        let end = date_time_ymd(2030, 1, 1);
        let pem = certificate(|params| {
            (params.not_before, params.not_after) = (date_time_ymd(1969, 12, 31), end);
            params.custom_extensions.push(rcgen::CustomExtension::from_oid_content(&[2, 25, u64::MAX], vec![5, 0]));
        });
        assert_eq!(expiry(&pem), Some(wall(end)));
    }

    #[test]
    fn the_identifier_keeps_the_leading_zero_of_a_serial_number() {
        let pem = certificate(|params| {
            params.serial_number = Some(vec![0x87, 0x65, 0x43, 0x21].into());
            params.key_identifier_method = KeyIdMethod::PreSpecified(vec![1, 2, 3]);
            params.use_authority_key_identifier_extension = true;
        });
        let found = identifier(&pem).unwrap();
        assert_eq!((&*found.authority_key_identifier, &*found.serial), ("AQID", "AIdlQyE"));
        assert!(identifier(&certificate(|_| ())).is_none());
    }
}
