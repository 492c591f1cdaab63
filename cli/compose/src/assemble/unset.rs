//! Reports unset variables once it is known which services are deployed. The others do not need theirs.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::Context;
use crate::notice_kind::NoticeKind;
use crate::tree::{Mark, Node, Value};

#[derive(Default)]
pub(super) struct UnsetVariables {
    /// The first use of each, with its warning.
    first: BTreeMap<String, (Mark, String)>,
    /// All values in which each stands.
    values: BTreeMap<String, BTreeSet<Mark>>,
}

impl UnsetVariables {
    pub(super) fn add(&mut self, first: BTreeMap<String, (Mark, String)>, values: BTreeMap<String, BTreeSet<Mark>>) {
        first.into_iter().for_each(|(name, warning)| _ = self.first.entry(name).or_insert(warning));
        values.into_iter().for_each(|(name, marks)| self.values.entry(name).or_default().extend(marks));
    }

    /// The positions of a document's values, apart from those that only other tools read.
    pub(super) fn values_in(&self, root: &Node) -> BTreeSet<Mark> {
        let sections = root.entries().iter().filter(|entry| !entry.key.starts_with("x-") || entry.key == "x-wherry");
        let mut waiting = Vec::from_iter(sections.map(|entry| &entry.value).filter(|_| !self.first.is_empty()));
        let mut all = BTreeSet::new();
        while let Some(node) = waiting.pop() {
            match &node.value {
                Value::List(items) => waiting.extend(items),
                Value::Map(entries) => waiting.extend(entries.iter().map(|entry| &entry.value)),
                Value::Null | Value::Scalar(_) => _ = all.insert(node.at),
            }
        }
        all
    }

    /// `before` are the values from before the profiles were applied. One that is not among them counts as used.
    pub(super) fn report(&self, cx: &mut Context<'_>, before: &BTreeSet<Mark>, root: &Node) {
        let after = self.values_in(root);
        for (name, (at, warning)) in &self.first {
            let is_skipped = |value: &Mark| before.contains(value) && !after.contains(value);
            if self.values.get(name).is_some_and(|values| values.iter().all(is_skipped)) {
                cx.notice(NoticeKind::InactiveProfile, *at, warning);
            } else {
                cx.variables.unset.insert(name.clone());
                cx.notice(NoticeKind::UnsetVariable, *at, warning);
            }
        }
    }
}
