//! What the named middlewares of a preview's route do there. They were defined for production, and a preview runs code
//! that nobody has reviewed.
//!
//! The spec keeps its references, so that a change of a login or of an allow list reaches previews too.

use proto_model::id::ProjectName;
use proto_model::route::{HeaderChanges, Middleware, Route};
use std::borrow::Cow;

use crate::state::State;

/// These say how the request has arrived. An app may redirect endlessly without them.
const KEPT_HEADERS: [&str; 7] = [
    "host",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-scheme",
    "x-forwarded-ssl",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    File,
    /// The login of the project's previews.
    Login,
    OtherNamed,
}

/// The route of any project as nodes get it.
pub fn resolve<'a>(state: &State, project: &ProjectName, route: &'a Route) -> Cow<'a, Route> {
    let (gateway, mut resolved) = (state.gateway(), state.gateway().resolve(route));
    if state.preview(project).is_none() || resolved.refused.is_some() {
        return resolved;
    }
    let login = state.policy_of_preview(project).and_then(|policy| policy.settings.login.as_ref());
    let origins = route.middlewares.chunks(1).flat_map(|step| {
        let origin = match &step[0] {
            Middleware::Named(name) if Some(name) == login => Origin::Login,
            Middleware::Named(_) => Origin::OtherNamed,
            _ => Origin::File,
        };
        vec![origin; gateway.expand(step).steps.len()]
    });
    let steps = &mut resolved.to_mut().middlewares;
    *steps = confine(steps.drain(..).zip(origins).collect());
    resolved
}

fn confine(mut steps: Vec<(Middleware, Origin)>) -> Vec<Middleware> {
    let is_basic = |step: &Middleware| matches!(step, Middleware::BasicAuth(_));
    // A request has one password, so nobody could pass both.
    if steps.iter().any(|(step, origin)| is_basic(step) && *origin == Origin::Login) {
        steps.retain(|(step, origin)| !is_basic(step) || *origin == Origin::Login);
    }
    // An admin's forward auth may decide by a header, so one that is set before it is removed only after it. That of
    // the file may be the preview's own code, and gets none.
    let is_forward = |step: &Middleware| matches!(step, Middleware::ForwardAuth(_));
    let trusted = steps.iter().take_while(|(step, origin)| !is_forward(step) || *origin != Origin::File);
    let after_auth = trusted.enumerate().filter(|(_, (step, _))| is_forward(step)).last().map_or(0, |(i, _)| i + 1);
    let mut removal = HeaderChanges::default();
    for (place, (step, origin)) in steps.iter_mut().enumerate() {
        match step {
            Middleware::Headers(changes) if *origin == Origin::OtherNamed => {
                let is_kept = |name: &str| KEPT_HEADERS.iter().any(|kept| kept.eq_ignore_ascii_case(name));
                // An empty value removes the header. Leaving it out would let a client set it.
                for (name, value) in changes.request.iter_mut().filter(|(name, _)| !is_kept(name)) {
                    if place >= after_auth {
                        value.clear();
                    } else if !value.is_empty() {
                        removal.request.insert(name.clone(), String::new());
                    }
                }
            }
            Middleware::ForwardAuth(auth) if place < after_auth => {
                removal.request.retain(|name, _| !auth.copy_headers.iter().any(|own| own.eq_ignore_ascii_case(name)));
            }
            _ => {}
        }
    }
    let mut steps = Vec::from_iter(steps.into_iter().map(|(step, _)| step));
    if !removal.request.is_empty() {
        steps.insert(after_auth, Middleware::Headers(removal));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::Origin::{File, Login, OtherNamed};
    use super::*;
    use proto_model::route::{BasicAuth, ForwardAuth};

    fn basic(realm: &str) -> Middleware {
        Middleware::BasicAuth(BasicAuth { realm: realm.to_owned(), ..BasicAuth::default() })
    }

    fn forward() -> Middleware {
        let (url, copy_headers) = ("http://auth:80/".to_owned(), vec!["x-user".to_owned()]);
        Middleware::ForwardAuth(ForwardAuth { url, copy_headers, copy_cookies: Vec::new() })
    }

    fn sets(request: &[(&str, &str)]) -> Middleware {
        let request = request.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Middleware::Headers(HeaderChanges { request, ..HeaderChanges::default() })
    }

    #[test]
    fn only_the_previews_basic_auth_replaces_another() {
        let allow = || Middleware::Allow(vec!["192.0.2.0/24".to_owned()]);
        let behind = |login: Option<Middleware>| {
            let own = [(allow(), OtherNamed), (basic("staff"), OtherNamed), (forward(), OtherNamed)];
            confine(login.map(|login| (login, Login)).into_iter().chain(own).collect())
        };
        assert_eq!(behind(None), [allow(), basic("staff"), forward()]);
        assert_eq!(behind(Some(forward())), [forward(), allow(), basic("staff"), forward()]);
        assert_eq!(behind(Some(basic("reviewers"))), [basic("reviewers"), allow(), forward()]);
    }

    #[test]
    fn a_header_of_production_reaches_forward_auth_but_not_the_container() {
        let marker = |value| sets(&[("X-Marker", value), ("X-Forwarded-Proto", "https")]);
        let steps = vec![(marker("a"), Login), (marker("b"), OtherNamed), (marker("c"), File)];
        assert_eq!(confine(steps), [marker("a"), marker(""), marker("c")]);

        let early = || sets(&[("X-Group", "admins"), ("X-User", "nobody")]);
        let steps = vec![(early(), OtherNamed), (forward(), OtherNamed)];
        assert_eq!(confine(steps), [early(), forward(), sets(&[("X-Group", "")])]);
    }

    #[test]
    fn the_files_own_forward_auth_gets_no_header_of_production() {
        let key = |value| sets(&[("X-Key", value)]);
        assert_eq!(confine(vec![(key("secret"), OtherNamed), (forward(), File)]), [key(""), forward()]);
        let steps =
            vec![(key("secret"), OtherNamed), (forward(), OtherNamed), (forward(), File), (forward(), OtherNamed)];
        assert_eq!(confine(steps), [key("secret"), forward(), key(""), forward(), forward()]);
    }
}
