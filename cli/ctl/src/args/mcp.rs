//! `ctl mcp`: tools for a coding assistant.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::roles::ScopedRole;

const DEFAULT_NAME: &str = "assistant";

#[derive(Debug, ClapArgs)]
#[command(after_help = MCP_HELP)]
pub struct McpArgs {
    #[command(subcommand)]
    pub command: Option<McpCommand>,
    /// The name of the assistant's own context
    #[arg(long, global = true, value_name = "NAME", default_value = DEFAULT_NAME)]
    pub name: String,
    /// The only directory from which the tools read files [default: the working directory]
    #[arg(long, global = true, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub enum McpCommand {
    /// Create an operator and a context for an assistant, and print the configuration for its client
    Setup {
        /// The role: a viewer reads, and a deployer can also apply and undo. Repeat it for several projects
        #[arg(long, value_name = "ROLE[:PROJECT]", default_value = "viewer", add = super::options::role_names())]
        role: Vec<ScopedRole>,
    },
}

const MCP_HELP: &str = "\
Without a command, `ctl mcp` speaks the Model Context Protocol on standard input
and output. The assistant's client starts it. It uses only the context that
`ctl mcp setup` has made, and the servers enforce that operator's roles.

EXAMPLES
  ctl mcp setup                let an assistant read all projects
  ctl mcp setup --role viewer:shop --role deployer:staging";
