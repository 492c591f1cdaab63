//! Traefik's middlewares as the gateway's. An option that is not taken here refuses the route.

use std::collections::BTreeMap;

use proto_model::route::{
    BasicAuth, Cors, ForwardAuth, HeaderChanges, Middleware, RateLimit, Redirect, RewritePath, comma_list,
};

use super::options::{Options, Refusal};
use crate::words::duration_ms;

/// Option, header, value.
const SWITCHED_HEADERS: [(&str, &str, &str); 3] = [
    ("framedeny", "x-frame-options", "DENY"),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
];
const WRITTEN_HEADERS: [(&str, &str); 7] = [
    ("customframeoptionsvalue", "x-frame-options"),
    ("custombrowserxssvalue", "x-xss-protection"),
    ("contentsecuritypolicy", "content-security-policy"),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    ("referrerpolicy", "referrer-policy"),
    ("permissionspolicy", "permissions-policy"),
    ("featurepolicy", "feature-policy"),
];

pub(super) fn read(options: &mut Options<'_>) -> Result<Vec<Middleware>, Refusal> {
    let rewrite = |pattern, replacement| Middleware::RewritePath(RewritePath { pattern, replacement });
    Ok(vec![match options.enter().as_str() {
        "headers" => return headers(options),
        "buffering" => return buffering(options),
        // The gateway never guesses a type.
        "contenttype" if options.accept("autodetect", &["false"]) => return Ok(Vec::new()),
        // The gateway repeats a request wherever that is safe.
        "retry" => {
            options.number::<u32>("attempts")?;
            options.take("initialinterval");
            return Ok(Vec::new());
        }
        "redirectscheme" if options.accept("scheme", &["https"]) => {
            options.accept("port", &["443"]);
            Middleware::RedirectToHttps(options.flag("permanent"))
        }
        "redirectscheme" => {
            return Err(options.take("scheme").unwrap_or(options.first).refusal("the scheme must be `https`"));
        }
        "redirectregex" => Middleware::Redirect(Redirect {
            pattern: options.required("regex")?,
            replacement: options.required("replacement")?,
            permanent: options.flag("permanent"),
        }),
        "stripprefix" => {
            options.flag("forceslash");
            Middleware::StripPrefix(options.list("prefixes"))
        }
        "addprefix" => Middleware::add_prefix(&options.required("prefix")?),
        "replacepath" => rewrite("^.+$".to_owned(), options.required("path")?.replace('$', "$$")),
        "replacepathregex" => rewrite(options.required("regex")?, options.required("replacement")?),
        "compress" => {
            options.accept("compress", &["true", ""]);
            let is_never_compressed =
                |kind: &String| kind == "text/event-stream" || kind.starts_with("application/grpc");
            if let Some(label) =
                options.take("excludedcontenttypes").filter(|l| !comma_list(&l.value).iter().all(is_never_compressed))
            {
                return Err(label.unsupported());
            }
            options.number("minresponsebodybytes")?.map_or(Middleware::COMPRESS, Middleware::Compress)
        }
        "ipallowlist" | "ipwhitelist" => Middleware::Allow(options.list("sourcerange")),
        "ratelimit" => return rate_limit(options),
        "basicauth" if options.has("usersfile") => {
            let why = "Wherry cannot read files in Traefik's container; list the users in `basicauth.users` instead";
            return Err(options.take("usersfile").unwrap_or(options.first).refusal(why));
        }
        "basicauth" => Middleware::BasicAuth(BasicAuth {
            users: options.list("users"),
            realm: options.text("realm").unwrap_or_default(),
            remove_header: options.flag("removeheader"),
        }),
        "forwardauth" => {
            // The setting `trusted-proxies` decides that.
            options.flag("trustforwardheader");
            // It bounds Traefik's memory. The gateway streams that body.
            options.number::<i64>("maxresponsebodysize")?;
            Middleware::ForwardAuth(ForwardAuth {
                url: options.required("address")?,
                copy_headers: options.list("authresponseheaders"),
                copy_cookies: options.list("addauthcookiestoresponse"),
            })
        }
        _ => return Err(options.first.unsupported()),
    }])
}

/// An average of 0, which is also the default, means no limit.
fn rate_limit(options: &mut Options<'_>) -> Result<Vec<Middleware>, Refusal> {
    let period = options.text("period").unwrap_or_else(|| "1s".to_owned());
    let period_ms = duration_ms(&if period.parse::<u32>().is_ok() { period + "s" } else { period });
    let limit = RateLimit {
        period_ms: period_ms.map_err(|why| options.first.refusal(&format!("`period`: {why}")))?,
        average: options.number("average")?.unwrap_or(0),
        burst: options.number("burst")?.unwrap_or(1),
    };
    Ok(Vec::from_iter((limit.average > 0).then_some(Middleware::RateLimit(limit))))
}

/// Bodies are limited, but streamed.
fn buffering(options: &mut Options<'_>) -> Result<Vec<Middleware>, Refusal> {
    options.number::<u64>("memrequestbodybytes")?;
    options.number::<u64>("memresponsebodybytes")?;
    options.accept("maxresponsebodybytes", &["0"]);
    Ok(Vec::from_iter(options.number("maxrequestbodybytes")?.filter(|bytes| *bytes > 0).map(Middleware::BodyLimit)))
}

fn headers(options: &mut Options<'_>) -> Result<Vec<Middleware>, Refusal> {
    let [request, mut response] = ["customrequestheaders.", "customresponseheaders."].map(|start| {
        BTreeMap::from_iter(options.take_below(start).into_iter().map(|(name, label)| (name, one_line(&label.value))))
    });
    for (option, header, value) in SWITCHED_HEADERS {
        response.extend(options.flag(option).then(|| (header.to_owned(), value.to_owned())));
    }
    for (option, header) in WRITTEN_HEADERS {
        response.extend(
            options.text(option).filter(|value| !value.is_empty()).map(|value| (header.to_owned(), one_line(&value))),
        );
    }
    let more = [("stsincludesubdomains", "; includeSubDomains"), ("stspreload", "; preload")];
    let more = more.map(|(option, text)| if options.flag(option) { text } else { "" }).concat();
    let (is_forced, mut hsts_https_only) = (options.flag("forcestsheader"), false);
    if let Some(seconds @ 1..) = options.number::<u64>("stsseconds")? {
        hsts_https_only = !is_forced;
        response.insert("strict-transport-security".to_owned(), format!("max-age={seconds}{more}"));
    }
    let redirect = match (options.flag("sslredirect"), options.text("sslhost")) {
        (false, _) => None,
        (true, None) => Some(Middleware::RedirectToHttps(true)),
        (true, Some(host)) => Some(Middleware::Redirect(Redirect {
            pattern: "^http://[^/]+".to_owned(),
            replacement: format!("https://{host}"),
            permanent: true,
        })),
    };
    // The setting `trusted-proxies` decides whose word on host and scheme counts.
    options.accept("sslproxyheaders.x-forwarded-proto", &["https"]);
    options.accept("hostsproxyheaders", &["x-forwarded-host"]);
    options.accept("sslforcehost", &["false"]);
    let changes = Middleware::Headers(HeaderChanges { request, response, hsts_https_only });
    Ok(redirect.into_iter().chain([changes]).chain(cors(options)?).collect())
}

/// A long value is often written over several lines, and Traefik sends their ends as spaces.
fn one_line(value: &str) -> String {
    if value.contains('\n') { value.replace(['\r', '\n'], " ").trim().to_owned() } else { value.to_owned() }
}

fn cors(options: &mut Options<'_>) -> Result<Option<Middleware>, Refusal> {
    // `Vary` is always sent.
    options.flag("addvaryheader");
    let cors = Cors {
        origins: options.list("accesscontrolalloworiginlist"),
        methods: options.list("accesscontrolallowmethods"),
        headers: options.list("accesscontrolallowheaders"),
        expose_headers: options.list("accesscontrolexposeheaders"),
        credentials: options.flag("accesscontrolallowcredentials"),
        max_age_s: options.number("accesscontrolmaxage")?.unwrap_or(0),
    };
    Ok((cors != Cors::default()).then_some(Middleware::Cors(cors)))
}
