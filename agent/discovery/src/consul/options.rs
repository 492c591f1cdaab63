//! The query options of Consul's API, and when a query blocks. Pure.

use std::time::Duration;

use crate::message::{Refusal, Request};

pub const DATACENTER: &str = "dc1";
/// Consul's own default and maximum.
const WAIT: Duration = Duration::from_secs(300);
const WAIT_MAX: Duration = Duration::from_secs(600);
/// Tokens mean nothing here, and every consistency mode is answered from the node's copy.
const EVERYWHERE: [&str; 9] = ["dc", "index", "wait", "token", "stale", "consistent", "default", "cached", "pretty"];
/// Some clients send these without a value, which selects everything.
const IF_EMPTY: [&str; 5] = ["filter", "near", "node-meta", "ns", "partition"];

pub fn check(request: &Request, path: &[&str]) -> Result<(), Refusal> {
    let own: &[&str] = match path {
        ["health", "service", _] => &["tag", "near", "passing"],
        ["catalog", "service", _] => &["tag", "near"],
        ["kv", ..] => &["recurse", "keys", "raw", "separator"],
        ["agent", "service", "register"] => &["replace-existing-checks"],
        ["agent", "service", "maintenance", ..] => &["enable", "reason"],
        ["agent", "check", ..] => &["note"],
        _ => &[],
    };
    let empty = Vec::from_iter(IF_EMPTY.into_iter().filter(|name| request.option(name).is_none()));
    request.allow_only(&[own, &EVERYWHERE, &empty].concat())?;
    match request.option("dc") {
        None | Some(DATACENTER) => Ok(()),
        Some(_) => Err(Refusal::invalid(format!(
            "the only datacenter is `{DATACENTER}`; use that name, or omit the datacenter"
        ))),
    }
}

pub fn flag(request: &Request, name: &str) -> Result<Option<bool>, Refusal> {
    match request.all(name).next().map(str::to_ascii_lowercase).as_deref() {
        None => Ok(None),
        Some("" | "1" | "t" | "true") => Ok(Some(true)),
        Some("0" | "f" | "false") => Ok(Some(false)),
        Some(_) => Err(Refusal::invalid(format!("`{name}` must be true or false"))),
    }
}

/// How long the query blocks; `None` unless the client's index is the current one.
pub fn wait(request: &Request, current: u64) -> Result<Option<Duration>, Refusal> {
    let index = request.option("index").map(str::parse::<u64>).transpose();
    let index = index.map_err(|_| Refusal::invalid("`index` must be the number from X-Consul-Index"))?;
    let wait = request.option("wait").map_or(Some(WAIT), duration);
    let wait = wait.ok_or_else(|| Refusal::invalid("`wait` must be a duration such as 30s"))?;
    Ok((index == Some(current)).then_some(if wait.is_zero() { WAIT } else { wait.min(WAIT_MAX) }))
}

/// As Go writes it: `1m30.5s`.
fn duration(mut text: &str) -> Option<Duration> {
    let (is_numeric, mut seconds) = (|c: char| c.is_ascii_digit() || c == '.', 0.0);
    while !text.is_empty() && text != "0" {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let units = [("h", 3_600.0), ("m", 60.0), ("s", 1.0), ("ms", 1e-3), ("us", 1e-6), ("µs", 1e-6), ("ns", 1e-9)];
        seconds += number.parse::<f64>().ok()? * units.iter().find(|(name, _)| *name == unit)?.1;
        text = rest;
    }
    Duration::try_from_secs_f64(seconds).ok()
}
