//! `extends`: merges a service over a base service from the same or another file (Compose Specification, section 05).
//!
//! The base's paths stay relative to its own file. As specified, the volumes, networks and services that it refers to
//! are not imported. Called by `assemble`.

use std::path::PathBuf;
use std::rc::Rc;

use super::super::parse::weigh;
use super::super::project;
use super::super::tree::{Mark, Node, Value};
use super::{Assembly, EXTENDS_MAX_BYTES, EXTENDS_MAX_DEPTH, EXTENDS_MAX_NODES, merge, remote, services};
use crate::context::{Field, Origin};

/// The documents in which a base service is looked up.
#[derive(Clone, Copy)]
struct BaseDocuments<'n> {
    root: &'n Node,
    /// The earlier manifest files, merged.
    before: Option<&'n Node>,
    /// The document was loaded only for `extends` and has not been interpolated.
    is_raw: bool,
}

/// The base service that an `extends` refers to.
struct BaseService {
    service: String,
    at: Mark,
    file: Option<(String, Mark)>,
}

/// The chain of services being resolved, for cycle detection. A source position identifies a service.
type Way = Vec<(Mark, String)>;

impl Assembly<'_, '_> {
    /// Resolves every `extends` of a document.
    pub(super) fn extend(&mut self, root: &mut Node, before: Option<&Node>) {
        let Some(Value::Map(entries)) = services(root).map(|node| &node.value) else { return };
        let scope = BaseDocuments { root, before, is_raw: false };
        let extending = entries.iter().enumerate().filter(|(_, e)| e.value.get("extends").is_some());
        let extended: Vec<(usize, Mark, Node, bool)> = extending
            .map(|(index, e)| {
                let mut way = vec![(e.value.at, e.key.clone())];
                let (service, is_whole) = self.extended(&e.key, &e.value, scope, &mut way);
                (index, e.at, service, is_whole)
            })
            .collect();
        let Value::Map(top) = &mut root.value else { return };
        let Some(entry) = top.iter_mut().find(|e| e.key == "services") else { return };
        let Value::Map(entries) = &mut entry.value.value else { return };
        for (index, at, service, is_whole) in extended {
            entries[index].value = service;
            if !is_whole {
                // Suppress follow-up errors about keys that the missing base might have provided.
                self.cx.silence(at);
            }
        }
    }

    /// The service merged over its bases, with `extends` removed, and whether all bases were found.
    fn extended(&mut self, name: &str, service: &Node, scope: BaseDocuments<'_>, way: &mut Way) -> (Node, bool) {
        let mut own = service.clone();
        let Value::Map(entries) = &mut own.value else { return (own, true) };
        let Some(index) = entries.iter().position(|e| e.key == "extends") else { return (own, true) };
        let entry = entries.remove(index);
        let path = format!("services.{name}.extends");
        self.cx.understood(path.clone(), entry.at);
        let base = self.base(&Field { path, at: entry.at, node: &entry.value }, scope, way);
        match base {
            Some((base, is_whole)) => {
                (merge::values(self.cx, base, own, &merge::Path::top("services").below(name)), is_whole)
            }
            None => (own, false),
        }
    }

    /// Finds the base service and recursively resolves its own `extends`.
    fn base(&mut self, field: &Field<'_>, scope: BaseDocuments<'_>, way: &mut Way) -> Option<(Node, bool)> {
        let target = self.target(field)?;
        if way.len() > EXTENDS_MAX_DEPTH {
            let message = format!("the `extends` chain has more than {EXTENDS_MAX_DEPTH} services");
            self.cx.problem(target.at, message, "shorten the chain by merging some of the services");
            return None;
        }
        let document = match &target.file {
            None => None,
            Some((file, at)) => Some(self.document(file, *at)?),
        };
        let scope = match &document {
            None => scope,
            Some(root) => BaseDocuments { root, before: None, is_raw: true },
        };
        let base = self.found(&target, scope)?;
        if let Some(first) = way.iter().position(|(at, _)| *at == base.at) {
            self.circle(&target, &way[first..]);
            return None;
        }
        way.push((base.at, target.service.clone()));
        let (base, is_whole) = self.extended(&target.service, &base, scope, way);
        way.pop();
        self.may_copy(&base, target.at).then_some((base, is_whole))
    }

    /// Reports an `extends` cycle once, whichever member it was reached from.
    fn circle(&mut self, target: &BaseService, way: &[(Mark, String)]) {
        if !self.circled.insert(way.iter().map(|(at, _)| *at).min().unwrap_or(target.at)) {
            return;
        }
        let names: Vec<&str> = way.iter().map(|(_, name)| name.as_str()).collect();
        let message = format!("`extends` has a cycle: {} -> {}", names.join(" -> "), target.service);
        self.cx.problem(target.at, message, "remove one of the references to break the cycle");
    }

    fn target(&mut self, field: &Field<'_>) -> Option<BaseService> {
        if let Value::Scalar(_) = field.node.value {
            let service = self.cx.filled_text(field)?.to_owned();
            return Some(BaseService { service, at: field.node.at, file: None });
        }
        let mut keys = self.cx.map_or(field, "a service's name or a map")?;
        let (service, file) = (keys.take("service"), keys.take("file"));
        keys.finish(self.cx, &[]);
        let Some(service) = service else {
            self.cx.problem(
                field.at,
                format!("`{}` has no `service`", field.path),
                "set `service` to the name of the service to extend",
            );
            return None;
        };
        let file = match &file {
            None => None,
            Some(file) => Some((self.cx.filled_text(file)?.to_owned(), file.node.at)),
        };
        Some(BaseService { service: self.cx.filled_text(&service)?.to_owned(), at: service.node.at, file })
    }

    /// Looks up the base service in this document, then in the earlier files.
    fn found(&mut self, target: &BaseService, scope: BaseDocuments<'_>) -> Option<Node> {
        let places = [Some(scope.root), scope.before].into_iter().flatten();
        let entry = places.filter_map(services).find_map(|node| node.get(&target.service));
        let Some(entry) = entry else {
            let Some(Value::Map(entries)) = services(scope.root).map(|node| &node.value) else {
                let file = target.file.as_ref().map(|(file, _)| file.as_str()).unwrap_or_default();
                self.cx.problem(target.at, format!("there are no services in `{file}`"), "");
                return None;
            };
            let names = entries.iter().map(|e| e.key.as_str());
            let place = target.file.as_ref().map(|(file, _)| format!("the service is not defined in `{file}`"));
            let place = place.unwrap_or_else(|| {
                "extend a service in this file, or set `file` to the file that defines the service".to_owned()
            });
            self.cx.undefined(target.at, "service", &target.service, &place, names);
            return None;
        };
        let mut service = entry.value.clone();
        if scope.is_raw {
            let env = self.cx.env(service.at);
            self.substitute(&env, |substitution, findings| substitution.node(&mut service, findings));
        }
        Some(service)
    }

    /// Loads and caches the file named by `extends.file`.
    fn document(&mut self, file: &str, at: Mark) -> Option<Rc<Node>> {
        if let Some(what) = remote(file) {
            let message = format!("`{file}` is {what}: only local files can be extended");
            self.cx.problem(at, message, "download the file, and use its local path");
            return None;
        }
        let path = match project::host_path(self.cx, at, file) {
            Ok(path) => path,
            Err(why) => {
                self.cx.problem(at, why, "");
                return None;
            }
        };
        let env = self.cx.env(at);
        let key: (PathBuf, usize) = (path.clone(), std::sync::Arc::as_ptr(&env) as usize);
        if let Some(known) = self.extended.get(&key) {
            return known.clone();
        }
        let dir = path.parent().unwrap_or(&path).to_owned();
        let root = self.open(Origin { name: self.shown(&path), dir, env }, &path, Some(at)).map(Rc::new);
        self.extended.insert(key, root.clone());
        root
    }

    fn may_copy(&mut self, base: &Node, at: Mark) -> bool {
        let weight = weigh(base);
        self.copied.nodes += weight.nodes;
        self.copied.bytes += weight.bytes;
        let fits = self.copied.nodes <= EXTENDS_MAX_NODES && self.copied.bytes <= EXTENDS_MAX_BYTES;
        if !fits {
            let message = format!("`extends` copies more than {EXTENDS_MAX_NODES} values or {EXTENDS_MAX_BYTES} bytes");
            self.cx.problem(at, message, "extend fewer or smaller services");
        }
        fits
    }
}
