//! How much memory routes take on every node. Their size on the wire says little: `a{999}` compiles to 32 KiB.

use regex_lite::{Regex, RegexBuilder};

use crate::middleware::{Middleware, Redirect, RewritePath};
use crate::rule::{Rule, is_one_host};
use crate::values::{PATTERN_MAX_BYTES, regex};

pub const PROJECT_MEMORY_MAX: usize = 16 << 20;
pub const CLUSTER_MEMORY_MAX: usize = 48 << 20;
/// What to do about either limit.
pub const FEWER_PATTERNS: &str =
    "use fewer or simpler regular expressions, and replace long lists of hosts with wildcards";
/// The headers that one route sets, which are copied for each request.
const HEADERS_MAX: usize = 256;
const HEADERS_MAX_BYTES: usize = 64 << 10;
/// The gateway's threads. Each has its own scratch space for each pattern.
pub const THREADS_MAX: usize = 8;
const HOST_BYTES: usize = 512;
const STATE_MIN_BYTES: usize = 32;

/// Of one route, or the sum of some.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Footprint {
    pattern_bytes: usize,
    hosts: usize,
    /// Routes for a wildcard, a pattern or any host. Each may be in the list of every host of the project.
    wide_routes: usize,
}

impl Footprint {
    pub fn of(rule: &Rule, monitor: Option<&Rule>, middlewares: &[Middleware]) -> Result<Footprint, String> {
        check_headers(middlewares)?;
        let patterns = middlewares.iter().filter_map(|middleware| match middleware {
            Middleware::Redirect(Redirect { pattern, .. }) | Middleware::RewritePath(RewritePath { pattern, .. }) => {
                regex(pattern).ok()
            }
            _ => None,
        });
        let pattern_bytes: usize = patterns.map(|pattern| bytes_of(&pattern)).sum();
        let matchers = monitor.into_iter().chain([rule]).flat_map(Rule::patterns);
        let claims = rule.claims();
        Ok(Footprint {
            pattern_bytes: pattern_bytes + matchers.filter_map(Rule::pattern).map(bytes_of).sum::<usize>(),
            hosts: claims.len(),
            wide_routes: usize::from(!claims.iter().all(|claim| is_one_host(claim))),
        })
    }

    /// Adds a route to those of a project, and fails once they are too many.
    pub fn add(&mut self, route: Footprint) -> Result<(), String> {
        self.pattern_bytes += route.pattern_bytes;
        self.hosts += route.hosts;
        self.wide_routes += route.wide_routes;
        if self.bytes() > PROJECT_MEMORY_MAX {
            return Err(format!(
                "the project's routes need more than {} MiB of memory on each node",
                PROJECT_MEMORY_MAX >> 20
            ));
        }
        Ok(())
    }

    pub fn bytes(self) -> usize {
        self.pattern_bytes + self.hosts * (HOST_BYTES + self.wide_routes * size_of::<usize>())
    }
}

pub(crate) fn check_headers<'a>(middlewares: impl IntoIterator<Item = &'a Middleware>) -> Result<(), String> {
    let (mut headers, mut header_bytes) = (0, 0);
    for middleware in middlewares {
        match middleware {
            Middleware::Headers(changes) => {
                for (name, value) in changes.request.iter().chain(&changes.response) {
                    (headers, header_bytes) = (headers + 1, header_bytes + name.len() + value.len());
                }
            }
            Middleware::Cors(cors) => {
                let lists = [&cors.methods, &cors.headers, &cors.expose_headers];
                header_bytes += lists.into_iter().flatten().map(|item| item.len() + 2).sum::<usize>();
            }
            Middleware::ForwardAuth(auth) => headers += auth.copy_headers.len() + auth.copy_cookies.len(),
            _ => {}
        }
    }
    if headers > HEADERS_MAX || header_bytes > HEADERS_MAX_BYTES {
        return Err(format!(
            "a route can set at most {HEADERS_MAX} headers, with a total size of {} KiB",
            HEADERS_MAX_BYTES >> 10
        ));
    }
    Ok(())
}

/// An upper bound for the states of a pattern. Matching visits each at most once for each byte of the text.
pub fn states_of(pattern: &Regex) -> usize {
    compiled_bytes(pattern) / STATE_MIN_BYTES
}

/// An upper bound. The library tells a pattern's size only by refusing a limit.
fn compiled_bytes(pattern: &Regex) -> usize {
    let limits =
        std::iter::successors(Some(256), |limit| Some(limit * 2)).take_while(|limit| *limit < PATTERN_MAX_BYTES);
    let mut fitting = limits.filter(|limit| RegexBuilder::new(pattern.as_str()).size_limit(*limit).build().is_ok());
    fitting.next().unwrap_or(PATTERN_MAX_BYTES)
}

/// An upper bound. A thread's scratch space has two tables with a row for each state, and 16 bytes for each group in a row.
fn bytes_of(pattern: &Regex) -> usize {
    let compiled = compiled_bytes(pattern);
    compiled + THREADS_MAX * (compiled * pattern.captures_len() + compiled / 2)
}
