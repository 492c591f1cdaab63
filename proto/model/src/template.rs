//! Swarm's placeholders in `hostname` and `environment`, such as `{{.Node.Hostname}}` and `{{.Task.Slot}}`.
//!
//! All other text between braces stays as it is: it is a template of the program in the container.

use std::borrow::Cow;

/// What a task's placeholders stand for.
#[derive(Debug, Clone, Default)]
pub struct TemplateValues {
    pub node_id: String,
    pub node_name: String,
    /// `PROJECT_SERVICE`, as Swarm names the services of a stack.
    pub service: String,
    pub task_id: String,
    pub slot: u32,
}

impl TemplateValues {
    fn value(&self, placeholder: &str) -> Option<String> {
        Some(match placeholder.trim() {
            ".Node.ID" => self.node_id.clone(),
            ".Node.Hostname" => self.node_name.clone(),
            ".Service.ID" | ".Service.Name" => self.service.clone(),
            ".Task.ID" => self.task_id.clone(),
            ".Task.Name" => format!("{}.{}.{}", self.service, self.slot, self.task_id),
            ".Task.Slot" => self.slot.to_string(),
            _ => return None,
        })
    }

    pub fn expand<'a>(&self, text: &'a str) -> Cow<'a, str> {
        let (mut expanded, mut copied) = (String::new(), 0);
        for (start, _) in text.match_indices("{{") {
            // Placeholders are short, so a text full of opening braces is not searched again and again.
            let near = &text.as_bytes()[start + 2..text.len().min(start + 32)];
            let Some(length) = near.windows(2).position(|pair| pair == b"}}") else { continue };
            let Some(value) = self.value(&text[start + 2..start + 2 + length]) else { continue };
            expanded.extend([&text[copied..start], &value]);
            copied = start + length + 4;
        }
        if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(expanded + &text[copied..]) }
    }
}

pub fn has_placeholder(text: &str) -> bool {
    matches!(TemplateValues::default().expand(text), Cow::Owned(_))
}

/// Whether the text is a host name once its placeholders are expanded.
pub fn is_host_name(text: &str) -> bool {
    let word = || "x".to_owned();
    let sample = TemplateValues { node_id: word(), node_name: word(), service: word(), task_id: word(), slot: 1 };
    crate::syntax::is_host_name(&sample.expand(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_swarms_placeholders_are_expanded() {
        let values = TemplateValues { node_name: "pi".to_owned(), slot: 2, ..TemplateValues::default() };
        for (text, expanded) in [
            ("{{.Node.Hostname}}-{{ .Task.Slot }}", "pi-2"),
            ("{{.Message}} from {{.Node.Hostname}}\u{e4}", "{{.Message}} from pi\u{e4}"),
            ("{{\u{e4}{{.Task.Slot}}}}", "{{\u{e4}2}}"),
            ("{{.Task.Slot", "{{.Task.Slot"),
        ] {
            assert_eq!(values.expand(text), expanded);
        }
        assert!(is_host_name("db{{.Task.Slot}}") && !is_host_name("db{{.Other}}"));
    }
}
