//! Node attributes, and matching them against placement constraints and the image's platform.
//!
//! Compose Specification, `deploy.placement` and `platform`; values are compared as Swarm compares them, without regard
//! to case, and an absent label has the empty value.

use proto_model::image_name::architecture;
use proto_model::node::FEATURE_SERVER_HOST;
use proto_model::spec::{Constraint, ServiceSpec};
use std::borrow::Cow;

use crate::model::Node;

/// Attributes other than labels.
pub const ATTRIBUTES: [&str; 4] = ["node.id", "node.hostname", "node.platform.os", "node.platform.arch"];
/// Swarm's `manager` is a node on a server's host. Since State version 11.
pub const ROLE: &str = "node.role";
/// What a label's attribute begins with.
pub const LABEL_PREFIX: &str = "node.labels.";

/// Is it an attribute that nodes have?
pub fn is_attribute(attribute: &str) -> bool {
    ATTRIBUTES.contains(&attribute) || attribute.strip_prefix(LABEL_PREFIX).is_some_and(|key| !key.is_empty())
}

/// The node's value; empty for an absent label and an unknown attribute.
pub fn value_of<'a>(node: &'a Node, attribute: &str) -> Cow<'a, str> {
    match attribute {
        "node.id" => Cow::Owned(node.info.id.to_string()),
        ROLE => Cow::Borrowed(if node.info.features.contains(FEATURE_SERVER_HOST) { "manager" } else { "worker" }),
        "node.hostname" => Cow::Borrowed(&node.info.hostname),
        "node.platform.os" => Cow::Borrowed(&node.info.os),
        "node.platform.arch" => Cow::Borrowed(&node.info.arch),
        _ => {
            let label = attribute.strip_prefix(LABEL_PREFIX).and_then(|key| node.label(key));
            Cow::Borrowed(label.unwrap_or_default())
        }
    }
}

/// Whether the node satisfies the constraint.
pub fn holds(constraint: &Constraint, node: &Node) -> bool {
    let value = value_of(node, &constraint.attribute);
    let same = match constraint.attribute.as_str() {
        "node.platform.arch" => architecture(&value).eq_ignore_ascii_case(architecture(&constraint.value)),
        _ => value.eq_ignore_ascii_case(&constraint.value),
    };
    same == constraint.equal
}

/// Whether the node matches `OS[/ARCH[/VARIANT]]`. The variant is left for Docker to check.
pub fn is_for(platform: &str, node: &Node) -> bool {
    let mut parts = platform.split('/');
    let os = parts.next().unwrap_or_default();
    let arch = parts.next().map(architecture);
    os.eq_ignore_ascii_case(&node.info.os)
        && arch.is_none_or(|arch| arch.eq_ignore_ascii_case(architecture(&node.info.arch)))
}

/// Whether a node has the platform that a service asks for, and satisfies its constraints.
pub fn is_eligible(spec: &ServiceSpec, node: &Node) -> bool {
    spec.container.platform.as_deref().is_none_or(|platform| is_for(platform, node))
        && spec.placement.constraints.iter().all(|constraint| holds(constraint, node))
}
