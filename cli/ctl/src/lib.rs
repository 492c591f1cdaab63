//! ctl, the command line client that runs Compose files on a cluster.
//!
//! `args` defines the command line, `command/` has one module per command, `client` calls the API, `output/` formats, and
//! `complete/` does tab completion. The crate `compose` turns Compose files into a spec. `dev/`, the one-node
//! cluster, exists on Linux only.

mod archive;
pub mod args;
#[cfg(test)]
mod args_tests;
mod bare_dockerfile;
mod checkout;
pub mod client;
pub mod command;
#[cfg(test)]
mod command_reference;
pub mod complete;
mod compose_search;
mod confined_builds;
mod confinement;
pub mod context;
#[cfg(target_os = "linux")]
pub mod dev;
pub mod exit;
mod founder;
mod help;
#[cfg(target_os = "linux")]
pub mod host;
pub mod host_report;
mod leading_options;
pub mod manifest_loader;
pub mod manual;
pub mod moment;
pub mod name;
pub mod notice;
pub mod output;
pub mod paths;
mod platform;
mod preview_hosts;
mod preview_loader;
mod preview_port;
mod private_file;
#[cfg(target_os = "linux")]
pub mod process;
mod remote;
pub mod session;
pub mod ship;
mod source_options;
#[cfg(target_os = "linux")]
mod source_step;
mod stored;
pub mod time;
pub mod token_text;
mod tty;
mod unknown;
pub mod wait;

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches};
use proto::command;
use proto::v1::LifecycleAction;

use args::{
    Args, ClusterCommand, Command, ContextCommand, DnsCommand, NodeCommand, OperatorCommand, ServerCommand,
    TokenCommand,
};
use exit::{Exit, Failure};
use output::Terminal;
use output::style::{BAD, BOLD, paint};
use session::Session;

/// Runs ctl with the given argv and returns its exit code.
pub fn main(words: Vec<OsString>) -> ExitCode {
    proto::panics::abort_except_on(Some(proto::panics::TERMINAL_THREAD));
    #[cfg(target_os = "linux")]
    if let [_, step, disk, memory] = words.as_slice()
        && step == proto::source::STEP_COMMAND
    {
        return source_step::main(disk.as_ref(), memory.as_ref());
    }
    if let Some(shell) = std::env::var_os(complete::SHELL_VARIABLE).filter(|shell| !shell.is_empty()) {
        return complete(&shell.to_string_lossy(), &words);
    }
    let refuse = |failure: Failure| {
        report(&mut Terminal::of_process(), &failure);
        ExitCode::from(failure.exit)
    };
    let project_of = |files: &args::ManifestArgs| -> Result<String, Failure> {
        manifest_loader::project_of(&Session::of_process(args::Target::default())?, files)
    };
    let words = match leading_options::move_behind_verb(words, project_of) {
        Ok(words) => words,
        Err(failure) => return refuse(failure),
    };
    let parsed = Args::command().try_get_matches_from(&words);
    let (args, result) = match parsed.and_then(|all| Ok((Args::from_arg_matches(&all)?, args::results::asked(&all)))) {
        Ok(parsed) => parsed,
        Err(error) => match unknown::explain(&words, error) {
            Ok(failure) => return refuse(failure),
            Err(error) => return usage(&with_grouped_help(&words, error)),
        },
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return refuse(Failure::refused(format!("ctl cannot start: {error}"))),
    };
    let exit = match Session::of_process(args.target.clone()) {
        Ok(mut session) if let Some(result) = &result => {
            runtime.block_on(Box::pin(run_for_result(&mut session, &args.command, result)))
        }
        Ok(mut session) => runtime.block_on(Box::pin(run_and_report(&mut session, &args.command))),
        Err(failure) => {
            report(&mut Terminal::of_process(), &failure);
            failure.exit
        }
    };
    // Do not wait for a thread that may still be blocked on standard input.
    runtime.shutdown_background();
    exit.into()
}

/// The groups are rendered only when help is shown, so that other calls do not pay for them.
fn with_grouped_help(words: &[OsString], error: clap::Error) -> clap::Error {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            help::grouped().try_get_matches_from(words).err().unwrap_or(error)
        }
        _ => error,
    }
}

/// Runs a command and prints its failure, if any.
pub async fn run_and_report(session: &mut Session, command: &Command) -> Exit {
    let ended = run(session, command).await;
    ended.unwrap_or_else(|failure| {
        wait::report::failure(&mut session.terminal, command, &failure);
        report(&mut session.terminal, &failure);
        failure.exit
    })
}

/// The same for a command whose `-o` comes from `args::results`.
async fn run_for_result(session: &mut Session, command: &Command, result: &args::results::AskedResult) -> Exit {
    (session.terminal.collected, session.terminal.out_is_terminal) = (Some(String::new()), false);
    let ended = Box::pin(run(session, command)).await;
    let output = session.terminal.collected.take().unwrap_or_default();
    wait::report::result(&mut session.terminal, result, &output, &ended);
    ended.unwrap_or_else(|failure| {
        report(&mut session.terminal, &failure);
        failure.exit
    })
}

/// The command's `--since` and `--until`.
fn period_of(command: &Command) -> [Option<&moment::Moment>; 2] {
    match command {
        Command::Logs(args) => [args.since.as_ref(), args.until.as_ref()],
        Command::Top(args) => [args.since.as_ref(), args.until.as_ref()],
        Command::Why(args) => [args.since.as_ref(), None],
        Command::Events(args) => [args.since.as_ref(), None],
        Command::Get(args) => [args.since.as_ref(), None],
        _ => [None, None],
    }
}

pub async fn run(session: &mut Session, command: &Command) -> Result<Exit, Failure> {
    session.terminal.notes(period_of(command).into_iter().flatten().filter_map(|moment| moment.note.as_ref()));
    match command {
        #[cfg(target_os = "linux")]
        Command::Dev(args) => Box::pin(command::dev::run(session, args)).await,
        #[cfg(not(target_os = "linux"))]
        Command::Dev(_) => Err(Failure::needs_linux()),
        Command::Apply(args) => Box::pin(command::apply::run(session, args)).await,
        Command::Check(args) => Box::pin(command::check::run(session, args)).await,
        Command::Config(args) => Box::pin(command::config::run(session, args)).await,
        Command::Plan(args) => Box::pin(command::plan::run(session, args)).await,
        Command::Build(args) => Box::pin(command::build::run(session, args)).await,
        Command::UpdateImages(args) => Box::pin(command::update_images::run(session, args)).await,
        Command::Pull(args) => Box::pin(command::pull::run(session, args)).await,
        Command::Console(args) => Box::pin(command::console::run(session, args)).await,
        Command::Export(args) => Box::pin(command::export::run(session, &args.command)).await,
        Command::Source(args) => Box::pin(command::source::run(session, &args.command)).await,
        Command::Preview(args) => Box::pin(command::preview::run(session, &args.command)).await,
        Command::Alert(args) => Box::pin(command::alert::run(session, &args.command)).await,
        Command::Registry(args) => Box::pin(command::registry::run(session, &args.command)).await,
        Command::Env(args) => Box::pin(command::env::run(session, &args.command)).await,
        Command::Secret(args) => Box::pin(command::secret::run(session, &args.command)).await,
        Command::Quota(args) => Box::pin(command::quota::run(session, &args.command)).await,
        Command::Permission(args) => Box::pin(command::permission::run(session, &args.command)).await,
        Command::Get(args) => Box::pin(command::get::run(session, args)).await,
        Command::Ps(args) => Box::pin(command::get::ps(session, args)).await,
        Command::Describe(args) => Box::pin(command::describe::run(session, args)).await,
        Command::Why(args) => command::why::run(session, args).await,
        Command::Events(args) => command::events::run(session, args).await,
        Command::Logs(args) => Box::pin(command::logs::run(session, args)).await,
        Command::Exec(args) => Box::pin(command::exec::run(session, args)).await,
        Command::Attach(args) => Box::pin(command::exec::attach(session, args)).await,
        Command::Cp(args) => Box::pin(command::cp::run(session, args)).await,
        Command::PortForward(args) => Box::pin(command::port_forward::run(session, args)).await,
        Command::Run(args) => Box::pin(command::run::run(session, args)).await,
        Command::Top(args) => Box::pin(command::top::run(session, args)).await,
        Command::Restart(args) => Box::pin(command::lifecycle::run(session, args, LifecycleAction::Restart)).await,
        Command::Stop(args) => Box::pin(command::lifecycle::stop(session, args)).await,
        Command::Start(args) => Box::pin(command::lifecycle::run(session, args, LifecycleAction::Start)).await,
        Command::Scale(args) => Box::pin(command::scale::run(session, args)).await,
        Command::Rollout(args) => Box::pin(command::rollout::run(session, args)).await,
        Command::Delete(args) => Box::pin(command::delete::run(session, args)).await,
        Command::Token(args) => match &args.command {
            TokenCommand::Create(create) => command::token::create(session, create).await,
            TokenCommand::List(list) => command::token::list(session, list.output).await,
            TokenCommand::Revoke(revoke) => command::token::revoke(session, revoke).await,
        },
        Command::Operator(args) => match &args.command {
            OperatorCommand::List(list) => command::operator::list(session, list.output).await,
            OperatorCommand::Revoke(revoke) => command::operator::revoke(session, revoke).await,
        },
        Command::Server(args) => match &args.command {
            ServerCommand::Backup(backup) => Box::pin(command::server::backup::run(session, backup)).await,
            #[cfg(target_os = "linux")]
            ServerCommand::Restore(args) => Box::pin(command::cluster::restore::from_backup(session, args)).await,
            #[cfg(target_os = "linux")]
            ServerCommand::Recover(args) => Box::pin(command::cluster::restore::recover(session, args)).await,
            #[cfg(not(target_os = "linux"))]
            ServerCommand::Restore(_) | ServerCommand::Recover(_) => Err(Failure::needs_linux()),
            ServerCommand::Promote(one) => command::server::promote(session, &one.server).await,
            ServerCommand::Remove(one) => command::server::remove(session, &one.server).await,
        },
        Command::Node(args) => match &args.command {
            NodeCommand::Drain(drain) => Box::pin(command::node::drain::run(session, drain)).await,
            NodeCommand::Activate(names) => command::node::drain::activate(session, &names.nodes).await,
            NodeCommand::ConfirmLost(names) => command::node::confirm_lost(session, &names.nodes).await,
            NodeCommand::Label(label) => command::node::label(session, label).await,
            NodeCommand::Revoke(revoke) => command::node::revoke(session, &revoke.node).await,
            NodeCommand::Remove(remove) => command::node::remove(session, remove).await,
        },
        Command::Gateway(args) => Box::pin(command::gateway::run(session, &args.command)).await,
        Command::Rebalance(args) => command::node::drain::rebalance(session, args).await,
        Command::Volume(args) => Box::pin(command::volume::run(session, &args.command)).await,
        Command::Backup(args) => Box::pin(command::backup::run(session, &args.command)).await,
        Command::HandBack(args) => Box::pin(command::take_over::hand_back(session, args)).await,
        Command::Hosts(args) => match &args.command {
            ClusterCommand::Init(init) if let Some(destination) = &init.destination => {
                Box::pin(command::cluster::set_up::init(session, destination, init)).await
            }
            ClusterCommand::Add(add) => Box::pin(command::cluster::set_up::add(session, add)).await,
            ClusterCommand::Upgrade(upgrade) => Box::pin(command::cluster::upgrade::run(session, upgrade)).await,
            #[cfg(target_os = "linux")]
            ClusterCommand::Install(install) => command::cluster::install::install(session, install),
            #[cfg(target_os = "linux")]
            ClusterCommand::Uninstall(install) => {
                Box::pin(command::cluster::install::uninstall(session, install)).await
            }
            #[cfg(target_os = "linux")]
            ClusterCommand::Init(init) => Box::pin(command::cluster::local::init(session, init)).await,
            #[cfg(target_os = "linux")]
            ClusterCommand::Join(join) => Box::pin(command::cluster::local::join(session, join)).await,
            #[cfg(target_os = "linux")]
            ClusterCommand::ReleaseCommits(release) => {
                Box::pin(command::cluster::release_commits::run(session, release)).await
            }
            #[cfg(target_os = "linux")]
            ClusterCommand::Leave(leave) => Box::pin(command::cluster::leave::run(session, leave)).await,
            #[cfg(not(target_os = "linux"))]
            ClusterCommand::Init(_) => {
                let hint = "to set up a Linux host over SSH, run `ctl cluster init USER@HOST`";
                Err(Failure::refused(Failure::needs_linux().message).hint(hint))
            }
            #[cfg(not(target_os = "linux"))]
            ClusterCommand::Join(_)
            | ClusterCommand::Leave(_)
            | ClusterCommand::ReleaseCommits(_)
            | ClusterCommand::Install(_)
            | ClusterCommand::Uninstall(_) => Err(Failure::needs_linux()),
            ClusterCommand::Adopt(adopt) => Box::pin(command::cluster::adopt::run(session, adopt)).await,
            ClusterCommand::Settings(settings) => command::cluster::settings::run(session, settings).await,
            ClusterCommand::RotateKey(rotate) => command::cluster::rotate_key::run(session, rotate).await,
        },
        Command::Doctor(args) => Box::pin(command::doctor::run(session, args)).await,
        Command::Context(args) => match &args.command {
            ContextCommand::Add(add) => command::context::add(session, add).await,
            ContextCommand::Use(name) => command::context::choose(session, &name.name),
            ContextCommand::List(list) => command::context::list(session, list.output),
            ContextCommand::Remove(name) => command::context::remove(session, &name.name),
        },
        Command::Mcp(args) => Box::pin(command::mcp::run(session, args)).await,
        Command::Dns(args) => match &args.command {
            DnsCommand::Lookup(lookup) => command::dns::lookup(session, lookup).await,
        },
        Command::Completion(args) => command::completion::run(session, args),
        Command::Schema => command::schema::run(session),
        Command::ManPages { dir } => command::man_pages::run(session, dir),
        Command::Version(args) => command::version::run(session, args).await,
        // The usual hints mean the file of this directory, which may be another project.
        Command::Up(args) if !args.selection().is_empty() => {
            Err(elsewhere("up", &[command!("ctl apply {}", args.selection()).to_string().as_str()]))
        }
        Command::Down(args) if !args.selection().is_empty() => Err(elsewhere("down", &["ctl delete project PROJECT"])),
        Command::Up(_) => Err(elsewhere("up", &["ctl apply", "ctl dev"])),
        Command::Down(_) => Err(elsewhere("down", &["ctl delete -f compose.yaml", "ctl dev down"])),
        Command::Rm(_) => Err(elsewhere("rm", &["ctl delete service SERVICE", "ctl delete project PROJECT"])),
        Command::Ls(_) => Err(elsewhere("ls", &["ctl get projects", "ctl ps"])),
        Command::Status(_) => Err(elsewhere("status", &["ctl ps", "ctl why SERVICE"])),
        Command::Inspect(_) => Err(elsewhere("inspect", &["ctl describe NAME", "ctl why NAME"])),
    }
}

/// Handles a tab completion request. Prints no errors, which would garble the line being edited.
fn complete(shell: &str, words: &[OsString]) -> ExitCode {
    let dir = std::env::current_dir().ok();
    let written = complete::answer(shell, words, dir.as_deref()).and_then(|told| io::stdout().write_all(&told));
    if written.is_ok() { Exit::Done.into() } else { Exit::Refused.into() }
}

/// The error for a Docker-style command that ctl lacks, with the equivalents to use.
fn elsewhere(theirs: &'static str, ours: &[&str]) -> Failure {
    // The words are from our own table, and a value would be quoted as one argument.
    let theirs = command!("ctl {}", proto::hint::CommandLine::fill(theirs, &[]));
    Failure::usage(format!("there is no `{theirs}`")).hint(format!("use `{}`", ours.join("` or `")))
}

/// Prints clap's output: help and version to stdout, errors to stderr.
fn usage(error: &clap::Error) -> ExitCode {
    let printed = error.print();
    match (error.use_stderr(), printed) {
        (true, _) => Exit::Usage.into(),
        (false, _) => Exit::Done.into(),
    }
}

/// Prints a failure to stderr, with its details and hints.
pub fn report(terminal: &mut Terminal, failure: &Failure) {
    terminal.finish_notices();
    if failure.message.is_empty() {
        return;
    }
    for place in &failure.places {
        terminal.say_wrapped("", place);
    }
    terminal.say_wrapped(&paint(BAD, "error: "), failure.headline());
    for line in &failure.detail {
        terminal.say_wrapped("  ", line);
    }
    for hint in &failure.hints {
        terminal.say_wrapped(&paint(BOLD, "hint: "), hint);
    }
}
