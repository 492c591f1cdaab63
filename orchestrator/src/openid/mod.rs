//! Signs people in at an OpenID Connect provider, by the authorization code flow with PKCE.
//!
//! Nothing is kept between the two steps, so a sign-in survives a change of leader. The browser keeps the verifier, and the
//! nonce is derived from it: a stolen code is useless even at a provider that ignores PKCE.
//!
//! The ID token comes straight from the token endpoint, never from the browser. TLS authenticates it in place of its
//! signature (OpenID Connect Core 3.1.3.7), so every endpoint must be HTTPS, or on loopback.

pub mod claims;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use hyper::Request;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use proto::revision::{Revision, Wall};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, Semaphore};
use url::{Host, Url};

use crate::engine::State;
use crate::engine::model::console::OpenIdProvider;
use crate::engine::projection::console;
use crate::http_client;
use claims::Claims;

const ANSWER_WITHIN: Duration = Duration::from_secs(6);
/// Also a failure is kept, so that visitors cannot make the leader flood the provider.
const DISCOVERY_KEPT: Duration = Duration::from_secs(10);
const EXCHANGES_AT_ONCE: usize = 8;

#[derive(Debug)]
pub struct RelyingParty {
    discovered: Mutex<Option<Discovered>>,
    exchanges: Semaphore,
}

#[derive(Debug)]
struct Discovered {
    revision: Revision,
    at: Instant,
    metadata: Result<Metadata, String>,
}

/// What a provider publishes about itself.
#[derive(Debug, Clone, Deserialize)]
pub struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    scopes_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: Option<String>,
}

/// One attempt to sign in.
pub struct Login<'a> {
    pub provider: &'a OpenIdProvider,
    /// Of the console's settings.
    pub revision: Revision,
    redirect_uri: String,
    verifier: &'a str,
}

impl<'a> Login<'a> {
    /// `None` unless the console is published with a provider.
    pub fn of(state: &'a State, verifier: &'a str) -> Option<Login<'a>> {
        let published = state.gateway().console.as_ref()?;
        let (provider, revision) = (published.provider.as_ref()?, published.modified);
        Some(Login { provider, revision, redirect_uri: console::url(state)?, verifier })
    }

    fn nonce(&self) -> String {
        proto::digest::sha256_hex(format!("nonce {}", self.verifier).as_bytes())
    }

    /// The `authorization` header and the form for the token endpoint.
    fn token_request(&self, metadata: &Metadata, code: &str, secret: Option<&str>) -> (Option<String>, String) {
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        let takes_basic = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        let basic = secret.filter(|_| takes_basic).map(|secret| {
            let parts = [&self.provider.client_id, secret]
                .map(|part| String::from_iter(form_urlencoded::byte_serialize(part.as_bytes())));
            format!("Basic {}", BASE64_STANDARD.encode(parts.join(":")))
        });
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([("grant_type", "authorization_code"), ("code", code), ("code_verifier", self.verifier)]);
        form.append_pair("redirect_uri", &self.redirect_uri);
        if basic.is_none() {
            form.append_pair("client_id", &self.provider.client_id)
                .extend_pairs(secret.map(|secret| ("client_secret", secret)));
        }
        (basic, form.finish())
    }
}

impl Default for RelyingParty {
    fn default() -> RelyingParty {
        RelyingParty { discovered: Mutex::default(), exchanges: Semaphore::new(EXCHANGES_AT_ONCE) }
    }
}

impl RelyingParty {
    pub async fn authorization_url(&self, login: &Login<'_>, state: &str) -> Result<String, String> {
        let metadata = self.metadata(login).await?;
        // Some providers need this scope for the claim, and others refuse it.
        let has_groups = metadata.scopes_supported.iter().flatten().any(|scope| scope == "groups");
        let scope = match login.provider.scopes.as_slice() {
            [] if has_groups => "openid profile email groups".to_owned(),
            [] => "openid profile email".to_owned(),
            chosen => chosen.join(" "),
        };
        let mut url = secure_url(&metadata.authorization_endpoint)?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &login.provider.client_id),
            ("redirect_uri", &login.redirect_uri),
            ("scope", &scope),
            ("state", state),
            ("nonce", &login.nonce()),
            ("code_challenge", &BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(login.verifier))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url.into())
    }

    /// Exchanges a code for what the provider says of the person.
    pub async fn redeem(
        &self,
        login: &Login<'_>,
        code: &str,
        secret: Option<&str>,
        now: Wall,
    ) -> Result<Claims, String> {
        let _turn = self.exchanges.acquire().await;
        let (metadata, provider) = (self.metadata(login).await?, login.provider);
        let (basic, form) = login.token_request(&metadata, code, secret);
        let tokens: Tokens = fetch(provider, &metadata.token_endpoint, basic, Some(form)).await?;
        let found = claims::of_id_token(&tokens.id_token, &metadata.issuer, &provider.client_id, &login.nonce(), now)?;
        match metadata
            .userinfo_endpoint
            .zip(tokens.access_token)
            .filter(|_| !found.contains_key(&provider.groups_claim))
        {
            Some((url, token)) => {
                claims::joined(found, fetch(provider, &url, Some(format!("Bearer {token}")), None).await?)
            }
            None => Ok(found),
        }
    }

    async fn metadata(&self, login: &Login<'_>) -> Result<Metadata, String> {
        let mut kept = self.discovered.lock().await;
        if let Some(fresh) = kept.as_ref().filter(|k| k.revision == login.revision && k.at.elapsed() < DISCOVERY_KEPT) {
            return fresh.metadata.clone();
        }
        let metadata = discover(login.provider).await;
        kept.insert(Discovered { revision: login.revision, at: Instant::now(), metadata }).metadata.clone()
    }
}

pub async fn discover(provider: &OpenIdProvider) -> Result<Metadata, String> {
    secure_url(&provider.issuer)?;
    let issuer = provider.issuer.trim_end_matches('/');
    let metadata: Metadata = fetch(provider, &format!("{issuer}/.well-known/openid-configuration"), None, None).await?;
    if metadata.issuer.trim_end_matches('/') != issuer {
        return Err(format!(
            "the provider reports its issuer as {:.200}; use that value as the issuer",
            metadata.issuer
        ));
    }
    secure_url(&metadata.authorization_endpoint).and(secure_url(&metadata.token_endpoint))?;
    Ok(metadata)
}

fn secure_url(text: &str) -> Result<Url, String> {
    let is_loopback = |host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    };
    match Url::parse(text) {
        Ok(url) if url.scheme() == "https" || url.scheme() == "http" && url.host().is_some_and(is_loopback) => Ok(url),
        _ => Err(format!("`{text:.200}` is not an HTTPS URL")),
    }
}

/// Gets JSON, or posts a form for it.
async fn fetch<T: DeserializeOwned>(
    provider: &OpenIdProvider,
    url: &str,
    authorization: Option<String>,
    form: Option<String>,
) -> Result<T, String> {
    let url = secure_url(url)?;
    let mut request = match form {
        Some(_) => Request::post(url.as_str()).header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
        None => Request::get(url.as_str()),
    };
    if let Some(value) = authorization {
        request = request.header(AUTHORIZATION, value);
    }
    let sent = async {
        let tls = (url.scheme() == "https").then(|| http_client::connector(provider.ca.as_deref())).transpose()?;
        let request = request.header(ACCEPT, "application/json").body(form.unwrap_or_default().into())?;
        http_client::send(tls, request, ANSWER_WITHIN).await
    };
    let answer = sent.await.map_err(|why| format!("the leader cannot reach {url}: {why}"))?;
    if !answer.status().is_success() {
        // Only the error's code: anybody can cause this message, and a description may quote the request.
        let body: serde_json::Value = serde_json::from_slice(answer.body()).unwrap_or_default();
        let code = body["error"].as_str().map(|code| format!(" ({code:.40})")).unwrap_or_default();
        return Err(format!("{url} responded with {}{code}", answer.status()));
    }
    serde_json::from_slice(answer.body()).map_err(|_| format!("{url} did not return a valid OpenID Connect response"))
}
