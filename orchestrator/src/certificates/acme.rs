//! One ACME order (RFC 8555), from wherever an earlier leader left it, and renewal hints (RFC 9773).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Error, ExternalAccountKey, Identifier, NewAccount,
    NewOrder, Order, OrderStatus, RetryPolicy,
};
use proto::id::BlobDigest;
use proto::revision::Wall;
use proto::route::{AcmeChallenge, AcmeSettings, ChallengeKind};
use proto::spec::BlobKind;
use proto::sync::Mutex;
use rcgen::{CertificateParams, DistinguishedName};
use tokio::time::{Instant, sleep};

use super::dns_challenge::Publisher;
use super::https_client::{HttpsClient, asked_wait, noting_waits};
use super::{CertificateStore, Failure, x509};
use crate::engine::model::gateway::{AcmeOrder, GatewayChange, KeyAndChain, ManagedCertificate};
use crate::engine::networking::certificates::{failure, renewal_time};
use crate::pki::salt::unsalted;

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.4).timeout(Duration::from_secs(180));
/// After so many failures in a row, an order is begun anew.
const INTERRUPTIONS_MAX: u32 = 3;
/// How often a renewal hint is asked for, unless the authority says otherwise; and the limits for what it says.
const HINTS_EVERY: Duration = Duration::from_secs(6 * 3_600);
const HINTS_EVERY_MIN: Duration = Duration::from_secs(60);
const HINTS_EVERY_MAX: Duration = Duration::from_secs(24 * 3_600);

pub(super) struct AcmeClient {
    store: Arc<CertificateStore>,
    settings: AcmeSettings,
    /// Concurrent orders must not make an account each.
    account: tokio::sync::Mutex<Option<Account>>,
    /// When each name's hint is due again.
    next_hints: Mutex<BTreeMap<String, Instant>>,
}

/// The HMAC key of an external account binding, which authorities hand out in either alphabet of Base64.
pub fn eab_key(text: &str) -> Result<Vec<u8>, &'static str> {
    let key = BASE64_URL_SAFE_NO_PAD.decode(text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_"));
    key.ok().filter(|key| !key.is_empty()).ok_or("`acme-eab-key` must contain only the Base64-encoded HMAC key")
}

impl AcmeClient {
    pub(super) fn new(store: Arc<CertificateStore>, settings: AcmeSettings) -> AcmeClient {
        AcmeClient { store, settings, account: Default::default(), next_hints: Mutex::default() }
    }

    /// Whether it is time for `follow_hint`. If so, it is not again for a while.
    pub(super) fn take_hint_turn(&self, name: &str) -> bool {
        let (mut next, now) = (self.next_hints.lock(), Instant::now());
        let is_due = next.get(name).is_none_or(|at| *at <= now);
        if is_due {
            next.retain(|_, at| *at > now);
            next.insert(name.to_owned(), now + HINTS_EVERY);
        }
        is_due
    }

    /// Stores the certificate, or why there is none.
    pub(super) async fn order(self: Arc<Self>, name: String) {
        let attempt = noting_waits(async { (Box::pin(self.obtain(&name)).await, asked_wait()) });
        let (Err(error), wait) = attempt.await else { return };
        tracing::warn!(name, %error, "ordering a certificate failed; Wherry will retry automatically");
        // An order that was only interrupted may have been issued, and is worth continuing.
        let is_interrupted = match error.downcast_ref() {
            _ if wait.is_some() => true,
            Some(Error::Other(_) | Error::Timeout(_)) => true,
            Some(Error::Api(problem)) => matches!(problem.status, Some(429 | 500..)),
            _ => false,
        };
        let mut message = error.to_string().replace("API error: ", "");
        if wait.is_some() && !matches!(error.downcast_ref(), Some(Error::Api(_))) {
            "the certificate authority is busy".clone_into(&mut message);
        } else if message.contains("externalAccountRequired") {
            message += "; set `acme-eab-kid` and `acme-eab-key`";
        }
        let noted = self.store.update(&name, |current| {
            current.order.take_if(|_| {
                !is_interrupted || current.failure.as_ref().is_some_and(|f| f.in_a_row >= INTERRUPTIONS_MAX)
            });
            // One more request is better than an expired certificate.
            let now = self.store.clock.wall();
            let wait_s = wait.map(|wait| wait.as_secs().min(current.expires_at.0.saturating_sub(now.0) / 2_000));
            current.failure = Some(failure(current.failure.as_ref(), &message, wait_s, now));
        });
        let mut stored = noted.await;
        if message.contains("accountDoesNotExist") {
            stored = stored.and(self.set_account(None).await);
        }
        // The directory may have changed.
        *self.account.lock().await = None;
        if stored.is_err() {
            // State has no pause for it, so the job itself must last.
            sleep(Duration::from_secs(60)).await;
        }
    }

    async fn obtain(&self, name: &str) -> Result<(), Failure> {
        let kind = if name.starts_with('*') { ChallengeKind::Dns } else { self.settings.challenge };
        let publisher = match kind {
            ChallengeKind::Dns => Some(Box::pin(Publisher::choose(&self.store, name)).await?),
            ChallengeKind::Http | ChallengeKind::TlsAlpn => None,
        };
        let (mut order, key) = self.begin_or_continue(name).await?;
        if order.state().status == OrderStatus::Pending {
            let mut record = None;
            let proven = self.prove(name, kind, publisher.as_ref(), &mut order, &mut record).await;
            if let Some((publisher, value)) = publisher.as_ref().zip(record) {
                publisher.clean_up(&self.store, name, &value).await;
            }
            proven?;
        }
        if order.state().status == OrderStatus::Ready {
            let mut params = CertificateParams::new([name.to_owned()])?;
            params.distinguished_name = DistinguishedName::new();
            let request = params.serialize_request(&self.store.key(&key)?)?;
            order.finalize_csr(request.der()).await?;
        }
        let (pem, now) = (order.poll_certificate(&POLLING).await?, self.store.clock.wall());
        let expires_at = x509::expiry(pem.as_bytes()).filter(|at| *at > now);
        let expires_at =
            expires_at.ok_or("the new certificate is unreadable or has expired; check the leader's clock")?;
        let content = KeyAndChain { key, chain: self.store.put_blob(BlobKind::Config, pem).await? };
        let (directory, renew_at) = (self.settings.directory.clone(), renewal_time(now, expires_at));
        self.store
            .set(
                name,
                Some(ManagedCertificate { content, directory, expires_at, renew_at, order: None, failure: None }),
            )
            .await
    }

    async fn begin_or_continue(&self, name: &str) -> Result<(Order, BlobDigest), Failure> {
        let (account, current) = (self.account().await?, self.store.get(name)?);
        if let Some(AcmeOrder { url, key, .. }) = current.order {
            tracing::info!(name, url, "resuming a certificate order");
            return Ok((account.order(url).await?, key));
        }
        let names = [Identifier::Dns(name.to_owned())];
        // Naming the predecessor exempts an order from rate limits, but not every authority accepts it.
        let replaced = x509::identifier(&self.store.blob(&current.content.chain)?);
        let renewal = match replaced.filter(|_| current.directory == self.settings.directory) {
            Some(replaced) => match account.new_order(&NewOrder::new(&names).replaces(replaced)).await {
                Err(error) if asked_wait().is_some() => return Err(error.into()),
                renewal => renewal.ok(),
            },
            None => None,
        };
        let order = match renewal {
            Some(order) => order,
            None => account.new_order(&NewOrder::new(&names)).await?,
        };
        let key = self.store.new_key().await?;
        let stored = AcmeOrder { url: order.url().to_owned(), key: key.clone(), challenge: None, record: None };
        self.store.update(name, |current| current.order = Some(stored)).await?;
        Ok((order, key))
    }

    /// Sets `record` to the TXT value that must be removed afterwards.
    async fn prove(
        &self,
        name: &str,
        kind: ChallengeKind,
        publisher: Option<&Publisher>,
        order: &mut Order,
        record: &mut Option<String>,
    ) -> Result<(), Failure> {
        let mut authorizations = order.authorizations();
        let mut authorization = authorizations.next().await.ok_or("the certificate authority sent no challenge")??;
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(match kind {
                ChallengeKind::Http => ChallengeType::Http01,
                ChallengeKind::TlsAlpn => ChallengeType::TlsAlpn01,
                ChallengeKind::Dns => ChallengeType::Dns01,
            });
            let mut challenge = challenge.ok_or(
                "the certificate authority does not offer this challenge type; choose another with `ctl \
                    gateway settings acme-challenge=TYPE`",
            )?;
            let answer = challenge.key_authorization();
            if let Some(publisher) = publisher {
                Box::pin(publisher.publish(&self.store, name, record.insert(answer.dns_value()))).await?;
            } else {
                let (token, key_authorization) = (challenge.token.clone(), answer.as_str().to_owned());
                self.spread(AcmeChallenge { host: name.to_owned(), token, key_authorization }).await?;
            }
            // If an earlier leader has said so already, the authority may object; the order's status decides.
            if challenge.status == ChallengeStatus::Pending
                && let Err(error) = challenge.set_ready().await
                && !error.to_string().contains("malformed")
            {
                return Err(error.into());
            }
        }
        match order.poll_ready(&POLLING).await {
            Ok(OrderStatus::Ready) => Ok(()),
            Err(error) if asked_wait().is_some() => Err(error.into()),
            other => Err(objection(order)
                .await
                .or(other.err())
                .unwrap_or(Error::Str("the certificate authority rejected the request without a reason"))
                .into()),
        }
    }

    async fn spread(&self, challenge: AcmeChallenge) -> Result<(), Failure> {
        let set = |current: &mut ManagedCertificate| {
            current.order.iter_mut().for_each(|o| o.challenge = Some(challenge.clone()))
        };
        self.store.update(&challenge.host, set).await?;
        self.store.until_nodes_have(|table| table.challenges.contains(&challenge)).await;
        Ok(())
    }

    async fn account(&self) -> Result<Account, Failure> {
        let mut known = self.account.lock().await;
        if let Some(account) = &*known {
            return Ok(account.clone());
        }
        let builder = Account::builder_with_http(Box::new(HttpsClient::trusting(self.settings.roots.as_deref())?));
        if let Some(stored) = &self.store.state().gateway().acme_account {
            let credentials = serde_json::from_slice(&self.store.blob(stored)?)?;
            return Ok(known.insert(builder.from_credentials(credentials).await?).clone());
        }
        let contact = self.settings.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = Vec::from_iter(contact.as_deref());
        let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
        let (directory, binding) = (self.settings.directory.clone().unwrap_or_default(), self.binding()?);
        let (account, credentials) = builder.create(&new, directory, binding.as_ref()).await?;
        let stored = self.store.put_blob(BlobKind::Secret, serde_json::to_string(&credentials)?).await?;
        self.set_account(Some(stored)).await?;
        Ok(known.insert(account).clone())
    }

    fn binding(&self) -> Result<Option<ExternalAccountKey>, Failure> {
        let (Some(id), Some(digest)) = (&self.settings.eab_kid, &self.settings.eab_key) else { return Ok(None) };
        let key = eab_key(&unsalted(&self.store.blob(&BlobDigest(digest.clone()))?))?;
        Ok(Some(ExternalAccountKey::new(id.clone(), &key)))
    }

    async fn set_account(&self, credentials: Option<BlobDigest>) -> Result<(), Failure> {
        let directory = self.settings.directory.clone().unwrap_or_default();
        self.store.change(GatewayChange::SetAccount { directory, credentials }).await
    }

    /// Moves the renewal into the window that the authority suggests. Without a hint it stays where it is.
    pub(super) async fn follow_hint(self: Arc<Self>, name: String) {
        let followed = async {
            let current = self.store.get(&name)?;
            let id = x509::identifier(&self.store.blob(&current.content.chain)?)
                .ok_or("the certificate does not identify its certificate authority")?;
            let (hint, wait) = self.account().await?.renewal_info(&id).await?;
            self.next_hints.lock().insert(name.clone(), Instant::now() + wait.clamp(HINTS_EVERY_MIN, HINTS_EVERY_MAX));
            let window = hint.suggested_window;
            let (start, end) = (x509::wall(window.start), x509::wall(window.end).min(current.expires_at));
            if start >= end || (start..end).contains(&current.renew_at) {
                return Ok(());
            }
            let renew_at = Wall(start.0 + getrandom::u64().unwrap_or(0) % (end.0 - start.0).div_ceil(2));
            self.store.update(&name, |current| current.renew_at = renew_at).await
        };
        if let Err(error) = Box::pin(followed).await {
            tracing::debug!(name, %error, "cannot get the suggested renewal time from the certificate authority");
        }
    }
}

/// What the authority found wrong with the challenge.
async fn objection(order: &mut Order) -> Option<Error> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await?.ok()?;
    authorization.refresh().await.ok()?.challenges.iter().find_map(|challenge| challenge.error.clone()).map(Error::Api)
}
