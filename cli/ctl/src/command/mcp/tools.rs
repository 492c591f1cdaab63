//! The tools, and the ctl command that each one stands for. Pure.
//!
//! # Guarantees
//! A value is joined to its flag by `=`, or comes after `--`. So no value can become a flag or a command.

use serde_json::{Map, Value, json};

const VALUE_MAX_BYTES: usize = 1_000;
const VALUES_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Tool {
    pub name: &'static str,
    description: &'static str,
    pub kind: ToolKind,
    /// The fixed words of its command. It waits for less than a minute, after which many clients give up.
    command: &'static str,
    parameters: &'static [Parameter],
    /// The fields of its JSON output that hold no text from a container.
    pub trusted: &'static [&'static str],
    /// What to do about an answer that was cut.
    pub narrow: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ToolKind {
    Reads,
    /// Its newest lines come last.
    ReadsLog,
    Manual,
    /// It reads, but only a deployer may.
    Plans,
    Deploys,
}

#[derive(Debug, Clone, Copy)]
struct Parameter {
    name: &'static str,
    value: ValueType,
    /// Empty for an operand.
    flag: &'static str,
    is_required: bool,
    default: Option<u64>,
    description: &'static str,
}

#[derive(Debug, Clone, Copy)]
enum ValueType {
    Text,
    Texts,
    Number,
    Switch,
}

use ValueType::{Number, Switch, Text, Texts};

const fn optional(name: &'static str, value: ValueType, flag: &'static str, description: &'static str) -> Parameter {
    Parameter { name, value, flag, is_required: false, default: None, description }
}

const fn required(name: &'static str, value: ValueType, flag: &'static str, description: &'static str) -> Parameter {
    Parameter { is_required: true, ..optional(name, value, flag, description) }
}

const PROJECT: Parameter = optional("project", Text, "project", "Only this project");
const SINCE: Parameter = optional("since", Text, "since", "A recent period such as 30m or 12h, or a time");
const FILES: Parameter = optional("files", Texts, "file", "Compose files, merged in order. Default: compose.yaml");
const AS_PROJECT: Parameter = optional("project", Text, "project", "The project's name. Default: as in the file");
const ENV_FILES: Parameter = optional("env_files", Texts, "env-file", "Files with variables. Default: .env");
const PROFILES: Parameter = optional("profiles", Texts, "profile", "Compose profiles to activate");
const READER: Tool =
    Tool { name: "", description: "", kind: ToolKind::Reads, command: "", parameters: &[], trusted: &[], narrow: "" };

pub(super) const TOOLS: &[Tool] = &[
    Tool {
        name: "status",
        description: "Lists the services with their states, and the reason for each that is not running. Start here.",
        command: "get services --output=wide",
        parameters: &[PROJECT],
        narrow: "pass `project`",
        ..READER
    },
    Tool {
        name: "why",
        description: "Explains the present state of something, its cause, and what happens next.",
        command: "why --output=json",
        parameters: &[
            required("name", Text, "", "PROJECT, PROJECT/SERVICE, a node, or a URL that fails"),
            optional("reaches", Text, "", "Another service: explains whether the first can reach it"),
            optional("since", Text, "since", "Also report failed requests and alerts of a period such as 12h"),
        ],
        trusted: &["next"],
        narrow: "name one service, or shorten `since`",
        ..READER
    },
    Tool {
        name: "logs",
        description: "Returns the last lines that containers have written.",
        kind: ToolKind::ReadsLog,
        command: "logs --timestamps",
        parameters: &[
            required("name", Text, "", "PROJECT or PROJECT/SERVICE"),
            Parameter { default: Some(100), ..optional("tail", Number, "tail", "Lines for each container") },
            SINCE,
            optional("until", Text, "until", "The end of the period"),
            optional("grep", Text, "grep", "A regular expression that lines must match"),
            optional("previous", Switch, "previous", "Read removed containers, such as those of a failed release"),
        ],
        narrow: "pass `grep`, `since` and `until`, or name one service",
        ..READER
    },
    Tool {
        name: "events",
        description: "Lists what has happened in the cluster, oldest first.",
        kind: ToolKind::ReadsLog,
        command: "events",
        parameters: &[
            optional("name", Text, "", "PROJECT, PROJECT/SERVICE or a node"),
            Parameter { default: Some(50), ..optional("tail", Number, "tail", "The number of events") },
            SINCE,
        ],
        narrow: "pass `name` or `since`",
        ..READER
    },
    Tool {
        name: "history",
        description: "Lists the releases that changed a service, with their numbers, commits and results.",
        command: "rollout history --output=wide",
        parameters: &[required("service", Text, "", "PROJECT/SERVICE")],
        narrow: "the user can run `ctl rollout history`",
        ..READER
    },
    Tool {
        name: "check",
        description: "Checks a Compose file, and lists the keys that Wherry refuses or treats differently.",
        command: "check --quiet",
        parameters: &[FILES, AS_PROJECT, ENV_FILES, PROFILES],
        narrow: "fix these problems, and check again",
        ..READER
    },
    Tool {
        name: "docs",
        description: "Searches the manual of this version of Wherry. Use it for `x-wherry` keys and for ctl commands.",
        kind: ToolKind::Manual,
        parameters: &[required("query", Text, "", "A few words, or a section's title from an earlier answer")],
        narrow: "search for a word of the part that you need",
        ..READER
    },
    Tool {
        name: "plan",
        description: "Shows what `apply` would change, and changes nothing. `apply` needs its `present_release`.",
        kind: ToolKind::Plans,
        command: "plan --output=json",
        parameters: &[FILES, AS_PROJECT, ENV_FILES, PROFILES],
        trusted: &["project", "present_release", "changed", "unplaced"],
        narrow: "the user can run `ctl plan`",
    },
    Tool {
        name: "apply",
        description: "Builds and deploys a Compose file, and waits 40 s for the rollout. It removes no service and \
            grants no permission. Only the state `done` means that the release runs; after `accepted`, call `status`.",
        kind: ToolKind::Deploys,
        command: "apply --output=json --timeout=40s",
        parameters: &[
            required("present_release", Number, "expect-release", "From `plan`, called with the same arguments"),
            Parameter { is_required: true, description: "From `plan`", ..AS_PROJECT },
            FILES,
            ENV_FILES,
            PROFILES,
            optional("message", Text, "message", "Recorded with the release"),
        ],
        trusted: &["state", "release", "changed", "restored_release"],
        narrow: "call `why` with the project",
    },
    Tool {
        name: "undo",
        description: "Returns a project or one service to an earlier release, and waits 40 s. It restores no data.",
        kind: ToolKind::Deploys,
        command: "rollout undo --output=json --timeout=40s",
        parameters: &[
            required("project", Text, "project", "The project's name"),
            required("to_release", Number, "to-release", "From `history`"),
            optional("service", Text, "", "Only this service"),
        ],
        trusted: &["state", "release", "changed", "restored_release"],
        narrow: "call `why` with the project",
    },
];

pub(super) fn list(may_deploy: bool) -> Vec<Value> {
    let offered = TOOLS.iter().filter(|tool| may_deploy || !matches!(tool.kind, ToolKind::Plans | ToolKind::Deploys));
    offered.map(Tool::definition).collect()
}

impl Tool {
    fn definition(&self) -> Value {
        let properties = Map::from_iter(self.parameters.iter().map(|it| (it.name.to_owned(), it.schema())));
        let required = Vec::from_iter(self.parameters.iter().filter(|it| it.is_required).map(|it| it.name));
        json!({
            "name": self.name, "description": self.description,
            "inputSchema": {"type": "object", "properties": properties, "required": required, "additionalProperties": false},
            "annotations": {"readOnlyHint": self.kind != ToolKind::Deploys},
        })
    }

    pub(super) fn reads_files(&self) -> bool {
        self.parameters.iter().any(|parameter| parameter.name == FILES.name)
    }

    /// The arguments of ctl, or what is wrong with those of the call.
    pub(super) fn words(&self, arguments: &Value) -> Result<Vec<String>, String> {
        if !arguments.is_object() && !arguments.is_null() {
            return Err("the arguments must be an object".to_owned());
        }
        let of_service = arguments["service"].as_str().and_then(|name| name.split_once('/'));
        if of_service.zip(arguments["project"].as_str()).is_some_and(|((own, _), project)| own != project) {
            return Err("`service` belongs to another project than `project`".to_owned());
        }
        let names = Vec::from_iter(self.parameters.iter().map(|parameter| parameter.name));
        if let Some(other) = arguments.as_object().into_iter().flat_map(Map::keys).find(|it| !names.contains(&&***it)) {
            return Err(format!("`{}` has no argument `{other:.40}`; it has {}", self.name, names.join(", ")));
        }
        let (mut words, mut operands) =
            (Vec::from_iter(self.command.split_whitespace().map(str::to_owned)), Vec::new());
        for parameter in self.parameters {
            let values =
                parameter.values(&arguments[parameter.name]).map_err(|why| format!("`{}` {why}", parameter.name))?;
            match (parameter.flag, parameter.value) {
                ("", _) => operands.extend(values),
                (flag, Switch) => words.extend(values.iter().map(|_| format!("--{flag}"))),
                (flag, _) => words.extend(values.iter().map(|value| format!("--{flag}={value}"))),
            }
        }
        Ok([words, vec!["--".to_owned()], operands].concat())
    }
}

impl Parameter {
    fn schema(&self) -> Value {
        let mut schema = match self.value {
            Text => json!({"type": "string"}),
            Texts => json!({"type": "array", "items": {"type": "string"}}),
            Number => json!({"type": "integer"}),
            Switch => json!({"type": "boolean"}),
        };
        schema["description"] = self.description.into();
        self.default.inspect(|default| schema["default"] = (*default).into());
        schema
    }

    /// Models often send an empty string for an argument that they do not use.
    fn values(&self, given: &Value) -> Result<Vec<String>, String> {
        let text = |value: &Value| match value.as_str() {
            Some(text) if text.len() <= VALUE_MAX_BYTES && !text.contains('\0') => Ok(text.to_owned()),
            _ => Err(format!("must be a string of up to {VALUE_MAX_BYTES} bytes")),
        };
        match (self.value, given) {
            _ if (given.is_null() || given == "") && self.is_required => Err("is required".to_owned()),
            _ if given.is_null() || given == "" => Ok(Vec::from_iter(self.default.map(|number| number.to_string()))),
            (Text, _) => text(given).map(|text| vec![text]),
            (Texts, Value::Array(items)) if items.len() <= VALUES_MAX => items.iter().map(text).collect(),
            (Texts, _) => Err(format!("must be an array of up to {VALUES_MAX} strings")),
            (Number, _) if given.is_u64() => Ok(vec![given.to_string()]),
            (Number, _) => Err("must be a whole number, 0 or more".to_owned()),
            (Switch, Value::Bool(is_on)) => Ok(Vec::from_iter(is_on.then(String::new))),
            (Switch, _) => Err("must be true or false".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Args;

    #[test]
    fn the_list_is_short() {
        assert!(json!({"tools": list(true)}).to_string().len() < 8_000);
        assert_eq!((list(true).len(), list(false).len()), (10, 7));
    }

    #[test]
    fn each_tool_is_a_command_and_no_value_becomes_a_flag() {
        for tool in TOOLS.iter().filter(|tool| tool.kind != ToolKind::Manual) {
            let sample = |parameter: &Parameter| match parameter.value {
                Text if ["since", "until"].contains(&parameter.name) => json!("5m"),
                Text => json!("--context=admin"),
                Texts => json!(["--socket=/a", "--prune"]),
                Number => json!(3),
                Switch => json!(true),
            };
            let words = tool.words(&tool.parameters.iter().map(|it| (it.name, sample(it))).collect()).unwrap();
            let parsed = Args::of_words(["ctl", "--context=own"].into_iter().chain(words.iter().map(String::as_str)));
            let parsed = parsed.unwrap_or_else(|error| panic!("{words:?}: {error}"));
            assert_eq!(parsed.target.context.as_deref(), Some("own"), "{words:?}");
            assert!(!format!("{:?}", parsed.command).contains("prune: true"), "{words:?}");
        }
    }

    #[test]
    fn wrong_arguments_are_named() {
        let refusal = |name, arguments| TOOLS.iter().find(|it| it.name == name).unwrap().words(&arguments).unwrap_err();
        assert_eq!(refusal("apply", json!({"project": "shop"})), "`present_release` is required");
        assert!(refusal("apply", json!({"prune": true})).starts_with("`apply` has no argument `prune`"));
        assert!(refusal("logs", json!({"name": "web", "tail": -1})).starts_with("`tail` must be a whole number"));
        assert!(refusal("why", json!({"name": "x".repeat(VALUE_MAX_BYTES + 1)})).contains("must be a string"));
        assert!(refusal("check", json!({"files": vec!["a"; VALUES_MAX + 1]})).contains("must be an array"));
        assert_eq!(refusal("status", json!([])), "the arguments must be an object");
    }
}
