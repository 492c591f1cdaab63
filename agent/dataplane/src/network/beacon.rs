//! What a node tells its peers behind the header of its small ping, while the cluster has a delegated zone. Pure.

use proto::revision::{Epoch, Revision};

/// The version of an endpoint table.
pub type TableVersion = (Epoch, Revision);

/// A node whose ping says nothing has not heard of the zone, and gets the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Beacon {
    pub is_withdrawn: bool,
    /// A node that stays behind its peers sends requests to containers that are gone.
    pub table: TableVersion,
}

impl Beacon {
    /// The last two bytes make the others leave the ping's checksum as it is.
    pub(super) fn to_bytes(self) -> Vec<u8> {
        let (epoch, revision) = (self.table.0.0.to_be_bytes(), self.table.1.0.to_be_bytes());
        let mut bytes = [&epoch[..], &revision, &[0, self.is_withdrawn.into()]].concat();
        let sum: u32 = bytes.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1])).sum();
        bytes.extend((!((sum % 0xffff) as u16)).to_be_bytes());
        bytes
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Beacon {
        let read = || {
            let (epoch, rest) = bytes.split_first_chunk()?;
            let (revision, rest) = rest.split_first_chunk()?;
            let table = (Epoch(u32::from_be_bytes(*epoch)), Revision(u64::from_be_bytes(*revision)));
            Some(Beacon { is_withdrawn: *rest.get(1)? != 0, table })
        };
        read().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_beacon_is_read_back_and_adds_nothing_to_the_checksum() {
        for (number, is_withdrawn) in [(0, false), (0xffff, false), (4_711, true), (u64::MAX, true)] {
            let beacon = Beacon { is_withdrawn, table: (Epoch(number as u32), Revision(number)) };
            let bytes = beacon.to_bytes();
            assert_eq!(Beacon::from_bytes(&bytes), beacon);
            let sum: u32 = bytes.chunks(2).map(|word| u32::from(u16::from_be_bytes([word[0], word[1]]))).sum();
            assert_eq!(sum % 0xffff, 0);
        }
        assert_eq!(Beacon::from_bytes(&[]), Beacon::default());
    }
}
