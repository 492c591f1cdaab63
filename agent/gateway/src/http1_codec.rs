//! HTTP/1 towards a task, for requests without a body: writes the request, and reads the response (RFC 9112). Pure.
//!
//! httparse does the parsing, as it does for hyper. A test keeps the results the same as hyper's.

use std::mem::MaybeUninit;

use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version};
use httparse::Status;
use hyper::body::Frame;
use hyper::ext::ReasonPhrase;

use crate::headers::has_token;
use crate::limits::BUFFER_BYTES;
use crate::request::target;

const HEADERS_MAX: usize = 100;
/// For a chunk's size with its extensions, and for the trailers.
const FRAMING_MAX_BYTES: usize = 16 << 10;

/// The response is not HTTP, or is beyond a limit.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed;

/// What is expected next of a response's body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyState {
    /// So many bytes. 0 is the end of every kind of body.
    Length(u64),
    UntilClosed,
    ChunkSize,
    /// So many bytes, and then the end of a line.
    Chunk(u64),
    Trailers,
}

#[derive(Debug)]
pub struct ResponseHead {
    pub response: Response<()>,
    pub body: BodyState,
    /// Whether the connection can take another request after the body.
    pub is_kept: bool,
}

/// `head` has passed `request::normalize`, so it has no hop-by-hop header that would change the framing.
pub fn write_request(head: &Parts, out: &mut Vec<u8>) {
    for part in [head.method.as_str(), " ", target(head), " HTTP/1.1\r\n"] {
        out.extend_from_slice(part.as_bytes());
    }
    for (name, value) in head.headers.iter().filter(|(name, _)| *name != EXPECT) {
        // Old devices compare the names of headers exactly.
        let (start, mut is_first) = (out.len(), true);
        out.extend_from_slice(name.as_ref());
        for byte in &mut out[start..] {
            if std::mem::replace(&mut is_first, *byte == b'-') {
                byte.make_ascii_uppercase();
            }
        }
        out.extend_from_slice(b": ");
        out.extend_from_slice(if name == CONTENT_LENGTH { b"0" } else { value.as_bytes() });
        out.extend_from_slice(b"\r\n");
    }
    out.extend_from_slice(b"\r\n");
}

/// Takes the final response's head off `input`, after any interim ones. `None` until it is complete.
pub fn read_head(input: &mut BytesMut, method: &Method) -> Result<Option<ResponseHead>, Malformed> {
    while let Some(mut response) = read_one_head(input)? {
        let (status, headers) = (response.status(), response.headers());
        let (is_coded, is_old) = (headers.contains_key(TRANSFER_ENCODING), response.version() == Version::HTTP_10);
        let body = match status {
            // No upgrade was asked for.
            StatusCode::SWITCHING_PROTOCOLS => return Err(Malformed),
            _ if status.is_informational() => continue,
            StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED => BodyState::Length(0),
            _ if method == Method::HEAD => BodyState::Length(0),
            _ if is_coded && is_old => return Err(Malformed),
            // The caller refuses other codings.
            _ if is_coded => BodyState::ChunkSize,
            _ => content_length(headers)?.map_or(BodyState::UntilClosed, BodyState::Length),
        };
        let is_kept = !has_token(headers, &CONNECTION, "close")
            && (!is_old || has_token(headers, &CONNECTION, "keep-alive"))
            && body != BodyState::UntilClosed
            && !(is_coded && headers.contains_key(CONTENT_LENGTH));
        if is_coded {
            response.headers_mut().remove(CONTENT_LENGTH);
        }
        return Ok(Some(ResponseHead { response, body, is_kept }));
    }
    Ok(None)
}

fn read_one_head(input: &mut BytesMut) -> Result<Option<Response<()>>, Malformed> {
    let (mut fields, mut parsed) = ([const { MaybeUninit::uninit() }; HEADERS_MAX], httparse::Response::new(&mut []));
    let parser = httparse::ParserConfig::default();
    let length = match parser.parse_response_with_uninit_headers(&mut parsed, input, &mut fields) {
        Ok(Status::Complete(length)) => length,
        Ok(Status::Partial) if input.len() < BUFFER_BYTES => return Ok(None),
        _ => return Err(Malformed),
    };
    let status = StatusCode::from_u16(parsed.code.unwrap_or(0)).map_err(|_| Malformed)?;
    let mut response = Response::new(());
    *response.status_mut() = status;
    *response.version_mut() = if parsed.version == Some(0) { Version::HTTP_10 } else { Version::HTTP_11 };
    *response.headers_mut() = header_map(&input[..length], parsed.headers)?;
    if let Some(reason) = parsed.reason.filter(|reason| status.canonical_reason() != Some(reason)) {
        response.extensions_mut().insert(ReasonPhrase::try_from(reason.as_bytes()).map_err(|_| Malformed)?);
    }
    input.advance(length);
    Ok(Some(response))
}

/// The values share one copy of `text`, which `fields` were parsed from.
fn header_map(text: &[u8], fields: &[httparse::Header<'_>]) -> Result<HeaderMap, Malformed> {
    let (copy, mut headers) = (Bytes::copy_from_slice(text), HeaderMap::with_capacity(fields.len()));
    for field in fields {
        let start = field.value.as_ptr().addr().saturating_sub(text.as_ptr().addr());
        let value = if field.value.is_empty() { Bytes::new() } else { copy.slice(start..start + field.value.len()) };
        let name = HeaderName::from_bytes(field.name.as_bytes()).map_err(|_| Malformed)?;
        headers.append(name, HeaderValue::from_maybe_shared(value).map_err(|_| Malformed)?);
    }
    Ok(headers)
}

/// It may be repeated, but only with the same number.
fn content_length(headers: &HeaderMap) -> Result<Option<u64>, Malformed> {
    let mut length = None;
    for text in headers.get_all(CONTENT_LENGTH).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b',')) {
        let digits = str::from_utf8(text.trim_ascii()).ok().filter(|text| !text.starts_with(['+', '-']));
        let number = digits.and_then(|digits| u64::try_from(digits.parse::<i64>().ok()?).ok()).ok_or(Malformed)?;
        if length.replace(number).is_some_and(|earlier| earlier != number) {
            return Err(Malformed);
        }
    }
    Ok(length)
}

/// Programs disagree on whether a bare LF ends a line within a body's framing.
fn only_crlf(lines: &[u8]) -> Result<(), Malformed> {
    let mut lines = lines.split_inclusive(|byte| *byte == b'\n');
    if lines.all(|line| line.ends_with(b"\r\n")) { Ok(()) } else { Err(Malformed) }
}

impl BodyState {
    pub const END: BodyState = BodyState::Length(0);

    /// Takes the next part of the body off `input`. `None` at its end, or if more input is needed.
    pub fn read(&mut self, input: &mut BytesMut) -> Result<Option<Frame<Bytes>>, Malformed> {
        while !input.is_empty() && *self != BodyState::END {
            let incomplete = if input.len() < FRAMING_MAX_BYTES { Ok(None) } else { Err(Malformed) };
            match self {
                BodyState::UntilClosed => return Ok(Some(Frame::data(input.split().freeze()))),
                BodyState::Length(left @ 1..) | BodyState::Chunk(left @ 1..) => {
                    let data = input.split_to(input.len().min(usize::try_from(*left).unwrap_or(usize::MAX)));
                    *left -= data.len() as u64;
                    return Ok(Some(Frame::data(data.freeze())));
                }
                BodyState::Length(_) | BodyState::Chunk(_) => {
                    let Some(end) = input.first_chunk() else { return incomplete };
                    if end != b"\r\n" {
                        return Err(Malformed);
                    }
                    input.advance(2);
                    *self = BodyState::ChunkSize;
                }
                // The library takes an empty line for the size 0.
                BodyState::ChunkSize if !input[0].is_ascii_hexdigit() => return Err(Malformed),
                BodyState::ChunkSize => {
                    let parsed = httparse::parse_chunk_size(input).map_err(|_| Malformed)?;
                    let Status::Complete((length, size)) = parsed else { return incomplete };
                    only_crlf(&input[..length])?;
                    input.advance(length);
                    *self = if size == 0 { BodyState::Trailers } else { BodyState::Chunk(size) };
                }
                BodyState::Trailers => {
                    let mut fields = [httparse::EMPTY_HEADER; HEADERS_MAX];
                    let parsed = httparse::parse_headers(input, &mut fields).map_err(|_| Malformed)?;
                    let Status::Complete((length, fields)) = parsed else { return incomplete };
                    only_crlf(&input[..length])?;
                    let trailers = (!fields.is_empty()).then(|| header_map(&input[..length], fields)).transpose()?;
                    input.advance(length);
                    *self = BodyState::END;
                    return Ok(trailers.map(Frame::trailers));
                }
            }
        }
        Ok(None)
    }
}
