//! The projects that a call may reach, or that a list is about.

use std::collections::BTreeSet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProjectSet {
    /// Includes what belongs to no project.
    All,
    Only(BTreeSet<String>),
}

impl ProjectSet {
    /// An empty name stands for what belongs to no project.
    pub fn has(&self, project: &str) -> bool {
        match self {
            ProjectSet::All => true,
            ProjectSet::Only(names) => names.contains(project),
        }
    }

    pub fn is_all(&self) -> bool {
        *self == ProjectSet::All
    }

    /// The values of a request's `project` that together ask for this set: each name, or one empty name for all.
    pub fn filters(&self) -> Vec<&str> {
        match self {
            ProjectSet::All => vec![""],
            ProjectSet::Only(names) => names.iter().map(String::as_str).collect(),
        }
    }
}
