//! Runs a build through BuildKit's `Solve` call, with its callback session and status stream.
//!
//! Called by `build_image`.

use super::files::Tree;
use super::progress::Progress;
use super::session::{Asked, FileService, RegistryAuth, SecretStore, SshAgents};
use super::{BuildEngine, BuildError, BuildLine, IMAGE_SCHEME, Logins, Recipe, familiar, frontend};
use bollard_buildkit_proto::moby::buildkit::secrets::v1::secrets_server::SecretsServer;
use bollard_buildkit_proto::moby::buildkit::v1::control_client::ControlClient;
use bollard_buildkit_proto::moby::buildkit::v1::sourcepolicy::{Policy, PolicyAction, Rule, Selector};
use bollard_buildkit_proto::moby::buildkit::v1::{
    CacheOptions, CacheOptionsEntry, ListWorkersRequest, SolveRequest, StatusRequest,
};
use bollard_buildkit_proto::moby::filesync::v1::auth_server::AuthServer;
use bollard_buildkit_proto::moby::filesync::v1::file_sync_server::FileSyncServer;
use bollard_buildkit_proto::moby::sshforward::v1::ssh_server::SshServer;
use futures_util::{StreamExt, TryStreamExt, stream};
use hyper_util::rt::TokioIo;
use proto_model::artifact::REGISTRY;
use proto_model::build::{BuildContext, BuildNetwork, BuildSpec, CacheEntry};
use proto_model::image_name::repository;
use shipping::engine::BuildSession;
use shipping::platform::LocalStream;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Server};

const CONTEXT: &str = "context";
const DOCKERFILE: &str = "dockerfile";
/// The gRPC methods that our session advertises to BuildKit.
const METHODS: [&str; 5] = [
    "/moby.filesync.v1.Auth/Credentials",
    "/moby.filesync.v1.FileSync/DiffCopy",
    "/moby.buildkit.secrets.v1.Secrets/GetSecret",
    "/moby.sshforward.v1.SSH/CheckAgent",
    "/moby.sshforward.v1.SSH/ForwardAgent",
];
/// Largest message read from BuildKit, in bytes: its own limit.
const MESSAGE_MAX: usize = 16 << 20;
/// Each line of `.dockerignore` arrives as a header, and the default of 16 KiB holds only some 250.
const HEADERS_MAX_BYTES: u32 = 1 << 20;
/// A step may be silent for any time, so the engine is asked this often whether it is still there.
const PROBE_EVERY: Duration = Duration::from_secs(30);
/// Generous, because a build can make its machine swap.
const PROBE_WITHIN: Duration = Duration::from_secs(600);
/// How long to wait for remaining status updates after the build has ended.
const LAST_WORDS: Duration = Duration::from_secs(3);

/// Runs the build and returns once the image is tagged. `texts`: in-memory files to add to the context.
pub(super) async fn solve(
    engine: &dyn BuildEngine,
    spec: &BuildSpec,
    (recipe, texts): (Option<Recipe>, Vec<(String, String)>),
    logins: Option<Arc<dyn Logins>>,
    say: &mut (dyn FnMut(BuildLine) + Send),
) -> Result<Vec<String>, BuildError> {
    let session = identity()?;
    let request = request(spec, recipe.as_ref(), &session);
    let syntax =
        recipe.as_ref().and_then(|recipe| frontend(&recipe.text)).filter(|_| !spec.is_confined).map(str::to_owned);
    let ended = CancellationToken::new();
    let _end = ended.clone().drop_guard();
    let stream = open_session(engine, spec, &session).await?;
    let files = trees(spec, recipe, texts);
    let (has_sent_git, asked) = (Arc::clone(&files.has_sent_git), Arc::clone(&files.asked));
    tokio::spawn(serve(stream, files, spec.clone(), RegistryAuth(logins), ended));
    let control = control(engine).await?;
    let mut progress = Progress::default();
    let solved = follow(control, request, &mut |news| progress.take(news, say)).await?;
    if has_sent_git.load(Ordering::Relaxed) {
        let text = "the build copies .git, so every commit or clone can change the image and replace its containers; \
                    add .git to .dockerignore unless the build needs it";
        say(BuildLine::Notice(crate::NoticeKind::CopiesGit, text.to_owned()));
    }
    let Err(status) = solved else { return Ok(used_paths(&asked.lock())) };
    if std::error::Error::source(&status).is_some() {
        return Err(BuildError::Broken(format!("the connection to the Docker Engine was lost: {}", status.message())));
    }
    let (step, tail) = progress.failure();
    let cause = cause(status.message(), syntax.as_deref().filter(|_| step.is_empty()));
    Err(BuildError::Failed { tag: spec.tag().to_owned(), cause, step, tail })
}

fn used_paths(asked: &[Asked]) -> Vec<String> {
    let of_context = || asked.iter().filter(|(tree, _)| tree == CONTEXT).map(|(_, paths)| paths);
    if of_context().any(Vec::is_empty) {
        return Vec::new();
    }
    Vec::from_iter(BTreeSet::from_iter(of_context().flatten().cloned().chain([".dockerignore".to_owned()])))
}

type BuildStatus = bollard_buildkit_proto::moby::buildkit::v1::StatusResponse;

/// Calls `Solve` and passes status updates to `take` until both the call and the status stream have ended.
async fn follow(
    control: ControlClient<Channel>,
    request: SolveRequest,
    take: &mut (dyn FnMut(BuildStatus) + Send),
) -> Result<Result<(), Status>, BuildError> {
    let about = StatusRequest { r#ref: request.r#ref.clone() };
    let (mut solver, mut watcher) = (control.clone(), control.clone());
    let mut hung = pin!(until_probe_times_out(move || {
        let mut control = control.clone();
        async move { control.list_workers(ListWorkersRequest::default()).await }
    }));
    let mut solving = pin!(async move { solver.solve(request).await.map(|_| ()) });
    let news = stream::once(async move { watcher.status(about).await.map(tonic::Response::into_inner) }).try_flatten();
    let mut news = pin!(news.take_while(|news| std::future::ready(news.is_ok())).fuse());
    let answer = loop {
        tokio::select! {
            Some(Ok(said)) = news.next() => take(said),
            answer = &mut solving => break answer,
            error = &mut hung => return Err(error),
        }
    };
    // Drain the status stream; BuildKit closes it after the last update.
    let rest = async {
        while let Some(Ok(said)) = news.next().await {
            take(said);
        }
    };
    let _ = tokio::time::timeout(LAST_WORDS, rest).await;
    Ok(answer)
}

/// Ends when a probe gets no answer. An error is an answer too: a lost connection ends the build by itself.
async fn until_probe_times_out<F: Future>(probe: impl Fn() -> F) -> BuildError {
    loop {
        tokio::time::sleep(PROBE_EVERY).await;
        if tokio::time::timeout(PROBE_WITHIN, probe()).await.is_err() {
            return BuildError::Broken(format!("the Docker Engine has not answered for {} s", PROBE_WITHIN.as_secs()));
        }
    }
}

fn identity() -> Result<String, BuildError> {
    let mut bytes = [0_u8; 16];
    getrandom::fill(&mut bytes).map_err(|e| BuildError::Broken(e.to_string()))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// Opens the connection for BuildKit's callbacks. The shared key is per context, so unchanged files are not resent.
async fn open_session(engine: &dyn BuildEngine, spec: &BuildSpec, id: &str) -> Result<LocalStream, BuildError> {
    let shared_key = proto_model::digest::short_hash(&format!("{:?}", spec.context));
    let session = BuildSession { id: id.to_owned(), shared_key, methods: METHODS.map(str::to_owned).into() };
    Ok(engine.connect(Some(&session)).await?)
}

async fn serve(stream: LocalStream, files: FileService, spec: BuildSpec, auth: RegistryAuth, ended: CancellationToken) {
    // BuildKit closes a session that does not answer gRPC health checks.
    let (_, health) = tonic_health::server::health_reporter();
    let served = Server::builder()
        .http2_max_header_list_size(HEADERS_MAX_BYTES)
        .add_service(health)
        .add_service(AuthServer::new(auth))
        .add_service(FileSyncServer::new(files))
        .add_service(SecretsServer::new(SecretStore(spec.secrets)))
        .add_service(SshServer::new(SshAgents(spec.ssh)))
        .serve_with_incoming_shutdown(
            stream::iter([Ok::<_, std::io::Error>(stream)]).chain(stream::pending()),
            ended.cancelled_owned(),
        );
    // If the session ends early, so does the build, and it says why.
    let _ = served.await;
}

async fn control(engine: &dyn BuildEngine) -> Result<ControlClient<Channel>, BuildError> {
    Ok(ControlClient::new(channel(engine).await?).max_decoding_message_size(MESSAGE_MAX))
}

pub(super) async fn channel(engine: &dyn BuildEngine) -> Result<Channel, BuildError> {
    let stream = engine.connect(None).await?;
    let mut stream = Some(TokioIo::new(stream));
    // The URI is ignored, as the stream is already open. No reconnect: a build dies with its connection.
    let connect = tower::service_fn(move |_: tonic::codegen::http::Uri| {
        std::future::ready(
            stream.take().ok_or_else(|| std::io::Error::other("the Docker Engine closed the connection")),
        )
    });
    let channel = Endpoint::from_static("http://engine.docker").connect_with_connector(connect).await;
    channel.map_err(|e| BuildError::Broken(proto_model::chain::in_one_line(&e)))
}

/// The files that the build may ask for.
fn trees(spec: &BuildSpec, recipe: Option<Recipe>, texts: Vec<(String, String)>) -> FileService {
    let mut trees = BTreeMap::new();
    if let BuildContext::Directory(root) = &spec.context {
        let texts = texts.into_iter().map(|(path, text)| (path, text.into_bytes())).collect();
        trees.insert(CONTEXT.to_owned(), Arc::new(Tree { root: Some(root.clone()), texts }));
    }
    for (name, context) in &spec.contexts {
        if let BuildContext::Directory(root) = context {
            trees.insert(local(name), Arc::new(Tree { root: Some(root.clone()), ..Tree::default() }));
        }
    }
    if let Some(recipe) = recipe {
        let ignore = recipe.ignore.map(|ignore| (format!("{}.dockerignore", recipe.name), ignore));
        let texts = ignore.into_iter().chain([(recipe.name, recipe.text.into_bytes())]).collect();
        trees.insert(DOCKERFILE.to_owned(), Arc::new(Tree { root: None, texts }));
    }
    FileService { trees, has_sent_git: Arc::default(), asked: Arc::default() }
}

/// Prefixes an additional context's name, so that it cannot clash with `context` or `dockerfile`.
fn local(name: &str) -> String {
    format!("context-{name}")
}

/// Builds the `Solve` request. `recipe` is `None` if the Dockerfile is part of a remote context.
fn request(spec: &BuildSpec, recipe: Option<&Recipe>, session: &str) -> SolveRequest {
    let mut entitlements: Vec<String> = spec.entitlements.iter().cloned().collect();
    if spec.network == BuildNetwork::Host && !spec.entitlements.contains("network.host") {
        entitlements.push("network.host".to_owned());
    }
    let entry = |entry: &CacheEntry| CacheOptionsEntry {
        r#type: entry.kind.clone(),
        attrs: entry.attributes.clone().into_iter().collect(),
    };
    let inline = spec.inline_cache.then(|| CacheOptionsEntry { r#type: "inline".to_owned(), attrs: HashMap::new() });
    SolveRequest {
        r#ref: format!("wherry-{session}"),
        session: session.to_owned(),
        frontend: "dockerfile.v0".to_owned(),
        frontend_attrs: attributes(spec, recipe).into_iter().collect(),
        // Every BuildKit version reads the deprecated fields; their 2023 replacements are equivalent.
        exporter_deprecated: "moby".to_owned(),
        exporter_attrs_deprecated: HashMap::from([("name".to_owned(), spec.tags.join(","))]),
        cache: Some(CacheOptions {
            imports: spec.cache_from.iter().map(entry).collect(),
            exports: inline.into_iter().collect(),
            ..CacheOptions::default()
        }),
        entitlements,
        source_policy: spec.is_confined.then(|| confined_sources(spec)),
        ..SolveRequest::default()
    }
}

/// Docker fetches sources from the host's network, where what listens on loopback rarely has TLS. The last rule that
/// matches counts. BuildKit ignores the policy before Docker 24.
fn confined_sources(spec: &BuildSpec) -> Policy {
    let rule = |action: PolicyAction, identifier: String| Rule {
        action: action.into(),
        selector: Some(Selector { identifier, ..Selector::default() }),
        updates: None,
    };
    let rules = vec![
        rule(PolicyAction::Deny, "http://*".to_owned()),
        rule(PolicyAction::Deny, format!("{IMAGE_SCHEME}{REGISTRY}/*")),
        rule(PolicyAction::Allow, format!("{IMAGE_SCHEME}{}:*", repository(spec.tag()))),
    ];
    Policy { version: 1, rules }
}

/// The options for BuildKit's Dockerfile frontend.
fn attributes(spec: &BuildSpec, recipe: Option<&Recipe>) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let mut set = |key: &str, value: String| drop(all.insert(key.to_owned(), value));
    if let BuildContext::Remote(url) = &spec.context {
        set(CONTEXT, url.clone());
        if recipe.is_some() {
            set("dockerfilekey", DOCKERFILE.to_owned());
        }
    }
    match (recipe, &spec.dockerfile) {
        (Some(recipe), _) => set("filename", recipe.name.clone()),
        (None, proto_model::build::Dockerfile::Path(path)) => set("filename", path.display().to_string()),
        (None, proto_model::build::Dockerfile::Inline(_)) => {}
    }
    spec.args.iter().for_each(|(name, value)| set(&format!("build-arg:{name}"), value.clone()));
    spec.labels.iter().for_each(|(name, value)| set(&format!("label:{name}"), value.clone()));
    spec.target.iter().for_each(|target| set("target", target.clone()));
    spec.platform.iter().for_each(|platform| set("platform", platform.clone()));
    if spec.no_cache {
        set("no-cache", String::new());
    } else if !spec.no_cache_filter.is_empty() {
        set("no-cache", spec.no_cache_filter.join(","));
    }
    set("image-resolve-mode", if spec.pull { "pull" } else { "local" }.to_owned());
    for (name, context) in &spec.contexts {
        let value = match context {
            BuildContext::Directory(_) => format!("local:{}", local(name)),
            BuildContext::Remote(url) => url.clone(),
        };
        set(&format!("context:{}", familiar(name)), value);
    }
    match spec.network {
        BuildNetwork::Default => {}
        BuildNetwork::Host => set("force-network-mode", "host".to_owned()),
        BuildNetwork::None => set("force-network-mode", "none".to_owned()),
    }
    let hosts = spec.hosts.iter().filter_map(|host| Some(format!("{}={}", host.name, host.address?)));
    let ulimits = spec.ulimits.iter().map(|(name, limit)| format!("{name}={}:{}", limit.soft, limit.hard));
    for (key, listed) in [("add-hosts", hosts.collect::<Vec<_>>()), ("ulimit", ulimits.collect())] {
        if !listed.is_empty() {
            set(key, listed.join(","));
        }
    }
    spec.cgroup_parent.iter().for_each(|parent| set("cgroup-parent", parent.clone()));
    if spec.is_confined {
        // BuildKit sets this when it has followed `# syntax=`, and does not follow it while it is set.
        set("cmdline", "dockerfile.v0".to_owned());
    }
    spec.shm_bytes.iter().for_each(|bytes| set("shm-size", bytes.to_string()));
    if !spec.cache_from.is_empty() {
        let entries = spec.cache_from.iter().map(|c| serde_json::json!({ "Type": c.kind, "Attrs": c.attributes }));
        set("cache-imports", serde_json::Value::from_iter(entries).to_string());
    }
    all
}

/// Strips wrapper prefixes from a BuildKit error. If the error names `frontend`, the Dockerfile's `# syntax=` image,
/// says that this image cannot be pulled.
fn cause(words: &str, frontend: Option<&str>) -> String {
    let mut words = words;
    let passed_on = [
        "failed to solve with frontend dockerfile.v0: ",
        "failed to solve with frontend gateway.v0: ",
        "failed to solve: ",
        "failed to build LLB: ",
        "failed to create LLB definition: ",
    ];
    while let Some(rest) = passed_on.iter().find_map(|prefix| words.strip_prefix(prefix)) {
        words = rest;
    }
    let repository = |image: &str| image.split(['@', ':']).next().unwrap_or_default().to_owned();
    match frontend.filter(|image| words.contains(&repository(image))) {
        Some(image) => format!(
            "the Dockerfile requires the frontend image `{image}`, which cannot be pulled: {words}; remove the `# \
             syntax=` line to use Docker's built-in frontend"
        ),
        None => words.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_model::build::Dockerfile;
    use proto_model::spec::{HostEntry, Ulimit};

    fn told(spec: &BuildSpec) -> String {
        let recipe = Recipe { name: "Dockerfile".to_owned(), text: String::new(), ignore: None };
        let all = attributes(spec, Some(&recipe));
        all.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn what_is_asked_for_is_told_in_buildkits_words() {
        let plain = "filename=Dockerfile\nimage-resolve-mode=local";
        assert_eq!(told(&BuildSpec::default()), plain);
        let text = |text: &str| text.to_owned();
        let filtered = BuildSpec { no_cache_filter: vec![text("deps"), text("test")], ..BuildSpec::default() };
        assert!(told(&filtered).lines().any(|line| line == "no-cache=deps,test"));
        let spec = BuildSpec {
            args: BTreeMap::from([(text("A"), text("1"))]),
            labels: BTreeMap::from([(text("l"), text("2"))]),
            target: Some(text("build")),
            platform: Some(text("linux/arm64")),
            no_cache: true,
            pull: true,
            contexts: BTreeMap::from([
                (text("files"), BuildContext::Directory("/srv".into())),
                (text("base"), BuildContext::Remote(text("docker-image://alpine"))),
            ]),
            network: BuildNetwork::None,
            hosts: vec![HostEntry { name: text("db"), address: Some([10, 0, 0, 1].into()) }],
            shm_bytes: Some(64),
            ulimits: BTreeMap::from([(text("nofile"), Ulimit { soft: 1, hard: 2 })]),
            cache_from: vec![CacheEntry {
                kind: text("registry"),
                attributes: BTreeMap::from([(text("ref"), text("app:1"))]),
            }],
            ..BuildSpec::default()
        };
        let expect = r#"add-hosts=db=10.0.0.1
build-arg:A=1
cache-imports=[{"Attrs":{"ref":"app:1"},"Type":"registry"}]
context:base=docker-image://alpine
context:files=local:context-files
filename=Dockerfile
force-network-mode=none
image-resolve-mode=pull
label:l=2
no-cache=
platform=linux/arm64
shm-size=64
target=build
ulimit=nofile=1:2"#;
        assert_eq!(told(&spec), expect);
    }

    #[test]
    fn a_remote_context_has_its_recipe_inside() {
        let spec = BuildSpec {
            context: BuildContext::Remote("https://example.org/a.git#main".to_owned()),
            dockerfile: Dockerfile::Path("sub/Dockerfile".into()),
            ..BuildSpec::default()
        };
        let all = attributes(&spec, None);
        assert_eq!(all["context"], "https://example.org/a.git#main");
        assert_eq!((all["filename"].as_str(), all.get("dockerfilekey")), ("sub/Dockerfile", None));
    }

    #[test]
    fn the_hosts_network_is_an_entitlement() {
        let spec =
            BuildSpec { network: BuildNetwork::Host, tags: vec!["a".into(), "b:1".into()], ..BuildSpec::default() };
        let request = request(&spec, None, "s");
        assert_eq!(request.entitlements, ["network.host"]);
        assert_eq!(request.exporter_attrs_deprecated["name"], "a,b:1");
    }

    #[test]
    fn a_cause_is_what_went_wrong() {
        let pull = "failed to solve with frontend dockerfile.v0: failed to solve with frontend gateway.v0: \
                    docker/dockerfile:1: no route";
        for (words, frontend, expect) in [
            ("failed to solve: exit code: 2", None, "exit code: 2"),
            (pull, None, "docker/dockerfile:1: no route"),
            ("failed to solve: unknown instruction: X", Some("docker/dockerfile:1"), "unknown instruction: X"),
        ] {
            assert_eq!(cause(words, frontend), expect);
        }
        let said = cause(pull, Some("docker/dockerfile:1"));
        assert!(said.starts_with("the Dockerfile requires the frontend image `docker/dockerfile:1`"), "{said}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_build_goes_on_while_the_engine_answers() {
        let for_a_day = |delay| {
            tokio::time::timeout(Duration::from_secs(86_400), until_probe_times_out(move || tokio::time::sleep(delay)))
        };
        assert!(for_a_day(PROBE_WITHIN / 2).await.is_err());
        assert!(for_a_day(PROBE_WITHIN * 2).await.unwrap().to_string().ends_with("has not answered for 600 s"));
    }
}
