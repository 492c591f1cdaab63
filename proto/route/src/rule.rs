//! The condition of a route, in Traefik's syntax: ``Host(`a.example`) && !PathPrefix(`/admin`)``.

use std::net::IpAddr;
use std::str::FromStr;

use http::{HeaderMap, HeaderName, Method};
use ipnet::IpNet;
use regex_lite::Regex;

use crate::values::{address_ranges, regex};

const BYTES_MAX: usize = 8_192;
const DEPTH_MAX: usize = 16;
/// The claim of a rule that any host can match.
pub const ANY_HOST: &str = "*";

#[derive(Debug, Clone)]
pub enum Rule {
    /// In lower case. `*.` stands for one label.
    Host(String),
    HostRegexp(Regex),
    /// A plain name among the patterns of Traefik 2, as written. It matches like `Host`, but is claimed as a pattern,
    /// because entries of the log were admitted that way.
    HostAmongPatterns(String),
    Path(String),
    PathPrefix(String),
    PathRegexp(Regex),
    Method(Method),
    Header(HeaderName, String),
    HeaderRegexp(HeaderName, Regex),
    ClientIp(Vec<IpNet>),
    Not(Box<Rule>),
    All(Vec<Rule>),
    Any(Vec<Rule>),
}

/// What a rule sees of a request.
#[derive(Debug, Clone, Copy)]
pub struct RuleInput<'a> {
    /// In lower case, without a port.
    pub host: &'a str,
    pub path: &'a str,
    pub method: &'a Method,
    pub headers: &'a HeaderMap,
    pub client: IpAddr,
}

impl Rule {
    pub fn matches(&self, input: &RuleInput<'_>) -> bool {
        let values = |name| input.headers.get_all(name).into_iter().map(|v| String::from_utf8_lossy(v.as_bytes()));
        match self {
            Rule::Host(_) | Rule::HostRegexp(_) | Rule::HostAmongPatterns(_) => self.may_match_host(input.host),
            Rule::Path(path) => input.path == path,
            Rule::PathPrefix(prefix) => input.path.starts_with(prefix),
            Rule::PathRegexp(pattern) => pattern.is_match(input.path),
            Rule::Method(method) => input.method.as_str().eq_ignore_ascii_case(method.as_str()),
            Rule::Header(name, wanted) => values(name).any(|value| value == *wanted),
            Rule::HeaderRegexp(name, pattern) => values(name).any(|value| pattern.is_match(&value)),
            Rule::ClientIp(ranges) => ranges.iter().any(|range| range.contains(&input.client)),
            Rule::Not(rule) => !rule.matches(input),
            Rule::All(rules) => rules.iter().all(|rule| rule.matches(input)),
            Rule::Any(rules) => rules.iter().any(|rule| rule.matches(input)),
        }
    }

    /// False only if no request for this host matches.
    pub fn may_match_host(&self, host: &str) -> bool {
        match self {
            Rule::Host(name) => match name.strip_prefix("*.") {
                Some(parent) => host.split_once('.').is_some_and(|(_, rest)| rest == parent),
                None => name == host,
            },
            Rule::HostRegexp(pattern) => pattern.is_match(host),
            Rule::HostAmongPatterns(name) => name.trim_end_matches('.').eq_ignore_ascii_case(host),
            Rule::All(rules) => rules.iter().all(|rule| rule.may_match_host(host)),
            Rule::Any(rules) => rules.iter().any(|rule| rule.may_match_host(host)),
            _ => true,
        }
    }

    /// The hosts that it is confined to: names, wildcards, `~PATTERN`, or [`ANY_HOST`]. Each belongs to one project.
    pub fn claims(&self) -> Vec<String> {
        let any = || vec![ANY_HOST.to_owned()];
        let mut claims = match self {
            Rule::Host(name) => vec![name.clone()],
            Rule::HostRegexp(pattern) => vec![format!("~{pattern}")],
            Rule::HostAmongPatterns(name) => vec![format!("~{name}")],
            Rule::Any(rules) => rules.iter().flat_map(Rule::claims).collect(),
            Rule::All(rules) => {
                rules.iter().map(Rule::claims).find(|claims| claims.iter().all(|c| c != ANY_HOST)).unwrap_or_else(any)
            }
            _ => any(),
        };
        claims.sort();
        claims.dedup();
        claims
    }

    /// The paths that it asks for, for display.
    pub fn paths(&self) -> Vec<&str> {
        match self {
            Rule::Path(path) | Rule::PathPrefix(path) => vec![path],
            Rule::All(rules) | Rule::Any(rules) => rules.iter().flat_map(Rule::paths).collect(),
            _ => Vec::new(),
        }
    }

    /// Its matchers that are regular expressions.
    pub fn patterns(&self) -> Vec<&Rule> {
        match self {
            Rule::Not(rule) => rule.patterns(),
            Rule::All(rules) | Rule::Any(rules) => rules.iter().flat_map(Rule::patterns).collect(),
            matcher => Vec::from_iter(matcher.pattern().map(|_| matcher)),
        }
    }

    pub fn pattern(&self) -> Option<&Regex> {
        match self {
            Rule::HostRegexp(pattern) | Rule::PathRegexp(pattern) | Rule::HeaderRegexp(_, pattern) => Some(pattern),
            _ => None,
        }
    }

    pub fn reads_client_address(&self) -> bool {
        match self {
            Rule::Not(rule) => rule.reads_client_address(),
            Rule::All(rules) | Rule::Any(rules) => rules.iter().any(Rule::reads_client_address),
            matcher => matches!(matcher, Rule::ClientIp(_)),
        }
    }

    pub(crate) fn reads_http(&self) -> bool {
        match self {
            Rule::Host(_) | Rule::HostRegexp(_) | Rule::HostAmongPatterns(_) | Rule::ClientIp(_) => false,
            Rule::Not(rule) => rule.reads_http(),
            Rule::All(rules) | Rule::Any(rules) => rules.iter().any(Rule::reads_http),
            _ => true,
        }
    }
}

/// The text of a rule, with each matcher of hosts replaced by what `replacement` gives for it. The rest stays as written.
pub fn replace_host_matchers(text: &str, mut replacement: impl FnMut(&Rule) -> Option<String>) -> String {
    let (mut parser, mut replaced) = (Parser(text), String::new());
    while let Some(start) = parser.0.find(|c: char| c.is_ascii_alphabetic()) {
        let (before, rest) = parser.0.split_at(start);
        parser.0 = rest;
        let Ok(matcher) = parser.one(0) else { return text.to_owned() };
        let written = &rest[..rest.len() - parser.0.len()];
        let is_of_hosts = written.get(..4).is_some_and(|name| name.eq_ignore_ascii_case("host"));
        replaced += before;
        replaced += is_of_hosts.then(|| replacement(&matcher)).flatten().as_deref().unwrap_or(written);
    }
    replaced + parser.0
}

/// Whether a claim is neither a wildcard, nor a pattern, nor [`ANY_HOST`].
pub fn is_one_host(claim: &str) -> bool {
    !claim.starts_with(['*', '~'])
}

/// Whether no public authority would certify the name.
pub fn is_local_name(name: &str) -> bool {
    !name.contains('.')
        || name.parse::<IpAddr>().is_ok()
        || [".localhost", ".local", ".internal", ".lan", ".home.arpa"].iter().any(|end| name.ends_with(end))
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Rule, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("the rule is longer than {BYTES_MAX} bytes"));
        }
        let mut parser = Parser(text);
        let rule = parser.any(0)?;
        if parser.0.trim().is_empty() { Ok(rule) } else { Err(parser.expected("`&&` or `||`")) }
    }
}

/// Holds the text that is not read yet.
struct Parser<'a>(&'a str);

impl Parser<'_> {
    fn eat(&mut self, token: &str) -> bool {
        self.0.trim_start().strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn expected(&self, what: &str) -> String {
        match self.0.trim() {
            "" => format!("the rule needs {what} at its end"),
            rest => format!("the rule needs {what} before \"{rest:.20}\""),
        }
    }

    fn separated<T>(&mut self, by: &str, item: impl Fn(&mut Self) -> Result<T, String>) -> Result<Vec<T>, String> {
        let mut items = vec![item(self)?];
        while self.eat(by) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn any(&mut self, depth: usize) -> Result<Rule, String> {
        let all = |parser: &mut Self| Ok(joined(Rule::All, parser.separated("&&", |parser| parser.one(depth))?));
        Ok(joined(Rule::Any, self.separated("||", all)?))
    }

    fn one(&mut self, depth: usize) -> Result<Rule, String> {
        if depth > DEPTH_MAX {
            return Err("the rule is nested too deeply".to_owned());
        }
        if self.eat("!") {
            return Ok(Rule::Not(Box::new(self.one(depth + 1)?)));
        }
        let (name, rest) = self.0.split_once('(').ok_or_else(|| self.expected("a matcher such as Host(`name`)"))?;
        self.0 = rest;
        let rule = match name.trim() {
            "" => self.any(depth + 1)?,
            name => matcher(name, &self.separated(",", Self::quoted)?)?,
        };
        if self.eat(")") { Ok(rule) } else { Err(self.expected("`)`")) }
    }

    fn quoted(&mut self) -> Result<String, String> {
        let quote = ["`", "\""].into_iter().find(|quote| self.eat(quote));
        // Between double quotes a backslash would be an escape.
        let found = quote.and_then(|q| self.0.split_once(q).filter(|(text, _)| q == "`" || !text.contains('\\')));
        let (text, rest) = found.ok_or_else(|| self.expected("a value between backticks"))?;
        self.0 = rest;
        Ok(text.to_owned())
    }
}

fn joined(join: fn(Vec<Rule>) -> Rule, mut rules: Vec<Rule>) -> Rule {
    if rules.len() == 1 { rules.remove(0) } else { join(rules) }
}

fn matcher(name: &str, values: &[String]) -> Result<Rule, String> {
    let each = |one: fn(&str) -> Result<Rule, String>| {
        Ok(joined(Rule::Any, values.iter().map(|value| one(value)).collect::<Result<_, _>>()?))
    };
    let header =
        |name: &str| name.parse::<HeaderName>().map_err(|_| format!("`{name}` is not a valid HTTP header name"));
    match (name.to_ascii_lowercase().as_str(), values) {
        ("host" | "hostheader" | "hostsni", _) => each(|value| host_name(value).map(Rule::Host)),
        ("hostregexp" | "hostsniregexp", [value]) => regex(&host_pattern(value)).map(Rule::HostRegexp),
        // Only Traefik 2 takes several values, and there one without a variable is a whole name.
        ("hostregexp" | "hostsniregexp", _) => each(|value| {
            if host_name(value).is_ok_and(|name| is_one_host(&name)) {
                return Ok(Rule::HostAmongPatterns(value.to_owned()));
            }
            regex(&host_pattern(value)).map(Rule::HostRegexp)
        }),
        ("path", _) => each(|value| path(value).map(Rule::Path)),
        ("pathprefix", _) => each(|value| path(value).map(Rule::PathPrefix)),
        ("pathregexp", _) => each(|value| regex(value).map(Rule::PathRegexp)),
        ("method", _) => {
            each(|value| value.parse().map(Rule::Method).map_err(|_| format!("`{value}` is not an HTTP method")))
        }
        ("header" | "headers", [name, value]) => Ok(Rule::Header(header(name)?, value.clone())),
        ("headerregexp" | "headersregexp", [name, value]) => Ok(Rule::HeaderRegexp(header(name)?, regex(value)?)),
        ("clientip", _) => address_ranges(values).map(Rule::ClientIp),
        _ => Err(format!("the matcher `{name:.40}` is not supported, or has the wrong number of arguments")),
    }
}

/// Turns Traefik 2's `{name:PATTERN}.example.com` into a regular expression; Traefik 3's form is one already.
fn host_pattern(text: &str) -> String {
    let template = text.strip_prefix('{').and_then(|rest| rest.rsplit_once('}'));
    let Some((variable, rest)) = template else { return text.to_owned() };
    let pattern = variable.split_once(':').map_or("[^.]+", |(_, pattern)| pattern);
    if variable.contains("}.") { text.to_owned() } else { format!("^(?:{pattern}){}$", regex_lite::escape(rest)) }
}

/// A name or wildcard, in lower case.
pub fn host_name(text: &str) -> Result<String, String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    let is_valid = name.len() <= 253 && name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label);
    let fault = || match ascii_form(text) {
        Some(ascii) => format!("`{text:.80}` is an international host name; write it as `{ascii}`"),
        None => format!("`{text:.80}` is not a host name such as shop.example.com or *.example.com"),
    };
    is_valid.then(|| name.to_ascii_lowercase()).ok_or_else(fault)
}

/// Like `host_name`, but converts an international name. For users' input only: what is stored is always ASCII.
pub fn typed_host_name(text: &str) -> Result<String, String> {
    ascii_form(text).map_or_else(|| host_name(text), Ok)
}

/// The `xn--` form, if the text is an international host name.
pub fn ascii_form(text: &str) -> Option<String> {
    // No longer text fits a name, and the conversion takes quadratic time.
    if text.is_ascii() || text.len() > 4 * 253 {
        return None;
    }
    host_name(&idna::domain_to_ascii(text).ok().filter(|ascii| ascii.is_ascii())?).ok()
}

/// A path as clients send it: spaces and what is not ASCII are escaped.
pub fn path(text: &str) -> Result<String, String> {
    if !text.starts_with('/') || text.contains(['{', '?', '#', '%', '*', '`', '\\', ';']) || text.contains("//") {
        return Err(format!(
            "`{text:.80}` is not a plain path such as /api (begin with `/`, and use no wildcards or special characters)"
        ));
    }
    Ok(text.bytes().map(|b| if b.is_ascii_graphic() { char::from(b).into() } else { format!("%{b:02X}") }).collect())
}
