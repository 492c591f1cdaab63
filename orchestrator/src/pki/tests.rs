//! What the CA issues, as its holder stores it and reads it back.

use proto::id::{ClusterId, NodeId};
use proto::identity::{CertificateName, Subject};
use proto::peer::peer_cert::{self, PeerCert};
use proto::peer::{IdentityFileError, Issued, PrivateKey, StoredIdentity};
use proto::revision::{Epoch, Wall};

use super::authority::{Authority, server_config};
use super::sealer::Sealer;
use crate::raft::PeerIdentity;

const ISSUED_AT: Wall = Wall(1_600_000_000_000);
/// Expired long ago, and not at a whole second.
const NAME: CertificateName = CertificateName {
    cluster: ClusterId(7),
    subject: Subject::Agent(NodeId(3)),
    epoch: Epoch(1),
    until: Wall(ISSUED_AT.0 + 1_500),
};

fn issue(key: &PrivateKey) -> Issued {
    let dir = tempfile::tempdir().unwrap();
    let sealer = Sealer::open(&dir.path().join("seal.key"), true).unwrap();
    let founded = Authority::found(NAME.cluster, ISSUED_AT, &sealer).unwrap();
    let authority = Authority::open(&founded, NAME.cluster, &sealer).unwrap();
    Issued {
        cluster: NAME.cluster,
        subject: NAME.subject,
        token: 9,
        certificate: authority.issue(&NAME, &key.public(), ISSUED_AT).unwrap(),
        authority: founded.certificate,
        from_unix_ms: 100,
        until_unix_ms: 300,
    }
}

#[test]
fn a_certificate_names_its_holder() {
    let key = PrivateKey::generate().unwrap();
    let issued = issue(&key);
    let PeerCert { name, key: public } = peer_cert::read(&issued.certificate).unwrap();
    assert_eq!((name.to_string(), public), (NAME.to_string(), key.public()));
    assert_eq!(peer_cert::read(&issued.authority), None, "the authority is nobody");
    assert_eq!(peer_cert::read(b"no certificate"), None);
}

#[test]
fn an_identity_file_comes_back_and_shows_nothing() {
    for key in [PrivateKey::generate().unwrap(), PrivateKey::generate_p256().unwrap()] {
        let file = StoredIdentity::new(vec!["a:1".into()], &key, &issue(&key)).write();
        let read = StoredIdentity::read(&file).unwrap();
        assert_eq!((read.key().unwrap().public(), read.subject().unwrap()), (key.public(), NAME.subject));
        assert_eq!((read.half_unix_ms(), read.is_over(299), read.is_over(300)), (200, false, true));
        assert_eq!(format!("{read:?}"), "IdentityFile(agent/0000000000000003 of 0000000000000007)");
        let newer = String::from_utf8_lossy(&file).replace("\"version\": 1", "\"version\": 2");
        assert!(matches!(StoredIdentity::read(newer.as_bytes()), Err(IdentityFileError::Newer(2))));
        assert!(matches!(StoredIdentity::read(&file[..40]), Err(IdentityFileError::Damaged(_))));
        let swapped = StoredIdentity::new(Vec::new(), &PrivateKey::generate().unwrap(), &issue(&key));
        assert!(matches!(StoredIdentity::read(&swapped.write()), Err(IdentityFileError::Damaged(_))));
    }
}

#[test]
fn a_flipped_bit_in_any_byte_of_an_identity_file_is_refused_or_leaves_the_credentials_usable() {
    let key = PrivateKey::generate().unwrap();
    let issued = issue(&key);
    let whole = StoredIdentity::new(vec!["a:1".into()], &key, &issued).write();
    for at in 0..whole.len() {
        let mut file = whole.clone();
        // Higher bits mostly break the JSON or the Base64.
        file[at] ^= 1 << (at % 3);
        let Ok(read) = StoredIdentity::read(&file) else { continue };
        let (cluster, own) = (read.cluster().unwrap(), read.credentials().unwrap());
        assert_eq!((cluster, read.subject().unwrap()), (NAME.cluster, NAME.subject), "byte {at}");
        assert_eq!((own.key.public(), &own.certificate), (key.public(), &issued.certificate), "byte {at}");
        let (authority, key) = (read.authority().unwrap(), own.key.pkcs8().to_vec().into());
        let config = server_config(&PeerIdentity { cluster, authority, key, certificate: own.certificate });
        assert!(config.is_ok(), "byte {at}: {config:?}");
    }
}
