//! Gives each host of a project's routes a name of the preview's own.
//!
//! Routes that share a host go on sharing one, so that a page and its API keep the same origin.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::PreviewTerms;
use crate::id::{ProjectName, ServiceKey, ServiceName};
use crate::route::Route;
use crate::route::rule::{ANY_HOST, Rule, is_one_host, replace_host_matchers};
use crate::spec::ProjectSpec;
use crate::zone::{AUTOMATIC_HOST, automatic_host, is_reserved_for};

/// No host name is longer.
const HOST_BYTES: usize = 253;

/// The preview's host for each claim of the original routes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RenamedHosts(pub(super) BTreeMap<String, String>);

pub(super) fn is_own(claim: &str, terms: &PreviewTerms) -> bool {
    is_reserved_for(claim, &terms.domain, &terms.project)
}

pub(super) fn serves_nothing(route: &Route) -> bool {
    route.port == 0 && !route.port_from_image
}

/// `web--shop-pr-12.DOMAIN`, and then `web-2--shop-pr-12.DOMAIN`.
fn host_for(service: &ServiceName, number: u32, terms: &PreviewTerms) -> String {
    let numbered = format!("{:.50}-{number}", service.as_str()).parse().ok().filter(|_| number > 1);
    let service = numbered.unwrap_or_else(|| service.clone());
    automatic_host(&ServiceKey { project: terms.project.clone(), service }, &terms.domain)
}

/// Rewrites the rules of all routes.
pub(super) fn rename(spec: &mut ProjectSpec, terms: &PreviewTerms) -> RenamedHosts {
    for (name, service) in &mut spec.services {
        let own = format!("`{}`", host_for(name, 1, terms));
        service
            .routes
            .iter_mut()
            .for_each(|route| route.rule = route.rule.replace(&format!("`{AUTOMATIC_HOST}`"), &own));
    }
    let renamed = choose_names(spec, terms);
    for route in spec.services.values_mut().flat_map(|service| &mut service.routes) {
        route.rule = replace_host_matchers(&route.rule, |matcher| {
            let claims = matcher.claims();
            let new = BTreeSet::from_iter(claims.iter().map(|claim| renamed.0.get(claim).unwrap_or(claim).as_str()));
            let is_renamed = claims.iter().any(|claim| renamed.0.contains_key(claim));
            is_renamed.then(|| format!("Host(`{}`)", Vec::from_iter(new).join("`, `")))
        });
        if let Some(host) = renamed.0.get(ANY_HOST).filter(|_| route.claims().iter().any(|claim| claim == ANY_HOST)) {
            route.rule = format!("Host(`{host}`) && ({})", route.rule);
        }
    }
    renamed
}

/// A host is named after the service that serves all of it, if there is one.
fn choose_names(spec: &ProjectSpec, terms: &PreviewTerms) -> RenamedHosts {
    let mut claims = Vec::new();
    for (name, service) in &spec.services {
        for (route, rule) in service.routes.iter().filter_map(|route| Some((route, route.rule.parse::<Rule>().ok()?))) {
            let rank = (serves_nothing(route), !rule.paths().iter().all(|path| *path == "/"));
            claims
                .extend(rule.claims().into_iter().map(|claim| (rank, name, !is_one_host(&claim), claim.len(), claim)));
        }
    }
    claims.sort();
    let (own, others): (Vec<_>, Vec<_>) = claims.into_iter().partition(|(.., claim)| is_own(claim, terms));
    let mut taken = BTreeSet::from_iter(own.into_iter().map(|(.., claim)| claim));
    let (mut renamed, mut numbers) = (BTreeMap::new(), BTreeMap::new());
    for (_, service, .., claim) in others {
        while !renamed.contains_key(&claim) {
            let host = host_for(service, *numbers.entry(service).and_modify(|number| *number += 1).or_insert(1), terms);
            renamed.extend(taken.insert(host.clone()).then(|| (claim.clone(), host)));
        }
    }
    RenamedHosts(renamed)
}

impl RenamedHosts {
    /// Renames the whole host names in a text, such as in a URL, but not in an e-mail address. Returns whether it had any.
    pub fn rename_in(&self, text: &mut String) -> bool {
        let mut renamed = String::new();
        for (name, is_host, rest) in words(text) {
            let new = is_host.then(|| self.0.get(&name.to_ascii_lowercase())).flatten();
            renamed += new.map_or(name, String::as_str);
            renamed += rest;
        }
        std::mem::replace(text, renamed) != *text
    }

    /// The first name in a text that is production's: a host of its routes, a name below one, such as a cookie's
    /// domain, or an automatic name of `parent`.
    pub fn remaining_in(&self, text: &str, terms: &PreviewTerms, parent: &ProjectName) -> Option<String> {
        let is_claimed = |name: &str| self.0.contains_key(name) || self.0.contains_key(&format!("*.{name}"));
        let is_productions = |name: &String| {
            let above = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
            let mut domains = above.chain([name.as_str()]).filter(|domain| domain.contains('.'));
            (domains.any(is_claimed) || is_reserved_for(name, &terms.domain, parent)) && !is_own(name, terms)
        };
        let hosts = words(text).filter(|(name, is_host, _)| *is_host && name.len() <= HOST_BYTES);
        hosts.map(|(name, ..)| name.trim_end_matches('.').to_ascii_lowercase()).find(is_productions)
    }
}

/// Splits a text into names, each with whether it may be a public host, and with the character that follows it.
fn words(text: &str) -> impl Iterator<Item = (&str, bool, &str)> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let (mut at, mut is_in_url) = (0, false);
    text.split_inclusive(move |c| !is_in_name(c)).map(move |piece| {
        let (before, name) = (&text[..at], piece.trim_end_matches(|c| !is_in_name(c)));
        at += piece.len();
        let is_new_word = before.ends_with(|c: char| c.is_whitespace() || c == '"' || c == '\'');
        is_in_url = !is_new_word && (is_in_url || before.ends_with("://"));
        let is_public = name.contains('.') && name.parse::<IpAddr>().is_err();
        (name, is_public && (is_in_url || !before.ends_with('@')), &piece[name.len()..])
    })
}
