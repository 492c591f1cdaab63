//! Turns the options of `ctl source add` and `set` into a request, and says what a replacement would drop.

use std::path::{Path, PathBuf};

use proto::git_refs::{DEFAULT_REF, TAGS, USUAL_BRANCH, tag_pattern};
use proto::hint::CommandLine;
use proto::source::GitUrl;
use proto::states::ForgeKind;
use proto::{command, v1};

use crate::args::SourceOptionArgs;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::Terminal;
use crate::stored;

/// For a whole `known_hosts`. The servers have the exact limits.
const FILE_MAX_BYTES: usize = 400 << 10;

/// The options that are lists, by their names on the command line.
pub(super) fn lists(options: &mut v1::SourceOptions) -> [(&'static str, &mut Vec<String>); 7] {
    let v1::SourceOptions { files, profiles, directory_modes, submodules, ignored_paths, checks, hosts, .. } = options;
    [
        ("file", files),
        ("profile", profiles),
        ("directory", directory_modes),
        ("submodule", submodules),
        ("ignore", ignored_paths),
        ("wait-for", checks),
        ("host", hosts),
    ]
}

/// In the same order.
fn given_lists(args: &SourceOptionArgs) -> [&Vec<String>; 7] {
    [&args.file, &args.profile, &args.directories, &args.submodule, &args.ignore, &args.wait_for, &args.host]
}

/// Puts what `args` gives over `options`.
pub(super) fn request(
    project: &str,
    mut options: v1::SourceOptions,
    args: &SourceOptionArgs,
) -> Result<v1::PutSourceRequest, Failure> {
    let files = [&args.token_file, &args.status_token_file, &args.ca, &args.host_key_file];
    if files.iter().filter(|file| file.as_deref() == Some(Path::new("-"))).count() > 1 {
        return Err(Failure::usage("only one option can read standard input"));
    }
    let [token, status_token, ca, host_keys] = files.map(read);
    for ((_, list), given) in
        lists(&mut options).into_iter().zip(given_lists(args)).filter(|(_, given)| !given.is_empty())
    {
        list.clone_from(given);
    }
    let texts = [&mut options.branch, &mut options.directory, &mut options.forge, &mut options.api_url];
    for (text, given) in texts.into_iter().zip([&args.branch, &args.path, &args.forge, &args.api_url]) {
        given.iter().for_each(|given| text.clone_from(given));
    }
    args.tag.iter().for_each(|pattern| options.branch = format!("{TAGS}{pattern}"));
    options.prune = args.prune || options.prune && !args.no_prune;
    Ok(v1::PutSourceRequest {
        request: None,
        project: project.to_owned(),
        options: Some(options),
        token: token?,
        status_token: status_token?,
        ca: ca?,
        host_keys: host_keys?,
        allow_http: args.allow_http,
        replace: false,
    })
}

fn read(file: &Option<PathBuf>) -> Result<String, Failure> {
    let Some(path) = file else { return Ok(String::new()) };
    let bytes = stored::read_file(Path::new(""), path, FILE_MAX_BYTES)?;
    Ok(crate::token_text::decoded(&bytes)?.trim().to_owned())
}

/// An older server would ignore the newer options.
pub(super) async fn send(
    terminal: &mut Terminal,
    client: &Client,
    mut request: v1::PutSourceRequest,
) -> Result<v1::PutSourceResponse, Failure> {
    let options = request.options.get_or_insert_default();
    let is_new = options.prune
        || tag_pattern(&options.branch).is_some()
        || [&options.submodules, &options.ignored_paths, &options.hosts].iter().any(|list| !list.is_empty());
    if (is_new || options.branch.is_empty()) && !can_prune(client, &request.project).await? {
        if is_new {
            let why =
                "this cluster is too old for --prune, --submodule, --ignore, --host and --tag; nothing was changed";
            return Err(Failure::refused(why).hint("upgrade it with `ctl cluster upgrade`"));
        }
        options.branch = USUAL_BRANCH.to_owned();
    }
    let answer = client.call(request).await?;
    terminal.notes(&answer.notes);
    Ok(answer)
}

pub(super) async fn can_prune(client: &Client, project: &str) -> Result<bool, Failure> {
    Ok(client
        .deployment(project)
        .await?
        .is_some_and(|answer| answer.state_version >= proto::compat::versions::UNATTENDED))
}

/// Leaves out the forge and the API's URL if they follow from the repository's URL.
pub(super) fn without_inferred(mut options: v1::SourceOptions) -> v1::SourceOptions {
    if let Some((url, kind)) = options.url.parse::<GitUrl>().ok().zip(ForgeKind::parse(&options.forge)) {
        if options.api_url == url.usual_api_url(kind) {
            options.api_url.clear();
        }
        if url.known_forge() == Some(kind) {
            options.forge.clear();
        }
    }
    options
}

/// The `present` options that `args` does not give again.
pub(super) fn dropped(present: v1::SourceOptions, args: &SourceOptionArgs) -> Vec<CommandLine> {
    let (mut present, mut all) = (without_inferred(present), Vec::new());
    let (name, branch) = tag_pattern(&present.branch).map_or(("branch", &*present.branch), |pattern| ("tag", pattern));
    let branch = if [USUAL_BRANCH, DEFAULT_REF].contains(&branch) { "" } else { branch };
    let followed = args.branch.clone().or(args.tag.clone());
    let texts = [(name, branch, &followed), ("path", &present.directory, &args.path)];
    let texts = texts
        .into_iter()
        .chain([("forge", &*present.forge, &args.forge), ("api-url", &present.api_url, &args.api_url)]);
    let option = |name: &str, value: &str| command!("--{} {}", name, value);
    all.extend(
        texts.filter(|(_, was, given)| !was.is_empty() && given.is_none()).map(|(name, was, _)| option(name, was)),
    );
    all.extend((present.prune && !args.prune && !args.no_prune).then(|| command!("--prune")));
    for ((name, was), given) in lists(&mut present).into_iter().zip(given_lists(args)) {
        all.extend(was.iter().filter(|value| !given.contains(value)).map(|value| option(name, value)));
    }
    all
}
