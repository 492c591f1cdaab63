//! The gateway's settings for the whole cluster, as `ctl gateway settings` shows and changes them.

use std::collections::BTreeMap;

use http::{HeaderName, Uri};
use serde::{Deserialize, Serialize};

use crate::entrypoints::{Entrypoints, entrypoint_names};
use crate::rule::{ascii_form, host_name, is_local_name, is_one_host};
use crate::values::{address_ranges, comma_list};

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// No browser trusts its certificates.
pub const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
const VALUE_MAX_BYTES: usize = 16 << 10;
/// Leaves room in a DNS name for one more label, and for the prefix of a challenge.
const ZONE_MAX_BYTES: usize = 170;
const MEMORY_MIB: u32 = 192;
const MEMORY_MIN_MIB: u32 = 32;
/// The settings that travel in a form that the agents of version 0.2.0 refuse.
pub const NODE_SETTINGS_SINCE_STATE_11: [&str; 2] = ["trusted-headers", "memory"];
/// The settings of the same age that only servers read.
pub const SERVER_SETTINGS_SINCE_STATE_11: [&str; 6] =
    ["http-entrypoints", "https-entrypoints", "local-dns", "local-dns-hosts", "acme-eab-kid", EAB_KEY];
pub const SETTINGS_SINCE_STATE_12: [&str; 2] = [ZONE, CLOUDFLARE_TOKEN];
pub const ZONE: &str = "zone";
pub const EAB_KEY: &str = "acme-eab-key";
pub const CLOUDFLARE_TOKEN: &str = "acme-cloudflare-token";
/// The API seals these settings, and the log holds their digests.
pub const SECRET_SETTINGS: [&str; 2] = [EAB_KEY, CLOUDFLARE_TOKEN];
/// What is shown in place of a secret.
pub const HIDDEN: &str = "(hidden)";

const SWITCH: &[(&str, bool)] = &[("on", true), ("off", false)];
const LABELS: &[(&str, LabelRoutes)] =
    &[("auto", LabelRoutes::Auto), ("on", LabelRoutes::On), ("off", LabelRoutes::Off)];
const LOGS: &[(&str, Option<AccessLogFormat>)] =
    &[("off", None), ("json", Some(AccessLogFormat::Json)), ("common", Some(AccessLogFormat::Common))];
const CHALLENGES: &[(&str, ChallengeKind)] =
    &[("http-01", ChallengeKind::Http), ("tls-alpn-01", ChallengeKind::TlsAlpn), ("dns-01", ChallengeKind::Dns)];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GatewaySettings {
    pub http_port: Option<u16>,
    pub https_port: Option<u16>,
    /// Where each node tells load balancers whether it should get traffic. Since State version 11.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_port: Option<u16>,
    pub labels: LabelRoutes,
    pub access_log: Option<AccessLogFormat>,
    /// Load balancers whose `X-Forwarded-*` or PROXY headers are believed.
    pub trusted_proxies: Vec<String>,
    /// Further `X-Forwarded-*` headers that they may send, such as one with a user's name. Since State version 11.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_headers: Vec<String>,
    /// The memory of a data plane above which its gateway closes connections. Since State version 11.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_mib: Option<u32>,
    /// Connections from trusted proxies begin with a PROXY header.
    pub proxy_protocol: bool,
    pub acme: AcmeSettings,
    /// Since State version 11.
    #[serde(skip_serializing_if = "LocalDns::is_default")]
    pub local_dns: LocalDns,
    /// Since State version 11.
    #[serde(skip_serializing_if = "Entrypoints::is_empty")]
    pub entrypoints: Entrypoints,
    /// The DNS zone that is delegated to the nodes. Since State version 12.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Which hosts of routes resolve, in containers, to the gateway of their own node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LocalDns {
    /// A project's own hosts do not.
    pub is_off: bool,
    /// These do, for all projects.
    pub hosts: Vec<String>,
}

impl LocalDns {
    fn is_default(&self) -> bool {
        *self == LocalDns::default()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AcmeSettings {
    /// `None`: all certificates come from the local authority.
    pub directory: Option<String>,
    pub email: Option<String>,
    pub challenge: ChallengeKind,
    /// PEM roots that the directory's own certificate is checked against, instead of the host's.
    pub roots: Option<String>,
    /// The key id of an external account binding (RFC 8555, 7.3.4). Since State version 11.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eab_kid: Option<String>,
    /// The digest of the sealed blob with its HMAC key. Since State version 11.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eab_key: Option<String>,
    /// The digest of the sealed blob with a token of Cloudflare's API. Since State version 12.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cloudflare_token: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessLogFormat {
    Json,
    Common,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChallengeKind {
    #[default]
    Http,
    TlsAlpn,
    Dns,
}

/// Whether routes from other proxies' labels are served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LabelRoutes {
    /// Unless the cluster or the host has a proxy that may read them.
    Auto,
    On,
    Off,
}

impl Default for GatewaySettings {
    fn default() -> Self {
        GatewaySettings {
            http_port: Some(80),
            https_port: Some(443),
            health_port: None,
            labels: LabelRoutes::Auto,
            access_log: None,
            trusted_proxies: Vec::new(),
            trusted_headers: Vec::new(),
            memory_mib: None,
            proxy_protocol: false,
            acme: AcmeSettings::default(),
            local_dns: LocalDns::default(),
            entrypoints: Entrypoints::default(),
            zone: None,
        }
    }
}

impl GatewaySettings {
    /// Every setting by its name, in the form that `with` reads, apart from the secret ones.
    pub fn entries(&self) -> BTreeMap<String, String> {
        let list = |items: &[String]| Some(items.join(",")).filter(|list| !list.is_empty());
        let entries = [
            ("http-port", self.http_port.map(|port| port.to_string())),
            ("https-port", self.https_port.map(|port| port.to_string())),
            ("health-port", self.health_port.map(|port| port.to_string())),
            ("http-entrypoints", list(&self.entrypoints.http)),
            ("https-entrypoints", list(&self.entrypoints.https)),
            ("labels", word(LABELS, self.labels)),
            ("access-log", word(LOGS, self.access_log)),
            ("trusted-proxies", list(&self.trusted_proxies)),
            ("trusted-headers", list(&self.trusted_headers)),
            ("memory", Some(format!("{}m", self.memory_bytes() >> 20))),
            ("proxy-protocol", word(SWITCH, self.proxy_protocol)),
            ("acme", self.acme.directory.clone()),
            ("acme-email", self.acme.email.clone()),
            ("acme-challenge", word(CHALLENGES, self.acme.challenge)),
            ("acme-roots", self.acme.roots.clone()),
            ("acme-eab-kid", self.acme.eab_kid.clone()),
            (EAB_KEY, self.acme.eab_key.as_ref().map(|_| HIDDEN.to_owned())),
            (CLOUDFLARE_TOKEN, self.acme.cloudflare_token.as_ref().map(|_| HIDDEN.to_owned())),
            (ZONE, self.zone.clone()),
            ("local-dns", word(SWITCH, !self.local_dns.is_off)),
            ("local-dns-hosts", list(&self.local_dns.hosts)),
        ];
        entries.map(|(name, value)| (name.to_owned(), value.unwrap_or_else(|| "off".to_owned()))).into()
    }

    pub fn with(mut self, changes: &BTreeMap<String, String>) -> Result<GatewaySettings, String> {
        for (name, value) in changes {
            self.set(name, value).map_err(|why| format!("cannot set `{name:.40}`: {why}"))?;
        }
        if self.http_port.is_some() && self.http_port == self.https_port {
            return Err("`http-port` and `https-port` must differ".to_owned());
        }
        if self.health_port.is_some() && [self.http_port, self.https_port].contains(&self.health_port) {
            return Err("`health-port` must differ from `http-port` and `https-port`".to_owned());
        }
        if self.proxy_protocol && self.trusted_proxies.is_empty() {
            return Err(
                "`proxy-protocol` needs `trusted-proxies`: set `trusted-proxies` to the load balancer's addresses"
                    .to_owned(),
            );
        }
        if self.acme.eab_kid.is_some() != self.acme.eab_key.is_some() {
            return Err("set both `acme-eab-kid` and `acme-eab-key`, or set both to `off`".to_owned());
        }
        if let Some(name) = self.entrypoints.ambiguous() {
            return Err(format!("the entrypoint `{name}` cannot be used for both HTTP and HTTPS"));
        }
        Ok(self)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let given = Some(value).filter(|value| *value != "off");
        let port =
            || given.map(|v| v.parse().ok().filter(|port| *port > 0).ok_or("use a port number, or `off`")).transpose();
        let text = |is_valid: bool, form: &str| match given {
            Some(_) if !is_valid => Err(format!("use {form}, or `off`")),
            _ => Ok(given.map(str::to_owned)),
        };
        match (name, value) {
            _ if value.len() > VALUE_MAX_BYTES => {
                return Err(format!("the value is longer than {VALUE_MAX_BYTES} bytes"));
            }
            ("http-port", _) => self.http_port = port()?,
            ("https-port", _) => self.https_port = port()?,
            ("health-port", _) => self.health_port = port()?,
            ("http-entrypoints", _) => self.entrypoints.http = entrypoint_names(given.unwrap_or_default())?,
            ("https-entrypoints", _) => self.entrypoints.https = entrypoint_names(given.unwrap_or_default())?,
            ("labels", _) => self.labels = choice(LABELS, value)?,
            ("access-log", _) => self.access_log = choice(LOGS, value)?,
            ("proxy-protocol", _) => self.proxy_protocol = choice(SWITCH, value)?,
            ("trusted-proxies", _) => {
                self.trusted_proxies = given.map(comma_list).unwrap_or_default();
                address_ranges(&self.trusted_proxies)?;
            }
            ("trusted-headers", _) => {
                self.trusted_headers = given.map(|list| comma_list(&list.to_ascii_lowercase())).unwrap_or_default();
                let is_valid = |name: &String| name.starts_with("x-forwarded-") && name.parse::<HeaderName>().is_ok();
                if !self.trusted_headers.iter().all(is_valid) {
                    return Err(
                        "use header names that begin with X-Forwarded-, or `off`. Other headers do not need to be \
                         listed, because they are forwarded anyway"
                            .to_owned(),
                    );
                }
            }
            ("memory", _) => {
                let size = |(unit, mib): (char, u32)| value.strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(mib);
                let mib = [('m', 1), ('g', 1_024)].into_iter().find_map(size).filter(|mib| *mib >= MEMORY_MIN_MIB);
                let mib = mib.ok_or_else(|| format!("use a size of at least {MEMORY_MIN_MIB}m, such as 512m or 2g"))?;
                self.memory_mib = Some(mib).filter(|mib| *mib != MEMORY_MIB);
            }
            ("acme", "letsencrypt") => self.acme.directory = Some(LETS_ENCRYPT.to_owned()),
            ("acme", "letsencrypt-staging") => self.acme.directory = Some(LETS_ENCRYPT_STAGING.to_owned()),
            ("acme", _) => {
                let is_https = value.parse().is_ok_and(|url: Uri| url.scheme_str() == Some("https"));
                self.acme.directory =
                    text(is_https, "letsencrypt, letsencrypt-staging, the https URL of an ACME directory")?;
            }
            ("acme-email", _) => self.acme.email = text(value.contains('@'), "an email address")?,
            ("acme-challenge", _) => self.acme.challenge = choice(CHALLENGES, value)?,
            ("acme-roots", _) => {
                let is_pem = value.contains("BEGIN CERTIFICATE") && !value.contains("PRIVATE KEY");
                self.acme.roots = text(is_pem, "@FILE with PEM certificates and no key")?;
            }
            ("acme-eab-kid", _) => {
                let is_word = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic());
                self.acme.eab_kid = text(is_word, "the key id that the certificate authority gave you")?;
            }
            (EAB_KEY | CLOUDFLARE_TOKEN, HIDDEN) => {}
            (CLOUDFLARE_TOKEN, _) => {
                let is_word = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic());
                self.acme.cloudflare_token = text(is_word, "@FILE with nothing but the API token")?;
            }
            (ZONE, _) => self.zone = given.map(zone_name).transpose()?,
            (EAB_KEY, _) => self.acme.eab_key = given.map(str::to_owned),
            ("local-dns", _) => self.local_dns.is_off = !choice(SWITCH, value)?,
            ("local-dns-hosts", _) => {
                let hosts = given.map(comma_list).unwrap_or_default();
                self.local_dns.hosts = hosts
                    .iter()
                    .map(|host| host_name(host).ok())
                    .collect::<Option<_>>()
                    .ok_or("use host names such as shop.example.com, or `off`")?;
                if !self.local_dns.hosts.iter().all(|host| is_one_host(host)) {
                    return Err(
                        "name each host instead of a wildcard, because any project could claim an unused name \
                         that matches the wildcard"
                            .to_owned(),
                    );
                } else if self.local_dns.hosts.iter().any(|host| host.rsplit('.').next() == Some("localhost")) {
                    return Err("inside a container, a name that ends in .localhost always resolves to the \
                        container itself; use another host name"
                        .to_owned());
                }
            }
            _ => {
                return Err(format!(
                    "the available settings are {}",
                    Vec::from_iter(self.entries().into_keys()).join(", ")
                ));
            }
        }
        Ok(())
    }

    pub fn memory_bytes(&self) -> u64 {
        u64::from(self.memory_mib.unwrap_or(MEMORY_MIB)) << 20
    }

    /// `:8443`, or nothing for the scheme's usual port.
    pub fn port_suffix(&self, https: bool) -> String {
        let (port, usual) = if https { (self.https_port, 443) } else { (self.http_port, 80) };
        port.filter(|port| *port != usual).map(|port| format!(":{port}")).unwrap_or_default()
    }
}

/// Converts the international host names in a change of the settings. The API does that before the change enters the
/// log, so that servers of all versions apply it alike.
pub fn convert_host_names(changes: &mut std::collections::BTreeMap<String, String>) {
    for (_, value) in changes.iter_mut().filter(|(name, _)| [ZONE, "local-dns-hosts"].contains(&name.as_str())) {
        if !value.is_ascii() && value.len() <= VALUE_MAX_BYTES {
            let hosts = comma_list(value).into_iter().map(|host| ascii_form(&host).unwrap_or(host));
            *value = Vec::from_iter(hosts).join(",");
        }
    }
}

/// A whole public domain would need name servers in another domain, and would lose its other records.
fn zone_name(text: &str) -> Result<String, String> {
    let name = host_name(text).ok().filter(|name| {
        // A name server's name is the zone's with a short prefix.
        let is_label = |label: &str| label.len() <= 58 && !label.contains(['*', '_']) && !label.ends_with('-');
        name.contains('.')
            && name.split('.').all(is_label)
            && !name.ends_with(|c: char| c.is_ascii_digit())
            && !name.ends_with(".localhost")
    });
    let name = name.ok_or("use a subdomain such as apps.example.com, or `off`")?;
    let least_labels = if is_local_name(&name) { 2 } else { 3 };
    if name.len() > ZONE_MAX_BYTES {
        Err(format!("the name is longer than {ZONE_MAX_BYTES} characters"))
    } else if name.split('.').count() < least_labels {
        Err("the zone can hold no other records, such as those for mail, so use a subdomain such as apps.example.com"
            .to_owned())
    } else {
        Ok(name)
    }
}

fn word<T: PartialEq>(choices: &[(&str, T)], value: T) -> Option<String> {
    choices.iter().find(|choice| choice.1 == value).map(|choice| choice.0.to_owned())
}

fn choice<T: Copy>(choices: &[(&str, T)], word: &str) -> Result<T, String> {
    let found = choices.iter().find(|choice| choice.0 == word).map(|choice| choice.1);
    found.ok_or_else(|| format!("write {}", Vec::from_iter(choices.iter().map(|choice| choice.0)).join(" or ")))
}
