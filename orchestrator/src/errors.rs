//! One form for every error of the API: a message and a typed `Refusal`, together small enough for any client.
//!
//! gRPC libraries drop a response whose trailers exceed 8 KiB, and with it the error's code.

use http_body_util::BodyExt;
use prost::Message;
use proto::chain::shorten;
use proto::v1;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Response, StatusCode};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use tower::util::MapResponseLayer;

/// What a gRPC method returns.
pub type Answer<T> = Result<tonic::Response<T>, Status>;

const TRAILER: &str = "wherry-refusal-bin";
/// Percent-encoding may triple it.
const MESSAGE_MAX_BYTES: usize = 600;
const PATH_MAX_BYTES: usize = 256;
/// Base64 adds a third.
const REFUSAL_MAX_BYTES: usize = 4_200;

/// A code's name, which is the default `Refusal.reason`, and its HTTP status.
pub fn describe(code: Code) -> (&'static str, StatusCode) {
    match code {
        Code::InvalidArgument => ("invalid-argument", StatusCode::BAD_REQUEST),
        Code::OutOfRange => ("out-of-range", StatusCode::BAD_REQUEST),
        Code::Unauthenticated => ("unauthenticated", StatusCode::UNAUTHORIZED),
        Code::PermissionDenied => ("permission-denied", StatusCode::FORBIDDEN),
        Code::NotFound => ("not-found", StatusCode::NOT_FOUND),
        Code::Unimplemented => ("unimplemented", StatusCode::NOT_FOUND),
        Code::FailedPrecondition => ("failed-precondition", StatusCode::CONFLICT),
        Code::Aborted => ("aborted", StatusCode::CONFLICT),
        Code::AlreadyExists => ("already-exists", StatusCode::CONFLICT),
        Code::DataLoss => ("data-loss", StatusCode::GONE),
        Code::ResourceExhausted => ("resource-exhausted", StatusCode::TOO_MANY_REQUESTS),
        Code::Unavailable | Code::Cancelled => ("unavailable", StatusCode::SERVICE_UNAVAILABLE),
        Code::DeadlineExceeded => ("deadline-exceeded", StatusCode::GATEWAY_TIMEOUT),
        Code::Internal | Code::Unknown | Code::Ok => ("internal", StatusCode::INTERNAL_SERVER_ERROR),
    }
}

/// A status with its refusal, both cut to size.
pub fn typed(code: Code, message: &str, mut refusal: v1::Refusal) -> Status {
    if refusal.reason.is_empty() {
        describe(code).0.clone_into(&mut refusal.reason);
    }
    for problem in std::mem::take(&mut refusal.problems) {
        let [field, path] = [problem.field, problem.path].map(|text| shorten(&text, PATH_MAX_BYTES));
        let [message, hint] = [problem.message, problem.hint].map(|text| shorten(&text, MESSAGE_MAX_BYTES));
        refusal.problems.push(v1::FieldProblem { field, path, message, hint });
        if refusal.encoded_len() > REFUSAL_MAX_BYTES {
            refusal.problems.pop();
            refusal.truncated = true;
            break;
        }
    }
    let mut status = Status::new(code, shorten(message, MESSAGE_MAX_BYTES));
    status.metadata_mut().insert_bin(TRAILER, MetadataValue::from_bytes(&refusal.encode_to_vec()));
    status
}

pub fn with_reason(code: Code, reason: &str, message: &str) -> Status {
    typed(code, message, v1::Refusal { reason: reason.to_owned(), ..Default::default() })
}

pub const TOO_LARGE: &str = "too-large";

pub fn too_large(message: &str) -> Status {
    with_reason(Code::ResourceExhausted, TOO_LARGE, message)
}

pub fn not_initialized() -> Status {
    Status::unavailable("the cluster has not been initialized yet; try again in a moment")
}

pub fn problem(path: &str, message: &str, hint: &str) -> v1::FieldProblem {
    let path = shorten(path, PATH_MAX_BYTES);
    v1::FieldProblem { field: path.clone(), path, message: message.to_owned(), hint: hint.to_owned() }
}

/// INVALID_ARGUMENT, with the first problem as its message.
pub fn invalid(problems: Vec<v1::FieldProblem>) -> Status {
    let message = problems.first().map(|first| match first.field.as_str() {
        "" => first.message.clone(),
        field => format!("{field}: {}", first.message),
    });
    typed(Code::InvalidArgument, &message.unwrap_or_default(), v1::Refusal { problems, ..Default::default() })
}

/// For a bug: the details go to the server's log, not to the caller.
pub fn unexpected(what: &dyn std::fmt::Debug) -> Status {
    tracing::error!(?what, "a request failed because of a bug in Wherry; please report this line");
    Status::internal("internal error in the server; see the server's log")
}

pub fn refusal_of(status: &Status) -> v1::Refusal {
    let encoded = status.metadata().get_bin(TRAILER).and_then(|encoded| encoded.to_bytes().ok());
    encoded.and_then(|encoded| v1::Refusal::decode(encoded).ok()).unwrap_or_default()
}

fn uniform(status: &Status) -> Status {
    // tonic blames the server for a request that it cannot read.
    let unreadable = ["failed to decode Protobuf message", "Missing request message", "Unexpected EOF decoding"];
    let is_unreadable = status.code() == Code::Internal && unreadable.iter().any(|s| status.message().starts_with(s));
    typed(if is_unreadable { Code::InvalidArgument } else { status.code() }, status.message(), refusal_of(status))
}

/// An error as a message: in a stream that goes on, or as the body of a REST response.
pub fn to_message(status: &Status) -> v1::Refused {
    let status = uniform(status);
    v1::Refused { code: status.code() as i32, message: status.message().to_owned(), refusal: Some(refusal_of(&status)) }
}

/// The error in a response's headers or trailers.
pub fn in_headers(headers: &HeaderMap) -> Option<Status> {
    headers.get(Status::GRPC_STATUS).filter(|code| *code != "0").and_then(|_| Status::from_header_map(headers))
}

fn rewrite(headers: &mut HeaderMap) {
    if let Some(status) = in_headers(headers) {
        // Cannot fail: the message is percent-encoded.
        let _ = uniform(&status).add_header(headers);
    }
}

fn rewritten(mut response: Response<Body>) -> Response<Body> {
    rewrite(response.headers_mut());
    response.map(|body| {
        Body::new(body.map_frame(|mut frame| {
            frame.trailers_mut().into_iter().for_each(rewrite);
            frame
        }))
    })
}

/// A layer that gives every error this form, wherever it was made.
pub type UniformErrors = MapResponseLayer<fn(Response<Body>) -> Response<Body>>;
pub const UNIFORM_ERRORS: UniformErrors = UniformErrors::new(rewritten);
