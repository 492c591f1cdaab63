//! The cryptography of every TLS connection: ring's, and the post-quantum key exchange X25519MLKEM768, which ring lacks.
//!
//! Browsers begin with that exchange. Without it, rustls would ask them to start again with P-384, which costs a round
//! trip and several times the CPU time. In each message and in the secret, ML-KEM's part comes before X25519's.

use std::sync::Arc;

use ml_kem::{Decapsulate, DecapsulationKey, Encapsulate, EncapsulationKey, Kem, KeyExport, MlKem768};
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

const X25519_BYTES: usize = 32;
const INVALID: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);

pub fn crypto_provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "only for its lack of a post-quantum key exchange")]
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups.insert(0, &Hybrid);
    provider.into()
}

#[derive(Debug)]
struct Hybrid;

/// A client's keys, until the server has answered.
struct Offer {
    ml_kem: DecapsulationKey<MlKem768>,
    x25519: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

impl SupportedKxGroup for Hybrid {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        // X25519 comes first, because it reports a lack of random numbers as an error, and ML-KEM as a panic.
        let (x25519, (ml_kem, public)) = (X25519.start()?, MlKem768::generate_keypair());
        let share = [&public.to_bytes()[..], x25519.pub_key()].concat();
        Ok(Box::new(Offer { ml_kem, x25519, share }))
    }

    fn start_and_complete(&self, share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (key, point) = share.split_last_chunk::<X25519_BYTES>().ok_or(INVALID)?;
        let key = EncapsulationKey::<MlKem768>::new(key.try_into().map_err(|_| INVALID)?).map_err(|_| INVALID)?;
        let (x25519, (ciphertext, secret)) = (X25519.start_and_complete(point)?, key.encapsulate());
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [&ciphertext[..], &x25519.pub_key].concat(),
            secret: [&secret[..], x25519.secret.secret_bytes()].concat().into(),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

impl ActiveKeyExchange for Offer {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, point) = share.split_last_chunk::<X25519_BYTES>().ok_or(INVALID)?;
        let secret = self.ml_kem.decapsulate(ciphertext.try_into().map_err(|_| INVALID)?);
        Ok([&secret[..], self.x25519.complete(point)?.secret_bytes()].concat().into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        Hybrid.name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_get_the_same_secret_and_each_exchange_another() {
        let secrets = [(); 2].map(|()| {
            let offer = crypto_provider().kx_groups[0].start().unwrap();
            let answer = Hybrid.start_and_complete(offer.pub_key()).unwrap();
            assert_eq!((offer.pub_key().len(), answer.pub_key.len()), (1_216, 1_120));
            let secret = offer.complete(&answer.pub_key).unwrap().secret_bytes().to_vec();
            assert_eq!(secret, answer.secret.secret_bytes());
            secret
        });
        assert!(secrets[0][..32] != secrets[1][..32] && secrets[0][32..] != secrets[1][32..]);
    }

    #[test]
    fn a_share_of_another_length_or_with_an_invalid_key_is_refused() {
        let valid = Hybrid.start().unwrap().pub_key().to_vec();
        let (coefficients, zero_point) = ([&[0xff; 3], &valid[3..]].concat(), [&valid[..1_184], &[0; 32]].concat());
        for share in [&[][..], &valid[..32], &valid[1..], &[&valid[..], &[0]].concat(), &coefficients, &zero_point] {
            assert!(Hybrid.start_and_complete(share).is_err(), "{}", share.len());
            assert!(Hybrid.start().unwrap().complete(share).is_err(), "{}", share.len());
        }
    }
}
