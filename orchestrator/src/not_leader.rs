//! The "not the leader" status, which makes the forwarding layer retry a call on the leader.

use tonic::codegen::http::HeaderMap;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Response header that marks a "not the leader" error.
const NOT_LEADING: &str = "wherry-not-leading";

/// An UNAVAILABLE status that makes the forwarding layer retry the call on the leader.
pub fn not_leading(why: &dyn std::fmt::Display) -> Status {
    let mut status = Status::unavailable(why.to_string());
    status.metadata_mut().insert(NOT_LEADING, MetadataValue::from_static("1"));
    status
}

/// Whether `status` was made by `not_leading`.
pub fn is_for_another(status: &Status) -> bool {
    status.code() == Code::Unavailable && status.metadata().contains_key(NOT_LEADING)
}

/// Like `is_for_another`, for the headers of an HTTP response.
pub fn is_not_leading(headers: &HeaderMap) -> bool {
    let unavailable = (Code::Unavailable as i32).to_string();
    headers.contains_key(NOT_LEADING) && headers.get("grpc-status").is_some_and(|v| *v == *unavailable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::body::Body;

    #[test]
    fn a_refusal_for_want_of_leadership_is_told_from_others() {
        let headers = |status: Status| status.into_http::<Body>().headers().clone();
        assert!(is_not_leading(&headers(not_leading(&"no"))));
        assert!(!is_not_leading(&headers(Status::unavailable("no"))));
        assert!(is_for_another(&not_leading(&"no")) && !is_for_another(&Status::unavailable("no")));
    }
}
