//! Middlewares that an admin defines for the whole cluster, and that routes refer to by name.

use std::borrow::Cow;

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
        return Err(format!("it has more than {MIDDLEWARES_MAX} steps"));
    } else if let Some(Middleware::Named(other)) = steps.iter().find(|step| matches!(step, Middleware::Named(_))) {
        return Err(format!("it refers to `{other:.100}`; import the file that defines that together with it"));
    }
    steps.iter().try_for_each(Middleware::check)
}

impl Route {
    pub fn named_middlewares(&self) -> impl Iterator<Item = &str> {
        self.middlewares.iter().filter_map(|m| if let Middleware::Named(name) = m { Some(name.as_str()) } else { None })
    }

    /// The route as nodes get it, with the steps of each named middleware in its place. It is refused if one is missing.
    ///
    /// The route and the steps have been checked each, so this compiles no pattern.
    pub fn resolved<'a>(&self, steps_of: impl Fn(&str) -> Option<&'a [Middleware]>) -> Cow<'_, Route> {
        if self.named_middlewares().next().is_none() {
            return Cow::Borrowed(self);
        }
        // Each with the name that it came by.
        let mut steps = Vec::new();
        for middleware in &self.middlewares {
            let Middleware::Named(name) = middleware else {
                steps.push((middleware, None));
                continue;
            };
            let Some(named) = steps_of(name) else {
                let why = format!("neither the project nor the cluster has a middleware `{name}`");
                return Cow::Owned(self.refusing(why));
            };
            steps.extend(named.iter().map(|step| (step, Some(name))));
        }
        let has_port = self.port != 0 || self.port_from_image;
        Cow::Owned(if steps.len() > MIDDLEWARES_MAX {
            self.refusing(format!("with its named middlewares, it has more than {MIDDLEWARES_MAX} steps"))
        } else if !has_port && !steps.iter().any(|(step, _)| step.may_redirect()) {
            self.refusing("it leads to no port, and its named middlewares do not redirect".to_owned())
        } else {
            Route { middlewares: steps.into_iter().map(|(step, name)| marked(step, name)).collect(), ..self.clone() }
        })
    }
}

/// Nodes find the service of forward auth by its URL, and the same URL may mean another service in the route itself or in
/// another named middleware. So it gets the name as its fragment, which is never sent.
fn marked(step: &Middleware, name: Option<&String>) -> Middleware {
    match (step, name) {
        (Middleware::ForwardAuth(auth), Some(name)) => {
            Middleware::ForwardAuth(ForwardAuth { url: format!("{}#{name}", auth.url), ..auth.clone() })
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
            let all = [("two", &two), ("many", &many)];
            route.resolved(|name| all.iter().find(|one| one.0 == name).map(|one| &one.1[..])).into_owned()
        };
        assert_eq!(resolved(80, "two").middlewares, [1, 2, 3].map(Middleware::BodyLimit));
        for (port, name, why) in [(80, "none", "`none`"), (80, "many", "more than 32"), (0, "two", "no port")] {
            let route = resolved(port, name);
            assert!(route.refused.is_some_and(|said| said.contains(why)) && route.middlewares.is_empty(), "{name}");
        }
    }

    #[test]
    fn the_mark_of_a_named_login_is_not_part_of_its_request() {
        for url in ["http://sso", "http://sso:9091", "http://sso/verify?a=b"] {
            let auth = ForwardAuth { url: url.to_owned(), copy_headers: Vec::new(), copy_cookies: Vec::new() };
            let step = marked(&Middleware::ForwardAuth(auth.clone()), Some(&"login".to_owned()));
            let Middleware::ForwardAuth(with_mark) = step else { unreachable!() };
            assert_eq!((with_mark.uri(), unmarked(&with_mark.url)), (auth.uri(), Some((url, "login"))));
        }
    }
}
