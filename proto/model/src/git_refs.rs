//! What a Git source follows: a branch, the repository's default branch, or the newest tag of a pattern.

use std::cmp::Ordering;

use crate::source::is_branch;

/// In place of a branch, until a poll has found `USUAL_BRANCH` or the repository's default.
pub const DEFAULT_REF: &str = "HEAD";
pub const USUAL_BRANCH: &str = "main";
/// Precedes a pattern in place of a branch. A program that knows no tags thus finds nothing to deploy.
pub const TAGS: &str = "refs/tags/";

pub fn tag_pattern(branch: &str) -> Option<&str> {
    branch.strip_prefix(TAGS)
}

pub fn is_followable(branch: &str) -> bool {
    tag_pattern(branch).map_or_else(|| is_branch(branch), |pattern| is_branch(&pattern.replace('*', "x")))
}

/// Such as `branch main`.
pub fn describe(branch: &str) -> String {
    match tag_pattern(branch) {
        Some(pattern) if pattern.contains('*') => format!("the newest tag {pattern}"),
        Some(tag) => format!("tag {tag}"),
        None if branch == DEFAULT_REF || branch.is_empty() => "the default branch".to_owned(),
        None => format!("branch {branch}"),
    }
}

/// A `*` stands for any text without a hyphen, so that `v*` takes no prerelease such as `v2.0.0-rc1`.
pub fn matches(pattern: &str, tag: &str) -> bool {
    let matches_part = |(pattern, text): (&str, &str)| {
        let mut pieces = pattern.split('*');
        let rest = pieces.next().and_then(|first| text.strip_prefix(first));
        let Some(last) = pieces.next_back() else { return rest == Some("") };
        let rest = rest.and_then(|rest| rest.strip_suffix(last));
        pieces.fold(rest, |rest, piece| Some(rest?.split_once(piece)?.1)).is_some()
    };
    let (patterns, parts) = (pattern.split('-'), tag.split('-'));
    patterns.clone().count() == parts.clone().count() && patterns.zip(parts).all(matches_part)
}

/// Compares runs of digits as numbers, so that `v1.10` is newer than `v1.9`.
pub fn by_version(one: &str, other: &str) -> Ordering {
    fn runs(tag: &str) -> impl Iterator<Item = (bool, usize, &[u8])> {
        tag.strip_prefix('v').unwrap_or(tag).as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(
            |run| {
                let number = &run[run.iter().take_while(|digit| **digit == b'0').count()..];
                if run[0].is_ascii_digit() { (true, number.len(), number) } else { (false, 0, run) }
            },
        )
    }
    runs(one).cmp(runs(other)).then_with(|| one.cmp(other))
}

/// A `*` adds no letter, but for a leading `v`. Otherwise `v2.0.0rc1` would be newer than `v2.0.0`, and `vnext` or
/// `vendor2` the newest of `v*` for ever.
pub fn is_candidate(pattern: &str, tag: &str) -> bool {
    let letters = |text: &str| String::from_iter(text.chars().take_while(|c| *c != '+').filter(|c| c.is_alphabetic()));
    let version = tag.strip_prefix('v').filter(|_| pattern.starts_with('*')).unwrap_or(tag);
    matches(pattern, tag)
        && letters(pattern) == letters(version)
        && (!pattern.contains('*') || tag.contains(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_tag_has_the_highest_version_and_is_no_prerelease() {
        let tags = ["v1.9.0", "v1.10.0", "v1.10", "v2.0.0-rc1", "v2.0.0-rc10", "vnext", "2027-01-09", "2027-01-10"];
        let newest =
            |pattern| tags.into_iter().filter(|tag| is_candidate(pattern, tag)).max_by(|a, b| by_version(a, b));
        assert_eq!(
            ["v*", "v1.9.*", "v*-rc*", "*-*-*", "vnext", "w*", "v1.1*0.0*0"].map(|it| newest(it).unwrap_or_default()),
            ["v1.10.0", "v1.9.0", "v2.0.0-rc10", "2027-01-10", "vnext", "", ""]
        );
        assert!(["v2.0.0rc1", "v2.0.0.beta1", "vendor2"].iter().all(|tag| !is_candidate("v*", tag)));
        assert_eq!(by_version("0.9.0", "v2.0.0"), Ordering::Less);
        assert!(is_candidate("*", "v1.2") && is_candidate("v*", "v1.2+build7"));
        assert!(is_followable("refs/tags/v*") && !is_followable("v*") && !is_followable("refs/tags/-*"));
    }
}
