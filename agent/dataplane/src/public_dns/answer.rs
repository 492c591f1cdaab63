//! Answers a query for the delegated zone. Pure, and fuzzed.
//!
//! Only the encoding is shared with the containers' resolver. An `Authority` holds nothing but public data, and there is
//! no way to forward.

use std::net::Ipv4Addr;

use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::{A, NS, SOA, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use proto::zone::{PublicZone, ZONE_TTL_S};

use crate::dns::answer::Answer;
use crate::dns::packet::{Lookup, Step, Transport, respond_with};

/// In one answer. A larger zone takes turns.
pub const ADDRESSES_MAX: usize = 8;
/// A resolver that has asked before a challenge must not remember the answer during it.
const CHALLENGE_TTL_S: u32 = 1;
const NAME_SERVER_TTL_S: u32 = 300;
// In the third and the fourth byte of the header.
const TRUNCATED: u8 = 0x02;
const RECURSION_AVAILABLE: u8 = 0x80;

/// The zone as this node presents it at the moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    origin: Name,
    name_servers: Vec<Name>,
    addresses: Vec<Ipv4Addr>,
    challenges: Vec<(Name, String)>,
}

impl Authority {
    /// Every name in the zone has the `addresses`. `None` if the zone's name is invalid.
    pub fn new(zone: &PublicZone, addresses: Vec<Ipv4Addr>) -> Option<Authority> {
        let name = |text: &String| Name::from_ascii(format!("{text}.")).ok();
        let challenges = zone.challenges.iter().filter_map(|record| Some((name(&record.name)?, record.value.clone())));
        Some(Authority {
            origin: name(&zone.name).filter(|origin| !origin.is_root())?,
            name_servers: zone.name_servers.iter().filter_map(name).collect(),
            addresses,
            challenges: challenges.collect(),
        })
    }

    /// The reply, if there is to be one. `turn` rotates the addresses.
    pub fn respond(&self, packet: &[u8], transport: Transport, turn: usize) -> Option<Vec<u8>> {
        reply(packet, transport, |question| self.look_up(question, turn))
    }

    /// For a client above its rate: an empty reply that sends it to TCP, and is never larger than the query.
    pub fn respond_briefly(&self, packet: &[u8]) -> Option<Vec<u8>> {
        let mut out = reply(packet, Transport::Udp, |question| match self.origin.zone_of(&question.name) {
            true => found(Vec::new(), None),
            false => Lookup::Refused,
        })?;
        out[2] |= TRUNCATED;
        (out.len() <= packet.len()).then_some(out)
    }

    fn look_up(&self, question: &Query, turn: usize) -> Lookup {
        if !self.origin.zone_of(&question.name) {
            return Lookup::Refused;
        }
        let record = |ttl, data| Record::from_rdata(question.name.clone(), ttl, data);
        let is_apex = question.name == self.origin;
        let records: Vec<Record> = match question.query_type {
            // One set of records is enough for ANY (RFC 8482).
            RecordType::A | RecordType::ANY => {
                let count = self.addresses.len();
                let rotated = self.addresses.iter().cycle().skip(turn % count.max(1)).take(count.min(ADDRESSES_MAX));
                rotated.map(|address| record(ZONE_TTL_S, RData::A(A(*address)))).collect()
            }
            RecordType::TXT => {
                let values = self.challenges.iter().filter(|(name, _)| *name == question.name);
                let texts = values.filter_map(|(_, value)| TXT::try_new([value.as_bytes()].into_iter()).ok());
                texts.map(|text| record(CHALLENGE_TTL_S, RData::TXT(text))).collect()
            }
            RecordType::NS if is_apex => {
                self.name_servers.iter().map(|name| record(NAME_SERVER_TTL_S, RData::NS(NS(name.clone())))).collect()
            }
            RecordType::SOA if is_apex => vec![record(ZONE_TTL_S, self.soa())],
            _ => Vec::new(),
        };
        // Every name exists, so an absent type is an empty success. A CA takes anything else for a failure of CAA.
        let absent_ttl = if question.query_type == RecordType::TXT { CHALLENGE_TTL_S } else { ZONE_TTL_S };
        let soa = records.is_empty().then(|| Record::from_rdata(self.origin.clone(), absent_ttl, self.soa()));
        found(records, soa)
    }

    /// Nothing is transferred, so the serial number and the timers have no effect.
    fn soa(&self) -> RData {
        let primary = self.name_servers.first().unwrap_or(&self.origin).clone();
        let mailbox = self.origin.base_name().prepend_label("hostmaster").unwrap_or_else(|_| self.origin.clone());
        RData::SOA(SOA::new(primary, mailbox, 1, 3_600, 600, 604_800, ZONE_TTL_S))
    }
}

fn found(records: Vec<Record>, soa: Option<Record>) -> Lookup {
    Lookup::Found(Box::new(Answer { rcode: ResponseCode::NoError, records, additional: Vec::new(), soa }))
}

fn reply(packet: &[u8], transport: Transport, look_up: impl FnOnce(&Query) -> Lookup) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    (respond_with(packet, transport, &mut out, look_up) == Step::Reply).then(|| {
        out[3] &= !RECURSION_AVAILABLE;
        out
    })
}
