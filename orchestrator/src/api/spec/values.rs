//! Finds values that no Docker Engine accepts, and which a node would otherwise retry for ever.

use proto::artifact::is_shipped_name;
use proto::chain::shorten;
use proto::image_name::{is_sha256, split_tag};
use proto::limits::{ECHO_MAX_BYTES, MEMORY_MIN_BYTES, PROBLEMS_MAX};
use proto::syntax::{CAPABILITIES, ULIMITS, is_docker_name, is_host_name, is_image, is_signal, is_variable};
use proto::v1;
use proto::v1::health_check::Probe;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::RangeInclusive;
use tonic::Status;

use crate::errors;

/// These are far above any real value, and low enough that no sum of them overflows.
const TIME_MS: RangeInclusive<u64> = 0..=100 * 365 * 86_400_000;
const BYTES_MAX: u64 = 1 << 50;
const CPU_MILLIS: RangeInclusive<u64> = 0..=1 << 32;

/// A volume's name is that of a directory.
const VOLUME_NAME_MAX: usize = 255;

/// What a text must be, in words and as a test.
type Form = (&'static str, fn(&str) -> bool);

const PATH: Form = ("an absolute path", |text| text.starts_with('/') && !text.contains('\0'));
const HOST: Form = ("a host name", is_host_name);
const NAME: Form = ("a name that contains only letters, digits, `.`, `_` and `-`", is_docker_name);
const VOLUME: Form = ("the name of a volume", |text| is_docker_name(text) && text.len() <= VOLUME_NAME_MAX);
const WORD: Form = ("one word", |text| !text.contains(|c: char| c.is_whitespace() || c.is_control()));
const VARIABLE: Form = ("the name of a variable", is_variable);
const IMAGE: Form = ("the name of an image", is_reference);
const UPLOAD: Form = ("a digest", |text| is_sha256(text) || is_sha256(&format!("sha256:{text}")));
const TIMES: Form = ("file times of at most 12 KiB", |text| text.len() <= proto::limits::UPLOAD_TIMES_MAX_BYTES);
const SIGNAL: Form = ("a signal such as SIGTERM", |text| is_signal(&text.to_ascii_uppercase()));
const CAPABILITY: Form = ("a capability such as NET_ADMIN", |text| {
    CAPABILITIES.contains(&text.to_ascii_uppercase().trim_start_matches("CAP_"))
});

/// The names that agents give to shipped images are refused: they would reach another project's.
pub(in crate::api) fn is_reference(text: &str) -> bool {
    let (repository, tag) = split_tag(text.split('@').next().unwrap_or(text));
    let last = repository.rsplit('/').next().unwrap_or(repository);
    is_image(text)
        && !is_shipped_name(text)
        && tag != Some("")
        && !last.is_empty()
        && !last.contains(char::is_uppercase)
}

fn is_volume_key(text: &str) -> bool {
    (1..=VOLUME_NAME_MAX).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Docker takes an empty text as not set.
fn filled(text: &Option<String>) -> Option<&String> {
    text.as_ref().filter(|text| !text.is_empty())
}

pub(super) fn check(project: &v1::ProjectSpec) -> Vec<v1::FieldProblem> {
    let mut checker = Checker::default();
    let networks = project.networks.iter().map(String::as_str).chain(["default"]).collect();
    for (name, service) in &project.services {
        let at = format_args!("project.services.{}", shorten(name, ECHO_MAX_BYTES));
        checker.within(at, [service], |checker, service| checker.service(service, &networks));
    }
    for (key, volume) in &project.volumes {
        let at = format_args!("project.volumes.{}", shorten(key, ECHO_MAX_BYTES));
        checker.within(at, [volume], |checker, volume| {
            checker.require("key", is_volume_key(key), "may contain only letters, digits, `.`, `_` and `-`");
            checker.texts("docker_name", &volume.docker_name, VOLUME);
            checker.texts("seed.digest", volume.seed.iter().map(|seed| &seed.digest), UPLOAD);
            checker.texts("seed.times", volume.seed.iter().map(|seed| &seed.times), TIMES);
            let is_plain = !volume.external && volume.driver.is_none() && volume.driver_opts.is_empty();
            checker.require(
                "seed",
                is_plain || volume.seed.is_none(),
                "cannot be combined with `external`, `driver` or `driver_opts`",
            );
            checker.texts("driver", &volume.driver, WORD);
            checker.no_nul("driver_opts", volume.driver_opts.iter().flat_map(|(key, value)| [key, value]));
        });
    }
    checker.problems
}

pub(in crate::api) fn admit_process(process: &v1::ExecAction) -> Result<(), Status> {
    let mut checker = Checker { path: "process.".to_owned(), ..Checker::default() };
    checker.process(&process.command, &process.environment, &process.user, &process.working_dir);
    if checker.problems.is_empty() { Ok(()) } else { Err(errors::invalid(checker.problems)) }
}

#[derive(Default)]
struct Checker {
    /// Of the message that is being checked, with a dot at its end.
    path: String,
    problems: Vec<v1::FieldProblem>,
}

// === impl Checker ===

impl Checker {
    fn require(&mut self, field: impl Display, holds: bool, message: impl Display) {
        if !holds && self.problems.len() < PROBLEMS_MAX {
            let problem = errors::problem(&format!("{}{field}", self.path), &message.to_string(), "");
            let field = problem.path.trim_start_matches("project.").replacen(".container.", ".", 1);
            self.problems.push(v1::FieldProblem { field, ..problem });
        }
    }

    fn within<T>(
        &mut self,
        field: impl Display,
        part: impl IntoIterator<Item = T>,
        mut check: impl FnMut(&mut Self, T),
    ) {
        for part in part {
            let length = self.path.len();
            self.path += &format!("{field}.");
            check(self, part);
            self.path.truncate(length);
        }
    }

    fn each<'a, T>(&mut self, field: &str, parts: &'a [T], mut check: impl FnMut(&mut Self, &'a T)) {
        for (index, part) in parts.iter().enumerate() {
            self.within(format_args!("{field}[{index}]"), [part], &mut check);
        }
    }

    fn texts<'a>(&mut self, field: &str, texts: impl IntoIterator<Item = &'a String>, (what, is_valid): Form) {
        for text in texts.into_iter().filter(|text| !is_valid(text)) {
            self.require(field, false, format_args!("`{}` is not {what}", shorten(text, ECHO_MAX_BYTES)));
        }
    }

    fn range<T: PartialOrd + Display>(&mut self, field: &str, number: impl Into<Option<T>>, range: RangeInclusive<T>) {
        if let Some(number) = number.into() {
            self.require(
                field,
                range.contains(&number),
                format_args!("{number} is not between {} and {}", range.start(), range.end()),
            );
        }
    }

    /// Does not repeat the text: it may be a password.
    fn no_nul<'a>(&mut self, field: &str, texts: impl IntoIterator<Item = &'a String>) {
        self.require(field, !texts.into_iter().any(|text| text.contains('\0')), "contains a NUL character");
    }

    fn service(&mut self, service: &v1::ServiceSpec, networks: &BTreeSet<&str>) {
        self.within("container", &service.container, Self::container);
        let agrees = service.replica_count.is_none_or(|count| count == service.replicas);
        self.require("replica_count", agrees, "differs from `replicas`; set only one of the two fields");
        for (index, network) in service.networks.iter().enumerate() {
            let message = format_args!("network `{network}` is not declared; add it to the project's `networks`");
            self.require(format_args!("networks[{index}]"), networks.contains(network.as_str()), message);
        }
        self.texts("aliases", service.aliases.values().flat_map(|list| &list.items), HOST);
        self.texts("links", service.links.keys(), HOST);
        self.texts(
            "shared_storage",
            &service.shared_storage,
            ("a volume's key or an absolute path", |t| is_volume_key(t) || PATH.1(t)),
        );
        self.range("drain_ms", service.drain_ms, TIME_MS);
        self.within("update", &service.update, Self::update);
        self.within("rollback", &service.rollback, Self::update);
        self.within("reservations", &service.reservations, |checker, reserved| {
            checker.range("cpu_millis", reserved.cpu_millis, CPU_MILLIS);
            checker.range("memory_bytes", reserved.memory_bytes, 0..=BYTES_MAX);
        });
        self.each("ports", &service.ports, |checker, port| {
            checker.require(
                "among",
                port.among.is_none_or(|among| among.first <= among.last),
                "`first` must not be greater than `last`",
            );
        });
        if let Some(v1::HealthSpec { source: Some(v1::health_spec::Source::Check(check)) }) = &service.health {
            self.within("health.check", [check], Self::health);
        }
    }

    fn update(&mut self, update: &v1::UpdateSpec) {
        self.range("delay_ms", update.delay_ms, TIME_MS);
        self.range("monitor_ms", update.monitor_ms, TIME_MS);
        self.range("deadline_ms", update.deadline_ms, TIME_MS);
        self.range("max_failures_per_mille", update.max_failures_per_mille, 0..=1_000);
    }

    fn health(&mut self, check: &v1::HealthCheck) {
        self.range("interval_ms", check.interval_ms, TIME_MS);
        self.range("timeout_ms", check.timeout_ms, TIME_MS);
        self.range("start_period_ms", check.start_period_ms, TIME_MS);
        self.range("start_interval_ms", check.start_interval_ms, TIME_MS);
        self.range("retries", check.retries, 1..=1_000);
        match &check.probe {
            Some(Probe::Exec(command)) => self.require("exec", !command.items.is_empty(), "has no command"),
            Some(Probe::Http(http)) => {
                self.texts("http.path", [&http.path], ("a URL path", |text| PATH.1(text) && WORD.1(text)))
            }
            _ => {}
        }
    }

    fn process(
        &mut self,
        command: &[String],
        environment: &BTreeMap<String, String>,
        user: &Option<String>,
        working_dir: &Option<String>,
    ) {
        self.no_nul("command", command);
        self.texts("environment", environment.keys(), VARIABLE);
        self.no_nul("environment", environment.values());
        self.texts("user", user, WORD);
        self.texts("working_dir", filled(working_dir), PATH);
    }

    fn container(&mut self, container: &v1::ContainerSpec) {
        // The engine reports an empty one.
        self.texts("image", Some(&container.image).filter(|image| !image.is_empty()), IMAGE);
        self.texts("image_id", Some(&container.image_id).filter(|id| is_shipped_name(id)), ("an id", is_sha256));
        let command = container.command.as_ref().map_or(&[][..], |list| &list.items);
        self.process(command, &container.environment, &container.user, &container.working_dir);
        self.no_nul("entrypoint", container.entrypoint.iter().flat_map(|list| &list.items));
        self.texts("unset_environment", &container.unset_environment, VARIABLE);
        self.texts("hostname", filled(&container.hostname), ("a host name", proto::template::is_host_name));
        self.texts("container_name", filled(&container.container_name), NAME);
        self.texts("stop_signal", filled(&container.stop_signal), SIGNAL);
        self.range("stop_grace_ms", container.stop_grace_ms, TIME_MS);
        self.require("no_init", !(container.init && container.no_init), "conflicts with `init`");
        self.range("sealed", container.sealed.len(), 0..=proto::variable::VARIABLES_MAX);
        self.texts("sealed", container.sealed.iter().map(|value| &value.name), (VARIABLE.0, proto::variable::is_name));
        self.mounts(container);
        self.within("limits", &container.limits, |checker, limits| {
            checker.range("cpu_millis", limits.cpu_millis, CPU_MILLIS);
            checker.range("memory_bytes", limits.memory_bytes.filter(|bytes| *bytes > 0), MEMORY_MIN_BYTES..=BYTES_MAX);
            checker.range("pids", limits.pids, -1..=i64::from(u32::MAX));
        });
        self.within("kernel", &container.kernel, Self::kernel);
        self.within("isolation", &container.isolation, |checker, isolation| {
            checker.texts("cap_add", &isolation.cap_add, CAPABILITY);
            checker.texts("cap_drop", &isolation.cap_drop, CAPABILITY);
        });
        self.within("naming", &container.naming, |checker, naming| {
            checker.texts("search", &naming.search, WORD);
            checker.texts("options", &naming.options, WORD);
            checker.each("hosts", &naming.hosts, |checker, host| checker.texts("name", [&host.name], WORD));
        });
        self.within("hooks", &container.hooks, |checker, hooks| {
            checker.each("post_start", &hooks.post_start, Self::hook);
            checker.each("pre_stop", &hooks.pre_stop, Self::hook);
        });
    }

    fn hook(&mut self, hook: &v1::Hook) {
        self.require("command", !hook.command.is_empty(), "is missing");
        self.process(&hook.command, &hook.environment, &hook.user, &hook.working_dir);
    }

    fn mounts(&mut self, container: &v1::ContainerSpec) {
        let mut targets = BTreeSet::new();
        self.each("mounts", &container.mounts, |checker, mount| {
            checker.require("target", targets.insert(&mount.target), "another mount already uses this path");
            let is_inside =
                |path: &str| !path.starts_with('/') && !path.contains('\0') && path.split('/').all(|p| p != "..");
            checker.texts("subpath", &mount.subpath, ("a relative path inside the volume", is_inside));
            match &mount.source {
                Some(v1::mount::Source::Bind(bind)) => checker.texts("bind.path", [&bind.path], PATH),
                Some(v1::mount::Source::Image(image)) => {
                    checker.texts("image", [image], IMAGE);
                    checker.texts("image_id", Some(&mount.image_id).filter(|id| !id.is_empty()), ("an id", is_sha256));
                }
                Some(v1::mount::Source::Upload(upload)) => {
                    checker.texts("upload.digest", [&upload.digest], UPLOAD);
                    checker.texts("upload.times", [&upload.times], TIMES);
                }
                _ => {}
            }
        });
        self.each("files", &container.files, |checker, file| {
            checker.texts("target", [&file.target], PATH);
            checker.range("mode", file.mode, 0..=0o7777);
        });
        self.texts("tmpfs", container.tmpfs.keys(), PATH);
    }

    fn kernel(&mut self, kernel: &v1::Kernel) {
        self.range("memory_soft_limit_bytes", kernel.memory_soft_limit_bytes, 0..=BYTES_MAX);
        self.range("memory_with_swap_bytes", kernel.memory_with_swap_bytes, -1..=i64::MAX);
        self.range("memory_swappiness", kernel.memory_swappiness, 0..=100);
        self.range("shm_bytes", kernel.shm_bytes, 0..=BYTES_MAX);
        self.range("oom_score_adj", kernel.oom_score_adj, -1_000..=1_000);
        self.range("cpu_shares", kernel.cpu_shares, 0..=262_144);
        self.texts("ulimits", kernel.ulimits.keys(), ("a ulimit such as nofile", |name| ULIMITS.contains(&name)));
        for (name, v1::Ulimit { soft, hard }) in &kernel.ulimits {
            let is_valid = *soft >= -1 && (*hard == -1 || soft <= hard);
            self.require(
                format_args!("ulimits.{name}"),
                is_valid,
                "`soft` must be a number from 0 to `hard`, or -1 for unlimited",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_an_upload_are_limited() {
        let is_refused = |bytes: usize| {
            let upload = v1::Upload { times: "A".repeat(bytes), ..Default::default() };
            let mount = v1::Mount { source: Some(v1::mount::Source::Upload(upload)), ..Default::default() };
            let container = Some(v1::ContainerSpec { mounts: vec![mount], ..Default::default() });
            let services = [("web".to_owned(), v1::ServiceSpec { container, ..Default::default() })].into();
            check(&v1::ProjectSpec { services, ..Default::default() }).iter().any(|one| one.field.ends_with(".times"))
        };
        assert_eq!([0, 1].map(|more| is_refused(proto::limits::UPLOAD_TIMES_MAX_BYTES + more)), [false, true]);
    }
}
