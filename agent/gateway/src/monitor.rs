//! Recognises the requests of uptime monitors, which neither wake a service nor keep it awake.
//!
//! The gateway must not report a service as up that it has seen fail. After a failure, requests for that URL are
//! therefore ordinary ones, until the service has answered one of them well.

use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;

use http::header::{CACHE_CONTROL, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use proto_route::rule::{Rule, RuleInput};

use crate::content::Content;
use crate::lock::locked;
use crate::own_response;
use crate::request::Origin;

/// For each route. The URL that failed longest ago is forgotten first.
const FAILING_KEPT: usize = 32;

#[derive(Debug)]
pub struct Monitor {
    rule: Rule,
    hasher: RandomState,
    /// Hashes of hosts with paths, the latest first.
    failing: Mutex<Vec<u64>>,
}

/// One request of a monitor.
#[derive(Debug)]
pub struct MonitorRequest<'a> {
    monitor: &'a Monitor,
    url: u64,
    /// Recorded on drop, so that it also counts if the monitor stops waiting. `None` if the service was not asked.
    is_up: Option<bool>,
}

impl Monitor {
    pub fn new(rule: Rule) -> Monitor {
        Monitor { rule, hasher: RandomState::new(), failing: Mutex::default() }
    }

    /// A request that may change something must reach the service, whatever the rule says.
    pub fn recognise(&self, head: &Parts, host: &str, origin: Origin) -> Option<MonitorRequest<'_>> {
        let (path, method, headers) = (head.uri.path(), &head.method, &head.headers);
        let only_reads = [Method::GET, Method::HEAD].contains(method) && !headers.contains_key(UPGRADE);
        (only_reads && self.rule.matches(&RuleInput { host, path, method, headers, client: origin.client }))
            .then(|| MonitorRequest { monitor: self, url: self.hasher.hash_one((host, path)), is_up: None })
    }
}

impl MonitorRequest<'_> {
    pub fn follows_failure(&self) -> bool {
        locked(&self.monitor.failing).contains(&self.url)
    }

    pub fn begin(&mut self) {
        self.is_up = Some(false);
    }

    pub fn answered(mut self, status: StatusCode) {
        self.is_up = Some(status < StatusCode::BAD_REQUEST);
    }
}

impl Drop for MonitorRequest<'_> {
    fn drop(&mut self) {
        let Some(is_up) = self.is_up else { return };
        let mut failing = locked(&self.monitor.failing);
        failing.retain(|url| *url != self.url);
        if !is_up {
            failing.truncate(FAILING_KEPT - 1);
            failing.insert(0, self.url);
        }
    }
}

pub fn sleeping() -> Response<Content> {
    own_response::text(StatusCode::OK, "The service is sleeping.\n".to_owned())
}

/// No cache may give that text to a visitor in place of the page, whichever headers the route sets.
pub fn forbid_caching(response: &mut Response<Content>) {
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
}
