//! Creates and deletes the TXT records of DNS challenges through version 4 of Cloudflare's API.
//!
//! The token can edit whole zones, so only a record with our name, value and comment is ever deleted.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use proto::id::BlobDigest;
use proto::zone::TxtRecord;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use super::{CertificateStore, Failure};
use crate::http_client;
use crate::pki::salt::unsalted;

const API: &str = "https://api.cloudflare.com/client/v4";
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const COMMENT: &str = "ACME challenge of Wherry";
/// The least that every plan allows.
const TTL_S: u32 = 60;
/// Every list is filtered by one name.
const PER_PAGE: u32 = 50;
const PAGES_MAX: u32 = 20;
/// An earlier leader has created the record.
const EXISTS_ALREADY: [u32; 2] = [81_057, 81_058];
const DOES_NOT_EXIST: [u32; 1] = [81_044];

pub(super) struct Cloudflare {
    tls: TlsConnector,
    token: Zeroizing<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct HostedZone {
    id: String,
    name: String,
    status: String,
    #[serde(default)]
    pub name_servers: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct HostedRecord {
    id: String,
    name: String,
    content: String,
    comment: Option<String>,
}

/// What every response is wrapped in. That of a deletion may have only `result`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Envelope {
    success: Option<bool>,
    errors: Vec<ApiError>,
    result: Value,
    result_info: Option<Paging>,
}

#[derive(Debug, Deserialize)]
struct ApiError {
    code: u32,
    message: String,
}

#[derive(Debug, Deserialize)]
struct Paging {
    #[serde(default)]
    total_pages: u32,
}

impl Cloudflare {
    /// `None` if no token is set.
    pub(super) fn of(store: &CertificateStore) -> Result<Option<Cloudflare>, Failure> {
        let Some(digest) = store.state().gateway().settings.acme.cloudflare_token.clone() else { return Ok(None) };
        let token = Zeroizing::new(unsalted(&store.blob(&BlobDigest(digest))?));
        Ok(Some(Cloudflare { tls: http_client::connector(None)?, token }))
    }

    /// The closest zone above `record` that the token can see. A domain can also be pending in other accounts.
    pub(super) async fn zone_of(&self, record: &str) -> Result<Option<HostedZone>, Failure> {
        let mut name = record;
        while let Some((_, parent)) = name.split_once('.').filter(|(_, parent)| parent.contains('.')) {
            name = parent;
            let zones: Vec<HostedZone> = self.list(&format!("zones?name={name}")).await?;
            if let Some(zone) = zones.into_iter().find(|zone| zone.name == name && zone.status == "active") {
                return Ok(Some(zone));
            }
        }
        Ok(None)
    }

    pub(super) async fn create(&self, zone: &HostedZone, record: &TxtRecord) -> Result<(), Failure> {
        let content = format!("\"{}\"", record.value);
        let body = json!({"type": "TXT", "name": record.name, "content": content, "ttl": TTL_S, "comment": COMMENT});
        let path = format!("zones/{}/dns_records", checked(&zone.id)?);
        self.call(Method::POST, &path, body.to_string(), &EXISTS_ALREADY).await.map(drop)
    }

    /// Succeeds if the record does not exist, or if the token no longer reaches its zone.
    pub(super) async fn delete(&self, record: &TxtRecord) -> Result<(), Failure> {
        let Some(zone) = self.zone_of(&record.name).await? else { return Ok(()) };
        let path = format!("zones/{}/dns_records", checked(&zone.id)?);
        let hosted: Vec<HostedRecord> = self.list(&format!("{path}?type=TXT&name.exact={}", record.name)).await?;
        for one in hosted {
            let is_same = one.name == record.name && one.content.trim_matches('"') == record.value;
            if is_same && one.comment.as_deref() == Some(COMMENT) {
                let path = format!("{path}/{}", checked(&one.id)?);
                self.call(Method::DELETE, &path, String::new(), &DOES_NOT_EXIST).await?;
            }
        }
        Ok(())
    }

    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, Failure> {
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            let path = format!("{path}&per_page={PER_PAGE}&page={page}");
            let answer = self.call(Method::GET, &path, String::new(), &[]).await?;
            all.extend(serde_json::from_value::<Vec<T>>(answer.result).map_err(|_| UNREADABLE)?);
            if answer.result_info.is_none_or(|paging| page >= paging.total_pages) {
                return Ok(all);
            }
        }
        Err(format!("Cloudflare's API lists more than {PAGES_MAX} pages for one name").into())
    }

    /// An error with one of the `harmless` codes counts as success.
    async fn call(&self, method: Method, path: &str, body: String, harmless: &[u32]) -> Result<Envelope, Failure> {
        let request = Request::builder().method(method).uri(format!("{API}/{path}"));
        let request = request.header(AUTHORIZATION, format!("Bearer {}", *self.token));
        let request = request.header(CONTENT_TYPE, "application/json").body(Bytes::from(body))?;
        let answer = http_client::send(Some(self.tls.clone()), request, ANSWER_WITHIN).await;
        let answer = answer.map_err(|error| format!("cannot reach Cloudflare's API: {error}"))?;
        let status = answer.status();
        match serde_json::from_slice::<Envelope>(answer.body()) {
            Ok(envelope) if status.is_success() && envelope.success != Some(false) => Ok(envelope),
            Ok(envelope) if envelope.errors.iter().any(|error| harmless.contains(&error.code)) => Ok(envelope),
            Err(_) if status.is_success() => Err(UNREADABLE.into()),
            other => Err(refusal(status, &other.unwrap_or_default().errors).into()),
        }
    }
}

const UNREADABLE: &str = "the response of Cloudflare's API cannot be read";

fn refusal(status: StatusCode, errors: &[ApiError]) -> String {
    let why = errors.first().map(|error| format!(": {:.200} (code {})", error.message, error.code)).unwrap_or_default();
    let remedy = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            "; `acme-cloudflare-token` needs the permissions Zone:Read and DNS:Edit for the domain"
        }
        _ => "",
    };
    format!("Cloudflare's API answered {status}{why}{remedy}")
}

/// An id becomes a part of a path.
fn checked(id: &str) -> Result<&str, Failure> {
    let is_plain = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if is_plain { Ok(id) } else { Err(UNREADABLE.into()) }
}
