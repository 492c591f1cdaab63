//! The roles of one person or program: at most one for each project, and one for all projects.
//!
//! Roles only add rights. A program that knows just the first of them therefore allows less, never more.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

use crate::id::{IdError, ProjectName};
use crate::identity::{NotAName, OperatorRole};

/// Every call goes through its caller's roles, and every console session has a copy of them.
pub const ROLES_MAX: usize = 32;

/// Written as `ROLE` or `ROLE:PROJECT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScopedRole {
    pub role: OperatorRole,
    /// Only this project; `None`: all.
    pub project: Option<ProjectName>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roles(pub Vec<ScopedRole>);

impl ScopedRole {
    /// As in the API, where empty means all projects.
    pub fn project_name(&self) -> &str {
        self.project.as_ref().map_or("", ProjectName::as_str)
    }

    /// Such as `viewer of all projects`.
    pub fn in_words(&self) -> String {
        format!("{} of {}", self.role.as_str(), self.project.as_ref().map_or("all projects", ProjectName::as_str))
    }
}

/// An empty project, as from an unset variable, must not mean all projects.
impl FromStr for ScopedRole {
    type Err = String;
    fn from_str(text: &str) -> Result<ScopedRole, String> {
        let (role, project) = text.split_once(':').map_or((text, None), |(role, project)| (role, Some(project)));
        Ok(ScopedRole {
            role: role.parse().map_err(|error: NotAName| error.to_string())?,
            project: project.map(str::parse).transpose().map_err(|error: IdError| error.to_string())?,
        })
    }
}

impl fmt::Display for ScopedRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.role.as_str())?;
        self.project.iter().try_for_each(|project| write!(f, ":{project}"))
    }
}

impl Roles {
    /// From the form that State and the API have: the first role, and the others.
    pub fn of(role: OperatorRole, project: Option<&ProjectName>, more: &[ScopedRole]) -> Roles {
        Roles([ScopedRole { role, project: project.cloned() }].into_iter().chain(more.iter().cloned()).collect())
    }

    /// The role that allows most, in whichever project.
    pub fn strongest(&self) -> Option<OperatorRole> {
        self.0.iter().map(|one| one.role).min()
    }

    pub fn in_all_projects(&self) -> Option<OperatorRole> {
        self.in_project("")
    }

    pub fn in_project(&self, project: &str) -> Option<OperatorRole> {
        self.0.iter().filter(|one| ["", project].contains(&one.project_name())).map(|one| one.role).min()
    }

    /// Refuses a role that has no effect: whoever wrote it probably expects it to take rights away.
    pub fn check(&self) -> Result<(), String> {
        if self.0.len() > ROLES_MAX {
            return Err(format!("at most {ROLES_MAX} roles are allowed; use a role for all projects instead"));
        }
        for (place, one) in self.0.iter().enumerate() {
            if one.role == OperatorRole::Admin && one.project.is_some() {
                return Err(
                    "the admin role cannot be restricted to a project; use the deployer role instead".to_owned()
                );
            }
            let mut others = self.clone();
            others.0.remove(place);
            if others.in_project(one.project_name()).is_some_and(|role| role <= one.role) {
                return Err(format!(
                    "`{one}` has no effect, because another role already allows as much. Roles only add rights, so \
                     name each project once, with the role that it needs"
                ));
            }
        }
        Ok(())
    }
}

/// The audit records in State contain this text, so replay depends on it.
impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [ScopedRole { role, project: None }] => f.write_str(role.as_str()),
            all => f.write_str(&Vec::from_iter(all.iter().map(ScopedRole::in_words)).join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::OperatorRole::{Deployer, Viewer};

    fn roles(text: &str) -> Roles {
        Roles(text.split_whitespace().map(|word| word.parse().expect("a role")).collect())
    }

    #[test]
    fn each_project_has_its_own_role() {
        let found = |text| ["staging", "shop", "bank"].map(|project| roles(text).in_project(project));
        assert_eq!(found("viewer:shop deployer:staging"), [Some(Deployer), Some(Viewer), None]);
        assert_eq!(found("viewer deployer:staging"), [Some(Deployer), Some(Viewer), Some(Viewer)]);
        assert!("deployer:".parse::<ScopedRole>().is_err());
    }

    #[test]
    fn roles_without_effect_and_too_many_are_refused() {
        let many = |count| Vec::from_iter((0..count).map(|number| format!("viewer:p{number}"))).join(" ");
        for good in ["viewer deployer:a", "deployer:a viewer:b", &many(ROLES_MAX)] {
            assert_eq!(roles(good).check(), Ok(()));
        }
        for bad in ["deployer viewer:a", "viewer:a deployer:a", "admin viewer", "admin:a", &many(ROLES_MAX + 1)] {
            assert!(roles(bad).check().is_err(), "{bad}");
        }
    }
}
