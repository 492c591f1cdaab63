//! Maps the names of Traefik's entrypoints to the gateway's two ports.
//!
//! Entrypoints are defined in a file that labels do not show. The usual names have a fixed meaning. Any other may have
//! been reachable only from a private network, so an admin must say what it means.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::values::comma_list;
use crate::{Route, RouteScheme};

const USUAL_HTTP: [&str; 3] = ["web", "http", "insecure"];
const USUAL_HTTPS: [&str; 5] = ["websecure", "https", "secure", "web-secure", "web-secured"];
/// Of one route, and of one setting.
const ENTRYPOINTS_MAX: usize = 32;

/// The names that an admin has added to the usual ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Entrypoints {
    pub http: Vec<String>,
    pub https: Vec<String>,
}

impl Entrypoints {
    pub(crate) fn is_empty(&self) -> bool {
        self.http.is_empty() && self.https.is_empty()
    }

    /// The scheme of a router on these entrypoints that does not ask for TLS itself, or the first name that is unknown.
    pub fn scheme<'a>(&self, names: &'a [String]) -> Result<RouteScheme, &'a str> {
        match names.iter().find(|name| !self.is_http(name) && !self.is_https(name)) {
            Some(unknown) => Err(unknown),
            None if names.iter().all(|name| self.is_http(name)) => Ok(RouteScheme::Http),
            None if names.iter().all(|name| self.is_https(name)) => Ok(RouteScheme::Https),
            None => Ok(RouteScheme::Both),
        }
    }

    /// A name that would mean both ports.
    pub(crate) fn ambiguous(&self) -> Option<&String> {
        self.http.iter().chain(&self.https).find(|name| self.is_http(name) && self.is_https(name))
    }

    /// The settings for HTTPS and for HTTP that give an unknown name a meaning, and keep the meaning of the others.
    pub fn settings_with(&self, name: &str) -> [String; 2] {
        [&self.https, &self.http].map(|known| [&known[..], &[name.to_owned()]].concat().join(","))
    }

    fn is_http(&self, name: &String) -> bool {
        USUAL_HTTP.contains(&name.as_str()) || self.http.contains(name)
    }

    fn is_https(&self, name: &String) -> bool {
        USUAL_HTTPS.contains(&name.as_str()) || self.https.contains(name)
    }
}

/// The names in a label or a setting.
pub fn entrypoint_names(list: &str) -> Result<Vec<String>, String> {
    let names = comma_list(&list.to_ascii_lowercase());
    check_entrypoints(&names).map(|()| names)
}

/// They are quoted in a command that an admin is to paste.
pub(crate) fn check_entrypoints(names: &[String]) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    let is_valid = |name: &String| (1..=64).contains(&name.len()) && name.bytes().all(is_plain);
    if names.len() <= ENTRYPOINTS_MAX && names.iter().all(is_valid) {
        Ok(())
    } else {
        Err(format!("list at most {ENTRYPOINTS_MAX} entrypoints, and use only a-z, 0-9, `-` and `_` in their names"))
    }
}

impl Route {
    /// The route on the ports that its entrypoints mean. It is refused if one is unknown.
    pub fn on_ports(&self, known: &Entrypoints) -> Cow<'_, Route> {
        if self.entrypoints.is_empty() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(match known.scheme(&self.entrypoints) {
            Ok(scheme) => {
                let scheme = if self.scheme == RouteScheme::Both { scheme } else { self.scheme };
                Route { scheme, entrypoints: Vec::new(), ..self.clone() }
            }
            Err(name) => self.refusing(format!("the gateway has no entrypoint `{name}`")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GatewaySettings;
    use RouteScheme::{Both, Http, Https};

    fn set(http: &str, https: &str) -> Result<Entrypoints, String> {
        let changes = [("http-entrypoints", http), ("https-entrypoints", https)];
        let changes = changes.map(|(name, value)| (name.to_owned(), value.to_owned()));
        GatewaySettings::default().with(&changes.into()).map(|settings| settings.entrypoints)
    }

    #[test]
    fn a_route_is_served_only_once_all_its_entrypoints_are_known() {
        let known = set("plain", "Public").unwrap();
        for (scheme, names, expected) in [
            (Both, "plain", Some(Http)),
            (Both, "public,websecure", Some(Https)),
            (Both, "web,public", Some(Both)),
            (Https, "plain,public", Some(Https)),
            (Both, "public,vpn", None),
        ] {
            let written = Route { scheme, entrypoints: entrypoint_names(names).unwrap(), ..Route::default() };
            let route = written.on_ports(&known);
            assert_eq!(route.refused.is_none().then_some(route.scheme), expected, "{names}");
            assert!(route.entrypoints.is_empty(), "nodes do not get them");
        }
        assert_eq!(known.settings_with("vpn")[0], "public,vpn");
    }

    #[test]
    fn a_name_has_one_meaning_and_is_safe_to_paste() {
        for (http, https) in [("a", "a"), ("websecure", "off"), ("off", "web"), ("a;b", "off")] {
            assert!(set(http, https).is_err(), "{http} {https}");
        }
        assert_eq!(set("off", "off"), Ok(Entrypoints::default()));
    }
}
