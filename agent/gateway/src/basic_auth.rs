//! HTTP basic authentication against htpasswd hashes. Hashing is slow on purpose, so it runs on one thread beside the
//! workers, at a limited rate for each client, and a correct password is remembered.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header::AUTHORIZATION};
use md5::{Digest, Md5};
use proto_route::{BasicAuth, RateLimit};
use ring::hmac;
use tokio::sync::Semaphore;

use crate::error_page::ErrorPage;
use crate::lock::locked;
use crate::own_response::{EarlyResponse, too_many_requests, with_header};
use crate::rate_limit::RateLimiter;

const CREDENTIALS_MAX_BYTES: usize = 512;
const ATTEMPTS: RateLimit = RateLimit { average: 2, period_ms: 1_000, burst: 20 };
const TURN_WITHIN: Duration = Duration::from_secs(10);
const UNAUTHORIZED: ErrorPage = ErrorPage(StatusCode::UNAUTHORIZED, "A username and password are required.");

static HASHING: Semaphore = Semaphore::const_new(1);

#[derive(Debug)]
pub struct PasswordCheck {
    auth: BasicAuth,
    challenge: (HeaderName, HeaderValue),
    attempts: RateLimiter,
    key: hmac::Key,
    /// For each user, the last correct password under `key`.
    correct: Mutex<HashMap<Vec<u8>, hmac::Tag>>,
}

impl PasswordCheck {
    pub fn new(auth: BasicAuth) -> Result<PasswordCheck, String> {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &ring::rand::SystemRandom::new())
            .map_err(|_| "cannot generate random numbers")?;
        let attempts = RateLimiter::new(&ATTEMPTS, Instant::now());
        Ok(PasswordCheck { challenge: auth.challenge()?, auth, attempts, key, correct: Mutex::default() })
    }

    pub async fn run(&self, headers: &mut HeaderMap, client: IpAddr) -> EarlyResponse {
        let verdict = match credentials(headers) {
            Some((user, password)) => self.is_correct(user, password, client).await,
            None => Ok(false),
        };
        if self.auth.remove_header {
            headers.remove(AUTHORIZATION);
        }
        match verdict {
            Ok(true) => None,
            Ok(false) => Some(with_header(UNAUTHORIZED, self.challenge.clone())),
            Err(wait) => Some(too_many_requests(wait)),
        }
    }

    /// The error is how long to wait.
    async fn is_correct(&self, user: Vec<u8>, password: Vec<u8>, client: IpAddr) -> Result<bool, Duration> {
        let is_known = || {
            locked(&self.correct).get(&user).is_some_and(|tag| hmac::verify(&self.key, &password, tag.as_ref()).is_ok())
        };
        // Also for a remembered password: otherwise a guess that is not refused would be known to be right.
        self.attempts.pending_wait(client, Instant::now()).map_or(Ok(()), Err)?;
        if is_known() {
            return Ok(true);
        }
        // After a restart a browser sends many requests at once; only the first of them is an attempt.
        let is_first_login = !locked(&self.correct).contains_key(&user);
        let count = |now: bool| now.then(|| self.attempts.wait(client, Instant::now())).flatten().map_or(Ok(()), Err);
        count(!is_first_login)?;
        let turn = tokio::time::timeout(TURN_WITHIN, HASHING.acquire()).await.map_err(|_| TURN_WITHIN)?;
        if is_known() {
            return Ok(true);
        }
        count(is_first_login)?;
        let mut users = self.auth.users.iter().filter_map(|line| line.split_once(':'));
        let found = users.clone().find(|(name, _)| name.as_bytes() == user);
        // An unknown user takes as long as a known one.
        let hash = found.or(users.next()).unwrap_or_default().1.to_owned();
        let tag = hmac::sign(&self.key, &password);
        let hashed = tokio::task::spawn_blocking(move || (matches(&password, &hash), turn)).await;
        let is_correct = found.is_some() && matches!(hashed, Ok((true, _)));
        locked(&self.correct).extend(is_correct.then_some((user, tag)));
        Ok(is_correct)
    }
}

/// A second header could name another user to the service, and is refused.
fn credentials(headers: &HeaderMap) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (scheme, encoded) = values.next()?.to_str().ok()?.split_once(' ')?;
    let is_basic =
        scheme.eq_ignore_ascii_case("basic") && encoded.len() <= CREDENTIALS_MAX_BYTES && values.next().is_none();
    let decoded = BASE64_STANDARD.decode(is_basic.then_some(encoded.trim())?).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    Some((decoded[..colon].to_vec(), decoded[colon + 1..].to_vec()))
}

fn matches(password: &[u8], hash: &str) -> bool {
    match hash.strip_prefix("$apr1$").and_then(|rest| rest.split_once('$')) {
        // Timing can tell how much of a salted hash is equal, which says nothing about the password.
        Some((salt, sum)) => apr1(password, salt.as_bytes()) == sum,
        None => bcrypt::verify(password, hash).unwrap_or(false),
    }
}

/// Apache's variant of MD5-crypt, the default of `htpasswd`.
fn apr1(password: &[u8], salt: &[u8]) -> String {
    const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut input = [password, b"$apr1$", salt].concat();
    input.extend(Md5::digest([password, salt, password].concat()).iter().cycle().take(password.len()));
    let bits = (0..usize::BITS).map(|shift| password.len() >> shift).take_while(|rest| *rest > 0);
    input.extend(bits.map(|rest| if rest & 1 == 1 { 0 } else { password[0] }));
    let sum = (0..1_000).fold(Md5::digest(input), |sum, round| {
        let (first, last) = if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        Md5::digest(
            [first, if round % 3 > 0 { salt } else { b"" }, if round % 7 > 0 { password } else { b"" }, last].concat(),
        )
    });
    let shuffled = u128::from_le_bytes([12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11].map(|at: usize| sum[at]));
    (0..22).map(|digit| char::from(DIGITS[(shuffled >> (6 * digit)) as usize & 63])).collect()
}
