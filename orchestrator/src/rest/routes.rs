//! The REST routes: `POST /v1/SERVICE/CALL` for each call that an admin may make with one message, and a second route
//! where its comment has a line such as `HTTP: PUT /v1/projects/{project=project.name}`.

use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor, MethodDescriptor};
use proto::calls::{Right, Row, TABLE};
use std::sync::LazyLock;
use tonic::codegen::http::Method;

const ANNOTATION: &str = "HTTP: ";

/// Decoded at the first REST request, so other servers do not pay its memory.
static SCHEMA: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::v1::DESCRIPTOR).expect("the schema was compiled into this program"));

pub(super) static ROUTES: LazyLock<Vec<Route>> =
    LazyLock::new(|| TABLE.iter().filter_map(routes_of).flatten().collect());

#[derive(Debug)]
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) segments: Vec<Segment>,
    /// The OpenAPI `operationId`.
    pub(super) name: String,
    pub(super) call: MethodDescriptor,
    pub(super) rights: &'static Row,
}

#[derive(Debug)]
pub(super) enum Segment {
    Literal(String),
    /// Sets the request's `field`, a path with dots.
    Parameter {
        name: String,
        field: String,
    },
}

/// The message that is the body of an error.
pub(super) fn error_message() -> MessageDescriptor {
    SCHEMA.get_message_by_name("wherry.v1.Refused").expect("the schema has it")
}

fn comment_lines<'a>(file: &'a FileDescriptor, path: &[i32]) -> std::str::Lines<'a> {
    let mut places = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    places.find(|place| place.path == path).map_or("", |place| place.leading_comments()).lines()
}

/// The comment above a part of the schema.
pub(super) fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    comment_lines(file, path).map(str::trim).filter(|line| !line.starts_with(ANNOTATION)).collect::<Vec<_>>().join("\n")
}

fn routes_of(rights: &'static Row) -> Option<Vec<Route>> {
    let (service, name) = rights.call[1..].split_once('/').filter(|_| rights.admin == Right::Yes)?;
    let service = SCHEMA.get_service_by_name(service)?;
    let call = service.methods().find(|call| call.name() == name && !call.is_client_streaming())?;
    let route = |method, path: &str, name| Route {
        method,
        segments: path.split('/').map(segment).collect(),
        name,
        call: call.clone(),
        rights,
    };
    let general = route(Method::POST, &format!("/v1/{}/{name}", service.name()), format!("{}{name}", service.name()));
    let annotated = comment_lines(&call.parent_file(), call.path()).find_map(|line| {
        let (method, path) = line.trim().strip_prefix(ANNOTATION)?.split_once(' ')?;
        Some(route(method.parse().ok()?, path, name.to_owned()))
    });
    Some(annotated.into_iter().chain([general]).collect())
}

fn segment(text: &str) -> Segment {
    let Some(inner) = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) else {
        return Segment::Literal(text.to_owned());
    };
    let (name, field) = inner.split_once('=').unwrap_or((inner, inner));
    Segment::Parameter { name: name.to_owned(), field: field.to_owned() }
}

/// The route of a request, or else the methods that its path allows.
pub(super) fn find(method: &Method, path: &str) -> Result<&'static Route, Vec<&'static str>> {
    if !path.starts_with("/v1/") {
        return Err(Vec::new());
    }
    let parts: Vec<&str> = path.split('/').collect();
    let here = || ROUTES.iter().filter(|route| route.matches(&parts));
    here().find(|route| route.method == method).ok_or_else(|| here().map(|route| route.method.as_str()).collect())
}

// === impl Route ===

impl Route {
    fn matches(&self, parts: &[&str]) -> bool {
        let fits = |(segment, part): (&Segment, &&str)| match segment {
            Segment::Literal(text) => text == part,
            Segment::Parameter { .. } => !part.is_empty(),
        };
        self.segments.len() == parts.len() && self.segments.iter().zip(parts).all(fits)
    }

    /// Whether the description puts the fields into a body, and not into the query.
    pub(super) fn has_body(&self) -> bool {
        !matches!(self.method, Method::GET | Method::DELETE)
    }
}
