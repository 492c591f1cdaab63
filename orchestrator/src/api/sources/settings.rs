//! Checks the parts of a `PutSource` request that need neither State nor a node.

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::id::ProjectName;
use proto::limits::PASSWORD_MAX_BYTES;
use proto::source::{GitUrl, SOURCE_NAME_MAX_BYTES, Scheme, directory_mode, is_branch, is_relative_path};
use proto::spec::DirectoryMode;
use proto::states::ForgeKind;
use proto::v1;
use tonic::Status;

use crate::api::refusal::wrong_field;
use crate::sources::status_name;

/// Of files, profiles, directory modes, checks, submodules, ignored paths and host keys.
const LIST_MAX: usize = 20;
const CA_MAX_BYTES: usize = 32 << 10;
/// An RSA key of 16 384 bits.
const HOST_KEY_MAX_BYTES: usize = 3_000;
const PLAIN_HTTP: &str = "uses plain HTTP, so anybody on the way can read the tokens and change the code";

fn require(holds: bool, field: &str, message: &str, hint: &str) -> Result<(), Status> {
    holds.then_some(()).ok_or_else(|| wrong_field(field, message, hint))
}

pub(super) fn check(
    project: &ProjectName,
    request: &v1::PutSourceRequest,
    options: &v1::SourceOptions,
) -> Result<GitUrl, Status> {
    let url: GitUrl = options.url.parse().map_err(|why: String| wrong_field("options.url", &why, ""))?;
    require(
        url.scheme != Scheme::Http || request.allow_http,
        "options.url",
        PLAIN_HTTP,
        "use HTTPS or SSH, or add --allow-http",
    )?;
    require(is_branch(&options.branch), "options.branch", "is not the name of a branch", "")?;
    let directory = &options.directory;
    let is_inside = |path: &str| is_relative_path(path) && path.split('/').all(|part| part != "..");
    require(
        directory.is_empty() || is_inside(directory),
        "options.directory",
        "must be a relative path in the repository",
        "",
    )?;
    let is_name = |name: &str| (1..=SOURCE_NAME_MAX_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    let is_mode = |text: &str| {
        is_name(text) && directory_mode(text).is_ok_and(|(path, mode)| path.is_some() || mode != DirectoryMode::Host)
    };
    let is_check = |name: &str| is_name(name) && name != status_name(project);
    let list = |field: &str, items: &[String], is_item: &dyn Fn(&str) -> bool, wanted: &str| {
        require(items.len() <= LIST_MAX, field, &format!("may have at most {LIST_MAX} items"), "")?;
        require(items.iter().all(|item| is_item(item)), field, &format!("must be {wanted}"), "")
    };
    list("options.files", &options.files, &is_relative_path, "relative paths in the repository")?;
    list("options.profiles", &options.profiles, &is_name, "names of profiles")?;
    let modes = "[PATH=]MODE with `send`, `fill` or `empty`, or PATH=host for a path that is on a node already";
    list("options.directory_modes", &options.directory_modes, &is_mode, modes)?;
    list("options.checks", &options.checks, &is_check, "names of checks other than the source's own status")?;
    list("options.ignored_paths", &options.ignored_paths, &is_inside, "relative paths in the repository")?;
    // The deploy key and the pinned host keys are those of the source's own server.
    let is_submodule = |text: &str| {
        text.parse().is_ok_and(|other: GitUrl| other.scheme == Scheme::Https || other.origin() == url.origin())
    };
    list("options.submodules", &options.submodules, &is_submodule, "URLs with HTTPS, or on the source's own server")?;
    for (field, token) in [("token", &request.token), ("status_token", &request.status_token)] {
        let is_token = token.len() <= PASSWORD_MAX_BYTES && token.bytes().all(|byte| byte.is_ascii_graphic());
        require(is_token, field, "must be one word of ASCII characters", "")?;
    }
    let is_ssh = url.scheme == Scheme::Ssh;
    require(
        !is_ssh || request.token.is_empty(),
        "token",
        "is not used with SSH, for which a deploy key is generated",
        "",
    )?;
    require(is_ssh || request.host_keys.is_empty(), "host_keys", "are used only with SSH", "")?;
    let ca = &request.ca;
    let is_pem = ca.contains("BEGIN CERTIFICATE") && !ca.contains("PRIVATE KEY") && ca.len() <= CA_MAX_BYTES;
    let wanted = format!("must be PEM certificates of at most {CA_MAX_BYTES} bytes, without a private key");
    require(ca.is_empty() || is_pem, "ca", &wanted, "")?;
    Ok(url)
}

/// The forge's kind and the URL of its API.
pub(super) fn forge(
    url: &GitUrl,
    options: &v1::SourceOptions,
    allow_http: bool,
) -> Result<(ForgeKind, String), Status> {
    let kind = if options.forge.is_empty() { url.known_forge() } else { ForgeKind::parse(&options.forge) };
    let kind = kind.ok_or_else(|| {
        wrong_field(
            "options.forge",
            "must be `github`, `gitlab` or `gitea` if there is a status token",
            "set it with --forge",
        )
    })?;
    let api = match options.api_url.as_str() {
        "" => url.usual_api_url(kind),
        given => given.trim_end_matches('/').to_owned(),
    };
    let scheme = format!("{api}/repos").parse::<GitUrl>().ok().filter(|api| api.user.is_none()).map(|api| api.scheme);
    require(scheme.is_some(), "options.api_url", "must be https://HOST/PATH", "")?;
    require(
        scheme == Some(Scheme::Https) || allow_http,
        "options.api_url",
        PLAIN_HTTP,
        "use HTTPS, or add --allow-http",
    )?;
    Ok((kind, api))
}

/// One `TYPE KEY` on each line, from public keys or from the lines of `ssh-keyscan`.
pub(super) fn host_keys(text: &str) -> Result<String, Status> {
    let key = |line: &str| {
        let words = Vec::from_iter(line.split_whitespace().take(3));
        let is_key = |pair: &&[&str]| {
            // A key begins with its type, after the length of that.
            let is_of_type = |key: Vec<u8>| key.get(4..).is_some_and(|rest| rest.starts_with(pair[0].as_bytes()));
            pair[1].len() <= HOST_KEY_MAX_BYTES && BASE64_STANDARD.decode(pair[1]).is_ok_and(is_of_type)
        };
        words.windows(2).find(is_key).map(|pair| pair.join(" ")).filter(|_| !line.starts_with('@'))
    };
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let keys = lines.map(key).collect::<Option<Vec<_>>>().filter(|keys| (1..=LIST_MAX).contains(&keys.len()));
    keys.map(|keys| keys.join("\n")).ok_or_else(|| {
        wrong_field("host_keys", &format!("must be 1 to {LIST_MAX} public keys, such as `ssh-ed25519 AAAA...`"), "")
    })
}
