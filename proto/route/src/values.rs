//! Values that rules, middlewares and settings share: patterns, address ranges and lists.

use std::net::IpAddr;

use ipnet::IpNet;
use regex_lite::{Regex, RegexBuilder};

/// Of a pattern once it is compiled.
pub(crate) const PATTERN_MAX_BYTES: usize = 64 << 10;

/// Matches in linear time.
pub fn regex(pattern: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(pattern).size_limit(PATTERN_MAX_BYTES).build();
    built.map_err(|error| format!("`{pattern}` is not a valid regular expression: {error}"))
}

pub fn address_ranges(texts: &[String]) -> Result<Vec<IpNet>, String> {
    let range = |text: &String| {
        let parsed = text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        parsed.ok_or_else(|| format!("`{text}` is not an address or a range such as 10.0.0.0/8"))
    };
    texts.iter().map(range).collect()
}

/// The items of `a, b`.
pub fn comma_list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}
