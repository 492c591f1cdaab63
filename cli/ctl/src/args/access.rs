//! Who may join and operate a cluster: `token`, `operator` and `context`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand, ValueEnum};
use proto::roles::ScopedRole;

use super::options::ListArgs;
use crate::time::parse_duration;

#[derive(Debug, ClapArgs)]
#[command(after_help = TOKEN_HELP, arg_required_else_help = true)]
pub struct TokenArgs {
    #[command(subcommand)]
    pub command: TokenCommand,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it; the token is shown only once
    #[command(after_help = TOKEN_CREATE_HELP)]
    Create(TokenCreateArgs),
    /// List tokens with their makers and last uses, without their secrets
    List(ListArgs),
    /// Revoke a token so that it can no longer be used
    Revoke(TokenRevokeArgs),
}

/// The kinds of token that can be created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Joining {
    /// A host that runs containers.
    Agent,
    /// A person or program that operates the cluster.
    Operator,
    /// A member of the control plane.
    Server,
    /// A program that calls the API or reads the metrics.
    Program,
}

#[derive(Debug, ClapArgs)]
pub struct TokenCreateArgs {
    /// The kind of token: agent, operator or server for a join token, or program for an API token
    #[arg(value_enum, hide_possible_values = true)]
    pub kind: Joining,
    /// How many times the token can be used to join
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub uses: u32,
    /// How long the token is valid [default: 1h, or 365d for a program token]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub expires: Option<Duration>,
    /// Write the cluster's CA certificate to this file, for verifying the servers
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<std::path::PathBuf>,
    /// The role: an admin manages the cluster, a deployer changes projects and runs commands in their containers, and a
    /// viewer has read-only access. Repeat it for several projects [default: viewer; a program token without a role can
    /// only read metrics]
    #[arg(long, value_name = "ROLE[:PROJECT]", add = super::options::role_names())]
    pub role: Vec<ScopedRole>,
    /// Restrict a deployer or viewer to this project [default: all projects]
    #[arg(long, short, value_name = "NAME")]
    pub project: Option<String>,
    /// The name of the operator or program [default: a generated name]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

#[derive(Debug, ClapArgs)]
pub struct TokenRevokeArgs {
    /// The token's id, as shown by `ctl token list`
    pub id: String,
    /// Also revoke the tokens that were made with this one, without asking
    #[arg(long)]
    pub tokens: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = OPERATOR_HELP, arg_required_else_help = true)]
pub struct OperatorArgs {
    #[command(subcommand)]
    pub command: OperatorCommand,
}

#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// List operators and their roles
    List(ListArgs),
    /// Revoke an operator's certificate, console links and sessions
    Revoke(OperatorRevokeArgs),
}

#[derive(Debug, ClapArgs)]
pub struct OperatorRevokeArgs {
    /// The operator's name, as shown by `ctl operator list`
    pub name: String,
    /// Also revoke the tokens that the operator made or joined with, without asking
    #[arg(long)]
    pub tokens: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = CONTEXT_HELP, arg_required_else_help = true)]
pub struct ContextArgs {
    #[command(subcommand)]
    pub command: ContextCommand,
}

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Join a cluster as an operator, with a token
    #[command(after_help = CONTEXT_ADD_HELP)]
    Add(ContextAddArgs),
    /// Set the default context
    Use(ContextNameArgs),
    /// List contexts
    List(ListArgs),
    /// Delete a context and its key
    Remove(ContextNameArgs),
}

#[derive(Debug, ClapArgs)]
pub struct ContextAddArgs {
    /// A name for the context
    pub name: String,
    /// The cluster's servers, separated by commas; the default port is 7420
    #[arg(long, value_name = "HOST[:PORT]", required = true, value_delimiter = ',')]
    pub server: Vec<String>,
    /// File with the join token, `-` for standard input [default: the variable WHERRY_TOKEN]
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
}

/// Arguments of `ctl context use` and `ctl context remove`.
#[derive(Debug, ClapArgs)]
pub struct ContextNameArgs {
    /// The context, as shown by `ctl context list`
    pub name: String,
}

const TOKEN_HELP: &str = "\
EXAMPLES
  ctl token create agent       let one host join within the next hour
  ctl token create operator --role deployer --project shop --name alice
  ctl token list
  ctl token revoke 4f1d2c3b5a697887";

const TOKEN_CREATE_HELP: &str = "\
EXAMPLES
  ctl token create agent > token
  ctl token create agent --uses 20 --expires 1d
  ctl token create server > token
  ctl token create operator --role admin --name alice > token
  ctl token create operator --role deployer:staging --role viewer:shop > token
  ctl token create program --role deployer --project shop --ca-file ca.pem

To use a token, copy its file to the other machine, and run this command there:
  agent token:     wherry agent --join SERVER:7421 --token-file token
  operator token:  ctl context add prod --server SERVER --token-file token
  server token:    wherry orchestrator --listen IP --join SERVER:7421 \\
                       --token-file token

Keep the token secret until it is used up or has expired.";

const OPERATOR_HELP: &str = "\
EXAMPLES
  ctl operator list
  ctl operator revoke alice
  ctl operator revoke alice --tokens    also revoke the tokens that she made";

const CONTEXT_HELP: &str = "\
EXAMPLES
  ctl context add prod --server 10.0.0.1,10.0.0.2 --token-file token
  ctl context use prod
  ctl --context prod ps";

const CONTEXT_ADD_HELP: &str = "\
The private key is generated on this machine and never leaves it. The token is
exchanged for a certificate that is valid for 30 days. ctl renews the
certificate when you use the context. After 30 days without use, add the
context again with a new token; the private key is reused.

To change the addresses of an existing context, add it again without a token.

EXAMPLES
  ctl context add prod --server 10.0.0.1,10.0.0.2 --token-file token
  ssh host-a ctl token create operator --name alice \\
    | ctl context add prod --server host-a --token-file -";
