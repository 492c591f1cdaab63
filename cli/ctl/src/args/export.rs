//! The command line of `ctl export`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::export::{SAMPLE_ALL_PPM, Signal};

use super::project::SettingsListArgs;
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = EXPORT_HELP, arg_required_else_help = true)]
pub struct ExportArgs {
    #[command(subcommand)]
    pub command: ExportCommand,
}

#[derive(Debug, Subcommand)]
pub enum ExportCommand {
    /// Start sending telemetry to a receiver that accepts OTLP over HTTP
    Add(Box<ExportAddArgs>),
    /// List the exports, with their errors and the amount of dropped data
    #[command(alias = "ls")]
    List(SettingsListArgs),
    /// Remove an export, and discard its unsent data
    #[command(alias = "rm")]
    Remove {
        /// The export, as shown by `ctl export list`
        name: String,
    },
}

#[derive(Debug, ClapArgs)]
#[command(after_help = EXPORT_HELP)]
pub struct ExportAddArgs {
    /// A name for the export
    pub name: String,
    /// The receiver's base URL. If the URL ends in /v1/logs, /v1/metrics or /v1/traces, only that kind of data is sent
    #[arg(value_name = "URL")]
    pub url: String,
    /// Send only this project's data [default: data of the whole cluster]
    #[arg(long, short, value_name = "NAME", add = NameKind::Projects)]
    pub project: Option<String>,
    /// The kinds of data to send [default: logs,events,metrics,traces]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = signal)]
    pub signals: Vec<Signal>,
    /// The percentage of gateway requests to trace [default: 1]
    #[arg(long = "sample", value_name = "PERCENT", value_parser = parts_per_million)]
    pub sample_ppm: Option<u32>,
    /// Send the lines of a stack trace as one log record
    #[arg(long)]
    pub multiline: bool,
    /// Exclude this service's data; can be repeated. With --replace, an empty value removes all exclusions
    #[arg(long, value_name = "PROJECT/SERVICE")]
    pub exclude: Vec<String>,
    /// A header for every request; can be repeated. For secrets, use --headers-from
    #[arg(long, value_name = "NAME=VALUE")]
    pub header: Vec<String>,
    /// Read headers from a file, or from standard input with `-`: one `NAME: VALUE` or `NAME=VALUE` on each line
    #[arg(long, value_name = "FILE")]
    pub headers_from: Option<PathBuf>,
    /// Trust the CA certificates in this PEM file instead of the hosts' system certificates
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Sign requests for AWS, with the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "REGION/SERVICE")]
    pub aws_sigv4: Option<String>,
    /// Replace an existing export with the same name. The values of --signals, --sample and --exclude are kept unless
    /// you set them again. Unsent data is kept if the new settings still include it
    #[arg(long)]
    pub replace: bool,
    /// Do not test the receiver before adding the export
    #[arg(long)]
    pub no_check: bool,
}

fn signal(word: &str) -> Result<Signal, &'static str> {
    Signal::ALL
        .into_iter()
        .find(|signal| signal.name() == word.trim())
        .ok_or("expected logs, events, metrics or traces")
}

fn parts_per_million(percent: &str) -> Result<u32, &'static str> {
    let number = percent.trim_end_matches('%').parse::<f64>().ok();
    let number = number.filter(|number| *number == 0.0 || (0.0001..=100.0).contains(number));
    let number = number.ok_or("expected a percentage from 0.0001 to 100, or 0")?;
    Ok((number / 100.0 * f64::from(SAMPLE_ALL_PPM)).round() as u32)
}

const EXPORT_HELP: &str = "\
EXAMPLES
  ctl export add otel http://10.0.0.5:4318
  ctl export add loki https://loki.example.com/otlp --signals logs,events \\
      --project shop --headers-from headers.txt
  ctl export list";
