//! Protobuf conversions for the calls that nodes count, and for the egress policy.

use std::collections::BTreeSet;
use std::str::FromStr;

use super::node::{task_from, task_to};
use super::{ConvertError, parsed_list, texts};
use crate::egress::EgressPolicy;
use crate::service_calls::{CallCounts, CalleeKind, Destination, ServiceCalls, TaskCall};
use crate::v1;

enumeration!(CalleeKind { Service, Shared, Outside, Unresolved });
mirror!(Destination { kind: word, name: same, port: port_or_zero, protocol: word });
mirror!(CallCounts {
    opened: same,
    answered: same,
    refused: same,
    sent_packets: same,
    sent_bytes: same,
    received_packets: same,
    received_bytes: same
});
mirror!(TaskCall {
    task: via(task_to, task_from),
    destination: message,
    counts: message,
    is_partial: same,
    blocked: text_if
});
mirror!(ServiceCalls { service: message, calls: list, is_crowded: same });
mirror!(EgressPolicy {
    finds_names: same,
    counts_calls: same,
    restricted: via(texts, set_from),
    exceptions: via(texts, set_from)
});

fn set_from<T: FromStr<Err: std::fmt::Display> + Ord>(
    field: &str,
    wire: Vec<String>,
) -> Result<BTreeSet<T>, ConvertError> {
    Ok(parsed_list(field, &wire)?.into_iter().collect())
}
