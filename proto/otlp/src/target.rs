//! A receiver's settings, validated, and the requests made from them. No error quotes the URL or a header's value.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http_body_util::Full;
use hyper::header::{HeaderName, HeaderValue, USER_AGENT};
use hyper::{Request, Uri};
use proto_model::export::{AwsSigning, Receiver, Signal};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::sigv4;

const URL_MAX_BYTES: usize = 2048;
const HEADERS_MAX: usize = 32;
const HEADERS_MAX_BYTES: usize = 16 << 10;
/// Hiding shorter words would garble a receiver's message.
const SECRET_MIN_BYTES: usize = 4;
const OWN_HEADERS: [&str; 7] =
    ["connection", "content-encoding", "content-length", "content-type", "host", "transfer-encoding", "user-agent"];

/// Ends as text for people.
pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(crate) struct Target {
    pub host: String,
    pub port: u16,
    pub tls: Option<TlsConnector>,
    /// What must not be quoted from an answer, longest first.
    pub secrets: Vec<String>,
    path: String,
    headers: BTreeMap<String, String>,
    aws: Option<AwsSigning>,
}

impl Target {
    pub fn new(receiver: &Receiver) -> Result<Target, String> {
        let uri = parse_url(&receiver.url)?;
        let authority = uri.authority().filter(|it| !it.host().is_empty()).ok_or("the URL has no host name")?;
        if authority.as_str().contains('@') {
            return Err("the URL must not contain a user name; send credentials in an Authorization header".to_owned());
        }
        let is_https = uri.scheme_str() == Some("https");
        let port = match authority.port_u16() {
            Some(port @ 1..) => port,
            _ if authority.as_str() != authority.host() => {
                return Err("the URL's port must be between 1 and 65535".to_owned());
            }
            _ if is_https => 443,
            _ => 80,
        };
        if !is_https && !receiver.ca.is_empty() {
            return Err(
                "a CA certificate was given, but the URL does not use TLS; use a URL that starts with https://"
                    .to_owned(),
            );
        }
        let mut headers = parse_headers(&receiver.headers)?;
        if let Some(aws) = &receiver.aws {
            check_aws(aws, &headers)?;
        }
        let own =
            [("host", authority.as_str()), ("content-type", "application/x-protobuf"), ("content-encoding", "gzip")];
        headers.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let path = uri.path().trim_end_matches('/').to_owned();
        Ok(Target {
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port,
            tls: is_https.then(|| connector(&receiver.ca)).transpose()?,
            secrets: secrets(receiver, &path),
            path,
            headers,
            aws: receiver.aws.clone(),
        })
    }

    pub fn request(&self, signal: Signal, body: &[u8]) -> Result<Request<Full<Bytes>>, Failure> {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(body)?;
        let body = gzip.finish()?;
        let signal = if signal == Signal::Events { Signal::Logs } else { signal };
        let (path, mut headers) = (format!("{}/v1/{}", self.path, signal.name()), self.headers.clone());
        if let Some(aws) = &self.aws {
            sigv4::sign(aws, &path, &mut headers, &body, jiff::Timestamp::now());
        }
        let request = Request::post(path).header(USER_AGENT, concat!("wherry/", env!("CARGO_PKG_VERSION")));
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        Ok(request.body(Full::new(body.into()))?)
    }
}

fn parse_url(url: &str) -> Result<Uri, String> {
    if url.len() > URL_MAX_BYTES {
        return Err(format!("the URL is longer than {URL_MAX_BYTES} bytes"));
    }
    if url.contains(['?', '#']) {
        return Err("the URL must have no query or fragment; send credentials in a header".to_owned());
    }
    let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    uri.ok_or_else(|| "the URL must look like http://HOST:4318 or https://HOST/PATH".to_owned())
}

fn parse_headers(given: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, String> {
    let bytes: usize = given.iter().map(|(name, value)| name.len() + value.len()).sum();
    if given.len() > HEADERS_MAX || bytes > HEADERS_MAX_BYTES {
        return Err(format!("at most {HEADERS_MAX} headers are allowed, with {HEADERS_MAX_BYTES} bytes in total"));
    }
    let mut headers = BTreeMap::new();
    for (name, value) in given {
        // A mistyped name may be half a token.
        let name = name.parse::<HeaderName>().map_err(|_| "a header's name is not valid; write NAME=VALUE")?;
        if OWN_HEADERS.contains(&name.as_str()) {
            return Err(format!("the header {name} is set by Wherry; leave it out"));
        }
        if !value.is_ascii() || HeaderValue::from_str(value).is_err() {
            return Err(format!("the value of the header {name} must be one line of ASCII"));
        }
        if headers.insert(name.to_string(), value.trim().to_owned()).is_some() {
            return Err(format!("the header {name} is given twice"));
        }
    }
    Ok(headers)
}

fn check_aws(aws: &AwsSigning, headers: &BTreeMap<String, String>) -> Result<(), &'static str> {
    let is_name = |text: &str| !text.is_empty() && text.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let keys = [&aws.access_key_id, &aws.secret_access_key, &aws.session_token];
    if !is_name(&aws.region) || !is_name(&aws.service) {
        Err("the AWS region and service must look like eu-west-1/logs")
    } else if aws.access_key_id.is_empty() || aws.secret_access_key.is_empty() {
        Err("an AWS signature needs an access key id and a secret access key")
    } else if !keys.iter().all(|key| key.len() <= HEADERS_MAX_BYTES && key.bytes().all(|b| b.is_ascii_graphic())) {
        Err("an AWS key is too long, or contains a space or another invalid character")
    } else if headers.contains_key("authorization") {
        Err("use either an Authorization header or an AWS signature, not both")
    } else {
        Ok(())
    }
}

fn secrets(receiver: &Receiver, path: &str) -> Vec<String> {
    let of_aws = receiver.aws.iter().flat_map(|aws| [&aws.access_key_id, &aws.session_token]);
    let words = receiver.headers.values().chain(of_aws).flat_map(|value| value.split_whitespace()).chain([path]);
    let mut secrets: Vec<_> = words.filter(|word| word.len() >= SECRET_MIN_BYTES).map(str::to_owned).collect();
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    secrets
}

fn connector(ca: &str) -> Result<TlsConnector, String> {
    let mut roots = RootCertStore::empty();
    let if_empty = if ca.is_empty() {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        "the host has no root certificates; install the package ca-certificates"
    } else {
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(ca.as_bytes()).map_while(Result::ok));
        "the CA file contains no certificate in PEM format"
    };
    if roots.is_empty() {
        return Err(if_empty.to_owned());
    }
    let builder = ClientConfig::builder_with_provider(proto_tls::crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()).into())
}
