//! `[PROJECT/]SERVICE[.SLOT]`: how people name things on the command line.

use std::str::FromStr;

use crate::id::{IdError, ProjectName, ServiceName, Slot};

/// A service or one of its slots, as typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedName {
    /// Before the slash, if there was one.
    pub project: Option<ProjectName>,
    pub service: ServiceName,
    /// After the dot, if there was one.
    pub slot: Option<Slot>,
}

impl FromStr for TypedName {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        let (project, rest) = match text.split_once('/') {
            Some((project, rest)) => (Some(project.parse()?), rest),
            None => (None, text),
        };
        // A service's own name may have dots, too.
        let slot = rest.rsplit_once('.').and_then(|(service, slot)| Some((service, slot.parse().ok()?)));
        let (service, slot) = slot.map_or((rest, None), |(service, slot)| (service, Some(Slot(slot))));
        Ok(TypedName { project, service: service.parse()?, slot })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_parse() {
        let name: TypedName = "shop/web.2".parse().expect("full form");
        assert_eq!(name.project.expect("has a project").as_str(), "shop");
        assert_eq!(name.slot, Some(Slot(2)));
        assert!("web".parse::<TypedName>().expect("short form").project.is_none());
        let dotted: TypedName = "shop/Web.App.2".parse().expect("a service with a dot");
        assert_eq!((dotted.service.as_str(), dotted.slot), ("Web.App", Some(Slot(2))));
        assert!("web.".parse::<TypedName>().is_err());
    }
}
