//! What servers and clients know about each gRPC call: its rights, route, size limit and retry rule. Pure.
//!
//! `table` has one row for each call. The request and response types come from the schema, through `build.rs`.

mod about;
mod row;
mod table;

pub use about::{About, ScopedRequest};
pub use row::{CallRoute, Retry, Right, Row};
pub use table::*;

use crate::v1;

/// The request of the unary call that it is named after, as `PutSourceRequest` is that of `PutSource`.
pub trait UnaryRequest: prost::Message {
    type Response: prost::Message + Default;
    const ROW: &'static Row;

    /// The field for the id by which servers recognise a change that is sent again.
    fn id_mut(&mut self) -> Option<&mut Option<v1::RequestId>>;
}

include!(concat!(env!("OUT_DIR"), "/unary_requests.rs"));

/// Paths below this are plain HTTP. They tell of all projects, so only programs that are held to none may read them.
pub const METRICS: &str = "/metrics/";
/// By prefix; the first that fits counts.
const METRICS_ROWS: &[Row] = &[
    Row::denied("/metrics/cluster", CallRoute::Leader),
    Row::denied("/metrics/node/", CallRoute::Leader),
    Row::denied(METRICS, CallRoute::Here),
];

pub fn row(call: &str) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.call == call).or_else(|| METRICS_ROWS.iter().find(|row| call.starts_with(row.call)))
}

pub fn route(call: &str) -> CallRoute {
    row(call).map_or(CallRoute::Here, |row| row.route)
}

/// The largest message that a server accepts in this call.
pub fn request_max_bytes(call: &str) -> usize {
    row(call).map_or(0, |row| row.request_max_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    /// The streaming routes must match the schema's streaming calls, so that a new call gets the right route.
    #[test]
    fn every_stream_of_the_schema_is_passed_on_as_one() {
        let set = prost_types::FileDescriptorSet::decode(v1::DESCRIPTOR).expect("a schema");
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let found = route(&path);
                    let wanted = match (method.client_streaming(), method.server_streaming()) {
                        _ if service.name() == "Servers" && method.name() != "Announce" => CallRoute::Here,
                        _ if ["MakeChanges", "GetCaller"].contains(&method.name()) => CallRoute::Here,
                        (true, _) => CallRoute::LeaderStream,
                        (false, true) => CallRoute::LeaderWatch,
                        (false, false) if found == CallRoute::Command => found,
                        (false, false) => CallRoute::Leader,
                    };
                    assert_eq!(found, wanted, "{path}");
                }
            }
        }
        assert_eq!(route("/grpc.health.v1.Health/Check"), CallRoute::Here);
    }

    #[test]
    fn unauthenticated_callers_can_send_only_small_messages() {
        let public = TABLE.iter().filter(|row| row.is_public());
        let kib = Vec::from_iter(public.map(|row| (row.call, row.request_max_bytes >> 10, row.json_max_bytes() >> 10)));
        let documented = [
            (enrolment::Enrol.call, 16, 16),
            (sources::NotifySource.call, 516, 16),
            (console::BeginSignIn.call, 65, 16),
            (console::SignIn.call, 65, 16),
        ];
        assert_eq!(kib, documented);
    }

    /// Without an id, a change that is sent again would happen twice.
    #[test]
    fn every_change_that_is_retried_has_a_request_id() {
        let set = prost_types::FileDescriptorSet::decode(v1::DESCRIPTOR).expect("a schema");
        let messages = set.file.iter().flat_map(|file| &file.message_type);
        let with_id = messages.filter(|it| it.field.iter().any(|field| field.type_name() == ".wherry.v1.RequestId"));
        let with_id = Vec::from_iter(with_id.map(|message| format!(".wherry.v1.{}", message.name())));
        for service in set.file.iter().flat_map(|file| &file.service) {
            for method in &service.method {
                let row = row(&format!("/wherry.v1.{}/{}", service.name(), method.name())).expect("a row");
                let has_id = with_id.iter().any(|name| name == method.input_type());
                assert!(has_id || row.retry != Retry::Change, "{}", row.call);
            }
        }
    }
}
