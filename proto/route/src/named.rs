//! Middlewares that an admin defines for the whole cluster, and that routes refer to by name.

use std::borrow::Cow;

use crate::footprint::check_headers;
use crate::middleware::{ForwardAuth, Middleware};
use crate::{MIDDLEWARES_MAX, Route};

/// How an admin defines them.
pub const IMPORT_MIDDLEWARES: &str = "`ctl gateway middleware import FILE`";

/// The name that a reference such as `Login@file` means.
pub fn middleware_name(reference: &str) -> String {
    reference.split('@').next().unwrap_or_default().to_ascii_lowercase()
}

/// Checks the definition of a named middleware.
pub fn check_named(name: &str, steps: &[Middleware]) -> Result<(), String> {
    Middleware::Named(name.to_owned()).check()?;
    if steps.len() > MIDDLEWARES_MAX {
        return Err(format!("the middleware combines more than {MIDDLEWARES_MAX} middlewares"));
    }
    check_headers(steps)?;
    steps.iter().try_for_each(Middleware::check)
}

/// A list of steps with each named middleware, which may be a chain of further ones, in its place.
#[derive(Debug, Default)]
pub struct Expansion<'a> {
    /// Each with the name of the middleware that defines it.
    pub steps: Vec<(&'a Middleware, Option<&'a String>)>,
    /// All that were referred to.
    pub names: Vec<&'a String>,
    /// Why the steps cannot be used.
    pub fault: Option<String>,
}

/// Gives the steps of a named middleware.
type Definitions<'f, 'a> = &'f dyn Fn(&str) -> Option<&'a [Middleware]>;

impl<'a> Expansion<'a> {
    pub fn of(steps: &'a [Middleware], definitions: Definitions<'_, 'a>) -> Expansion<'a> {
        let mut all = Expansion::default();
        all.add(steps, None, definitions);
        if all.steps.len() > MIDDLEWARES_MAX {
            all.fault.get_or_insert(format!(
                "the route has more than {MIDDLEWARES_MAX} middlewares, including those that it refers to by name"
            ));
        } else if let Err(why) = check_headers(all.steps.iter().map(|(step, _)| *step)) {
            all.fault.get_or_insert(format!("{why}, including the headers that its named middlewares set"));
        }
        all
    }

    fn add(&mut self, steps: &'a [Middleware], owner: Option<&'a String>, definitions: Definitions<'_, 'a>) {
        for step in steps {
            let Middleware::Named(name) = step else {
                self.steps.push((step, owner));
                continue;
            };
            if self.names.len() == MIDDLEWARES_MAX {
                self.fault = Some(
                    "too many named middlewares are used, possibly because a middleware chain contains itself"
                        .to_owned(),
                );
                return;
            }
            self.names.push(name);
            match definitions(name) {
                Some(members) => self.add(members, Some(name), definitions),
                None => _ = self.fault.get_or_insert(format!("there is no middleware `{name}`")),
            }
        }
    }
}

impl Route {
    pub fn named_middlewares(&self) -> impl Iterator<Item = &str> {
        self.middlewares.iter().filter_map(|m| if let Middleware::Named(name) = m { Some(name.as_str()) } else { None })
    }

    /// The route with the steps of each named middleware in its place. It is refused if one is missing.
    ///
    /// The route and the steps have been checked each, so this compiles no pattern.
    pub fn resolved<'a>(&self, steps_of: impl Fn(&str) -> Option<&'a [Middleware]>) -> Cow<'_, Route> {
        if self.named_middlewares().next().is_none() && self.forward_auths().all(|auth| unmarked(&auth.url).is_none()) {
            return Cow::Borrowed(self);
        }
        let Expansion { steps, fault, .. } = Expansion::of(&self.middlewares, &|name| steps_of(name));
        let has_port = self.port != 0 || self.port_from_image;
        Cow::Owned(if let Some(why) = fault {
            self.refusing(why)
        } else if !has_port && !steps.iter().any(|(step, _)| step.may_redirect()) {
            self.refusing(
                "the route has no port to send requests to, and its middlewares do not redirect; set a port".to_owned(),
            )
        } else {
            Route { middlewares: steps.into_iter().map(|(step, name)| marked(step, name)).collect(), ..self.clone() }
        })
    }
}

/// Nodes find the service of forward auth by its URL, and the same URL may mean another service in the route itself or in
/// another named middleware. So it gets the name as its fragment, which is never sent. The route's own URLs lose
/// theirs, so that they cannot pass for a named one.
fn marked(step: &Middleware, name: Option<&String>) -> Middleware {
    match (step, name) {
        (Middleware::ForwardAuth(auth), Some(name)) => {
            Middleware::ForwardAuth(ForwardAuth { url: format!("{}#{name}", auth.url), ..auth.clone() })
        }
        (Middleware::ForwardAuth(auth), None) => {
            let url = auth.url.split('#').next().unwrap_or_default().to_owned();
            Middleware::ForwardAuth(ForwardAuth { url, ..auth.clone() })
        }
        _ => step.clone(),
    }
}

/// The URL as it was defined, and the name of its middleware, if `url` is that of a resolved step.
pub fn unmarked(url: &str) -> Option<(&str, &str)> {
    url.rsplit_once('#')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_gets_the_steps_in_their_place_or_is_refused() {
        let (two, many) = (vec![Middleware::BodyLimit(1), Middleware::BodyLimit(2)], vec![Middleware::COMPRESS; 32]);
        let resolved = |port, name: &str| {
            let middlewares = vec![Middleware::Named(name.to_owned()), Middleware::BodyLimit(3)];
            let route =
                Route { name: "r".into(), rule: "Host(`a.test`)".into(), port, middlewares, ..Route::default() };
            let [chain, endless] = ["two", "endless"].map(|member| vec![Middleware::Named(member.to_owned())]);
            let all = [("two", &two), ("many", &many), ("chain", &chain), ("endless", &endless)];
            route.resolved(|name| all.iter().find(|one| one.0 == name).map(|one| &one.1[..])).into_owned()
        };
        assert_eq!(resolved(80, "two").middlewares, [1, 2, 3].map(Middleware::BodyLimit));
        assert_eq!(resolved(80, "chain"), resolved(80, "two"));
        for (port, name, why) in [
            (80, "endless", "contains itself"),
            (80, "none", "`none`"),
            (80, "many", "more than 32"),
            (0, "two", "no port"),
        ] {
            let route = resolved(port, name);
            assert!(route.refused.is_some_and(|said| said.contains(why)) && route.middlewares.is_empty(), "{name}");
        }
    }

    #[test]
    fn a_route_that_would_set_too_many_headers_is_refused() {
        let response = (0..200).map(|number| (format!("x-{number}"), "1".to_owned())).collect();
        let steps = [Middleware::Headers(crate::HeaderChanges { response, ..Default::default() })];
        let middlewares = vec![steps[0].clone(), Middleware::Named("more".to_owned())];
        let route = Route { port: 80, middlewares, ..Route::default() };
        assert!(route.resolved(|_| Some(&steps)).refused.as_ref().is_some_and(|why| why.contains("256 headers")));
    }

    #[test]
    fn the_mark_of_a_named_login_is_not_part_of_its_request() {
        for url in ["http://sso", "http://sso:9091", "http://sso/verify?a=b"] {
            let auth = ForwardAuth { url: url.to_owned(), copy_headers: Vec::new(), copy_cookies: Vec::new() };
            let step = marked(&Middleware::ForwardAuth(auth.clone()), Some(&"login".to_owned()));
            assert_eq!(marked(&step, None), Middleware::ForwardAuth(auth.clone()), "a route cannot write it itself");
            let Middleware::ForwardAuth(with_mark) = step else { unreachable!() };
            assert_eq!((with_mark.uri(), unmarked(&with_mark.url)), (auth.uri(), Some((url, "login"))));
        }
    }
}
