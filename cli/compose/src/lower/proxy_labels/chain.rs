//! Turns a list of Traefik's middlewares, which may name chains of further ones, into the gateway's steps.

use proto_model::route::{MIDDLEWARES_MAX, Middleware, comma_list};

use super::middlewares;
use super::options::{Label, Options, Refusal};

/// What a name in such a list stands for.
pub enum Meant<'a> {
    Defined(Options<'a>),
    /// A named middleware, which only the servers know.
    OfCluster(String),
}

/// Gets a name, and the label that lists it.
type Find<'f, 'a> = &'f dyn Fn(&str, &Label) -> Result<Meant<'a>, Refusal>;

pub fn of_list(list: &Label, find: Find<'_, '_>) -> Result<Vec<Middleware>, Refusal> {
    Walk { find, names: 0 }.list(list)
}

pub fn of_definition<'a>(options: Options<'a>, find: Find<'_, 'a>) -> Result<Vec<Middleware>, Refusal> {
    Walk { find, names: 0 }.definition(options)
}

struct Walk<'f, 'a> {
    find: Find<'f, 'a>,
    /// How many have been followed. That ends a chain that contains itself.
    names: usize,
}

impl<'a> Walk<'_, 'a> {
    fn list(&mut self, list: &Label) -> Result<Vec<Middleware>, Refusal> {
        let mut all = Vec::new();
        for name in comma_list(&list.value) {
            self.names += 1;
            if self.names > MIDDLEWARES_MAX {
                return Err(list.refusal("there are too many middlewares, or a chain contains itself"));
            }
            match (self.find)(&name, list)? {
                Meant::Defined(options) => all.extend(self.definition(options)?),
                Meant::OfCluster(name) => all.push(Middleware::Named(name)),
            }
        }
        Ok(all)
    }

    fn definition(&mut self, mut options: Options<'a>) -> Result<Vec<Middleware>, Refusal> {
        let steps = match options.take("chain.middlewares") {
            Some(chain) => self.list(chain)?,
            None => middlewares::read(&mut options)?,
        };
        let first = options.first;
        options.finish()?;
        steps.iter().try_for_each(Middleware::check).map_err(|why| first.refusal(&why))?;
        Ok(steps)
    }
}
