//! Parses image references: `[REGISTRY/]REPOSITORY[:TAG][@DIGEST]`.

pub const DOCKER_HUB: &str = "docker.io";

/// Splits off the tag. Only a colon after the last slash starts a tag; an earlier one is the registry's port.
pub fn split_tag(name: &str) -> (&str, Option<&str>) {
    let last = name.rfind('/').map_or(0, |i| i + 1);
    match name[last..].find(':') {
        Some(at) => (&name[..last + at], Some(&name[last + at + 1..])),
        None => (name, None),
    }
}

/// The name without tag and digest.
pub fn repository(name: &str) -> &str {
    split_tag(name.split('@').next().unwrap_or(name)).0
}

/// The repository without what Docker assumes anyway.
fn short_repository(name: &str) -> &str {
    let name = repository(name);
    let name = name.strip_prefix("docker.io/").or(name.strip_prefix("index.docker.io/")).unwrap_or(name);
    name.strip_prefix("library/").unwrap_or(name)
}

/// Whether both names are of one repository: `postgres` is `docker.io/library/postgres`.
pub fn is_same_repository(one: &str, other: &str) -> bool {
    short_repository(one) == short_repository(other)
}

/// The tag of a name without a digest.
pub fn tag(name: &str) -> &str {
    split_tag(name).1.unwrap_or("latest")
}

/// One spelling of a name without a digest: `docker.io/library/postgres` is `postgres:latest`.
pub fn normal_name(name: &str) -> String {
    // Without its prefix, `docker.io/a.example/b` would be in another registry.
    let short = Some(short_repository(name)).filter(|short| registry(short) == registry(name));
    format!("{}:{}", short.unwrap_or(repository(name)), tag(name))
}

/// The version with which a tag begins: `1.27` of `v1.27-alpine`.
fn version(tag: &str) -> &str {
    let tag = ["v", "RELEASE."].iter().find_map(|prefix| tag.strip_prefix(prefix)).unwrap_or(tag);
    &tag[..tag.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(tag.len())]
}

/// Whether the tag names at least a major version, as `17-alpine`, `latest-pg17` and `postgres-17-cron` do, and
/// `alpine3.20` does not.
pub fn has_major_version(name: &str) -> bool {
    let tag = tag(name);
    let words = tag.match_indices('-').map(|(at, _)| &tag[at + 1..]).chain([tag]);
    let products = || DATA_IMAGES.iter().chain(&["pg"]);
    let mut after_product = words.flat_map(|rest| products().filter_map(move |product| rest.strip_prefix(product)));
    !version(tag).is_empty() || after_product.any(|rest| !version(rest.trim_start_matches('-')).is_empty())
}

/// Whether fixes may come under other tags, as they do for `1.9.0`, `17.2` or a date.
pub fn has_exact_version(name: &str) -> bool {
    let version = version(tag(name));
    version.contains('.') || version.len() >= 4
}

/// The host of the registry that an image's name points to, as `normal_registry` writes it.
pub fn registry(name: &str) -> String {
    match name.split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => normal_registry(first),
        _ => DOCKER_HUB.to_owned(),
    }
}

/// One spelling of a registry: its host and port in lower case, without a scheme or path.
pub fn normal_registry(written: &str) -> String {
    let rest = written.split_once("://").map_or(written, |(_, rest)| rest);
    match rest.split('/').next().unwrap_or(rest).to_ascii_lowercase().as_str() {
        "index.docker.io" | "registry-1.docker.io" | "registry.hub.docker.com" => DOCKER_HUB.to_owned(),
        host => host.to_owned(),
    }
}

/// Whether the text is `sha256:` and 64 hexadecimal digits in lower case.
pub fn is_sha256(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("sha256:").is_some_and(|hex| hex.len() == 64 && hex.bytes().all(is_digit))
}

/// One name for an architecture: kernels and image registries call the same thing differently.
pub fn architecture(name: &str) -> &str {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" | "i686" => "386",
        "armv7l" | "armhf" => "arm",
        other => other,
    }
}

/// Parts of the names of images, between slashes.
#[rustfmt::skip]
const DATA_IMAGES: &[&str] = &[
    "activemq", "arangodb", "azurite", "cassandra", "chroma", "clickhouse", "cockroach", "confluentinc", "couchbase",
    "couchdb", "dragonfly", "dynamodb-local", "eclipse-mosquitto", "elasticsearch", "emqx", "etcd", "influxdb", "kafka",
    "keydb", "localstack", "mariadb", "meilisearch", "memcached", "milvus", "minio", "mongo", "mongodb", "mssql", "mysql",
    "mysql-server", "nats", "neo4j", "ollama", "opensearch", "percona", "pgbouncer", "pgvector", "postgis", "postgres",
    "postgresql", "qdrant", "rabbitmq", "redis", "redis-stack", "redis-stack-server", "redpanda", "rethinkdb", "scylla",
    "solr", "surrealdb", "timescaledb", "timescaledb-ha", "typesense", "valkey", "weaviate", "zookeeper",
];

/// Whether it is the image of a known database, broker, cache or search engine.
pub fn is_data_image(image: &str) -> bool {
    repository(image).split('/').any(|part| DATA_IMAGES.contains(&part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_taken_apart() {
        for (name, expect) in [
            ("postgres", "postgres"),
            ("postgres:15", "postgres"),
            ("localhost:5000/a/b", "localhost:5000/a/b"),
            ("localhost:5000/a/b:1@sha256:12", "localhost:5000/a/b"),
        ] {
            assert_eq!(repository(name), expect);
        }
        assert!(is_same_repository("postgres:15", "docker.io/library/postgres@sha256:12"));
        assert!(!is_same_repository("me/postgres", "postgres"));
    }

    #[test]
    fn a_name_has_one_spelling() {
        for (name, normal) in [
            ("docker.io/library/postgres", "postgres:latest"),
            ("postgres:17", "postgres:17"),
            ("localhost:5000/app", "localhost:5000/app:latest"),
            ("docker.io/a.example/b:1", "docker.io/a.example/b:1"),
        ] {
            assert_eq!(normal_name(name), normal);
        }
    }

    #[test]
    fn tags_name_versions() {
        for (tag, major, exact) in [
            ("latest", false, false),
            ("alpine3.20", false, false),
            ("lts", false, false),
            ("vanilla", false, false),
            ("17", true, false),
            ("17-alpine3.20", true, false),
            ("pg17", true, false),
            ("latest-pg16", true, false),
            ("postgres-13-cron", true, false),
            ("postgres-alpine-3.20", false, false),
            ("17.2", true, true),
            ("v1.9.0", true, true),
            ("RELEASE.2025-04-22T22-12-26Z", true, true),
        ] {
            let name = format!("localhost:5000/db:{tag}");
            assert_eq!((has_major_version(&name), has_exact_version(&name)), (major, exact), "{tag}");
        }
        assert!(!has_major_version("localhost:5000/db"));
    }

    #[test]
    fn a_registry_has_one_spelling() {
        for (name, host) in [
            ("postgres:15", "docker.io"),
            ("me/app", "docker.io"),
            ("index.docker.io/me/app", "docker.io"),
            ("GHCR.io/me/app:1", "ghcr.io"),
            ("localhost/app", "localhost"),
            ("10.0.0.1:5000/app", "10.0.0.1:5000"),
        ] {
            assert_eq!(registry(name), host);
        }
        assert_eq!(normal_registry("https://index.docker.io/v1/"), DOCKER_HUB);
    }
}
