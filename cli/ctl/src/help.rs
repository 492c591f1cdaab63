//! Sorts the commands in `ctl --help` into groups, which clap cannot do by itself.

use clap::{Command, CommandFactory};

use crate::args::Args;

pub const GROUPS: &[(&str, &[&str])] = &[
    ("Every day", &["apply", "plan", "ps", "logs", "why", "exec", "run", "restart", "rollout", "console"]),
    (
        "Deploy",
        &[
            "check",
            "config",
            "env",
            "source",
            "preview",
            "build",
            "pull",
            "update-images",
            "delete",
            "hand-back",
            "dev",
        ],
    ),
    ("Inspect", &["get", "describe", "events", "top", "dns"]),
    ("Services and containers", &["scale", "stop", "start", "attach", "cp", "port-forward"]),
    ("Data and backups", &["volume", "backup", "secret", "registry"]),
    ("HTTPS and monitoring", &["gateway", "alert", "export"]),
    ("Hosts", &["cluster", "node", "server", "rebalance", "doctor"]),
    ("Access", &["context", "token", "operator", "permission", "quota", "mcp"]),
    ("Other", &["completion", "schema", "version"]),
];

const LIST_COLUMNS: usize = 80;

/// The command line, with a help page that lists the commands by group.
pub fn grouped() -> Command {
    let ctl = Args::command();
    let header = *ctl.get_styles().get_header();
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n".to_owned();
    for (title, names) in GROUPS {
        let members = names.iter().filter_map(|name| ctl.find_subcommand(name)).cloned().enumerate();
        let list = Command::new("ctl")
            .subcommands(members.map(|(order, member)| member.display_order(order)))
            .disable_help_subcommand(true)
            .term_width(LIST_COLUMNS)
            .help_template("{subcommands}")
            .render_help();
        template += &format!("{header}{title}:{header:#}\n{}\n", list.ansi());
    }
    ctl.help_template(format!("{template}{header}Options:{header:#}\n{{options}}{{after-help}}"))
}
