//! Parses image references: `[REGISTRY/]REPOSITORY[:TAG][@DIGEST]`.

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

/// Whether both names are of one repository: `postgres` is `docker.io/library/postgres`.
pub fn is_same_repository(one: &str, other: &str) -> bool {
    fn short(name: &str) -> &str {
        let name = repository(name);
        let name = name.strip_prefix("docker.io/").or(name.strip_prefix("index.docker.io/")).unwrap_or(name);
        name.strip_prefix("library/").unwrap_or(name)
    }
    short(one) == short(other)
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
}
