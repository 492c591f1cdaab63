//! The SOA record of the cluster's zone. Negative answers carry it to tell resolvers how long to cache them.
//!
//! Pure. `answer` uses the record; `zone` stores its encoding for `fast`.

use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{Name, RData, Record};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder, NameEncoding};
use proto::limits::DNS_TTL_S;

/// The SOA record of the zone. Its minimum is how long a negative answer is remembered (RFC 2308).
pub(super) fn soa_record(serial: u32) -> Record {
    let label = |first: &[u8]| -> Name {
        let labels = [first].into_iter().chain(super::ZONE_LABELS).filter(|l| !l.is_empty());
        Name::from_labels(labels).unwrap_or_default()
    };
    let soa = SOA::new(label(b"ns"), label(b"hostmaster"), serial, 3_600, 600, 86_400, DNS_TTL_S);
    Record::from_rdata(label(b""), DNS_TTL_S, RData::SOA(soa))
}

/// The SOA record in wire format, without name compression.
pub(super) fn soa_bytes(serial: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_name_encoding(NameEncoding::Uncompressed);
    match soa_record(serial).emit(&mut encoder) {
        Ok(()) => bytes,
        Err(_) => Vec::new(),
    }
}
