//! `.dockerignore` parsing and matching. Pure.
//!
//! Follows Docker's documented rules: one pattern per line, relative to the context root; `#` comments; `*`, `?` and
//! `[a-z]` within a name, `**` across directories; `!` re-includes; the last match wins; a match on a directory covers
//! its contents. Where Docker's client departs from them, it follows the client: the image must be the same.

pub(crate) const WILDCARDS: [char; 4] = ['*', '?', '[', '\\'];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ignore {
    patterns: Vec<Pattern>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    takes_back: bool,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Char(char),
    /// `?`: any character of a name.
    One,
    /// `*`: any part of a name.
    Name,
    /// `**/`: any number of directories, also none.
    Directories,
    /// `**` at the end, or at the start of an otherwise literal pattern: anything.
    Anything,
    /// `[a-z]`, `[^a-z]`. Unlike in a shell, `!` does not negate, and `/` can match.
    Class {
        not: bool,
        ranges: Vec<(char, char)>,
    },
}

/// An invalid pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct PatternError {
    /// 1-based.
    pub line: usize,
    pub cause: &'static str,
}

impl Ignore {
    /// Reads an ignore file.
    ///
    /// # Errors
    /// `PatternError` for a lone `!` and for a bracket that is not closed.
    pub fn parse(text: &str) -> Result<Ignore, PatternError> {
        let lines = text.trim_start_matches('\u{feff}').lines();
        Ignore::of(lines.map(|line| if line.starts_with('#') { "" } else { line }))
    }

    /// Takes the patterns that BuildKit has read from an ignore file. None of them is a comment.
    pub(crate) fn of<'a>(lines: impl Iterator<Item = &'a str>) -> Result<Ignore, PatternError> {
        let mut patterns = Vec::new();
        for (index, line) in lines.enumerate() {
            let failed = |cause| PatternError { line: index + 1, cause };
            let line = line.trim();
            let (takes_back, pattern) = match line.strip_prefix('!') {
                Some(rest) => (true, rest.trim()),
                None => (false, line),
            };
            if takes_back && pattern.is_empty() {
                return Err(failed("`!` must be followed by a pattern"));
            }
            let cleaned = cleaned(pattern);
            if !cleaned.is_empty() {
                patterns.push(Pattern { takes_back, parts: parts(&cleaned).map_err(failed)? });
            }
        }
        Ok(Ignore { patterns })
    }

    /// Whether a relative, `/`-separated path is excluded from the build context.
    ///
    /// A match on a directory covers its contents only if it changed the verdict on that directory. So after
    /// `**/.env`, the line `!src` does not bring `src/.env` back.
    pub fn ignores(&self, path: &str) -> bool {
        let mut covers = vec![false; self.patterns.len()];
        let mut is_ignored = false;
        for level in levels(path) {
            is_ignored = false;
            for (pattern, covers) in self.patterns.iter().zip(&mut covers) {
                *covers =
                    *covers || pattern.takes_back == is_ignored && matches(&pattern.parts, level, MatchExtent::Whole);
                if *covers {
                    is_ignored = !pattern.takes_back;
                }
            }
        }
        is_ignored
    }

    /// Whether the documented rules exclude a file. If `ignores` does not, Docker's client sends it as an empty file.
    pub(crate) fn hides_content(&self, path: &str) -> bool {
        let fits = |pattern: &&Pattern| levels(path).any(|level| matches(&pattern.parts, level, MatchExtent::Whole));
        self.patterns.iter().rev().find(fits).is_some_and(|pattern| !pattern.takes_back)
    }

    /// Whether a `!` pattern could re-include something in an ignored directory.
    pub fn may_reinclude_inside(&self, directory: &str) -> bool {
        let start = format!("{directory}/");
        self.patterns.iter().any(|pattern| pattern.takes_back && matches(&pattern.parts, &start, MatchExtent::Start))
    }
}

/// `a`, `a/b` and `a/b/c` for `a/b/c`.
pub(crate) fn levels(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[..at]).chain([path])
}

/// Whether one part of a `COPY` source, such as `*.json`, may mean this name.
pub(crate) fn matches_name(pattern: &str, name: &str) -> bool {
    pattern == name || parts(pattern).is_ok_and(|parts| matches(&parts, name, MatchExtent::Whole))
}

/// Normalizes a pattern: drops leading, trailing and repeated slashes, and resolves `.` and `..`.
fn cleaned(pattern: &str) -> String {
    let mut names: Vec<&str> = Vec::new();
    for name in pattern.split('/') {
        match name {
            "" | "." => {}
            ".." if names.last().map_or(pattern.starts_with('/'), |last| *last != "..") => drop(names.pop()),
            other => names.push(other),
        }
    }
    names.join("/")
}

fn parts(pattern: &str) -> Result<Vec<Part>, &'static str> {
    let mut parts = Vec::new();
    let is_suffix = pattern.strip_prefix("**").is_some_and(|rest| !rest.contains(WILDCARDS));
    let mut chars = pattern.chars().peekable();
    while let Some(c) = chars.next() {
        parts.push(match c {
            '*' if chars.next_if_eq(&'*').is_some() => match chars.next_if_eq(&'/') {
                None if chars.peek().is_none() || is_suffix => Part::Anything,
                _ => Part::Directories,
            },
            '*' => Part::Name,
            '?' => Part::One,
            '[' => class(&mut chars)?,
            '\\' => Part::Char(chars.next().ok_or("a pattern cannot end with `\\`")?),
            other => Part::Char(other),
        });
    }
    Ok(parts)
}

fn class(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Result<Part, &'static str> {
    const OPEN: &str = "`[` is not closed";
    let not = chars.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    loop {
        let from = match chars.next().ok_or(OPEN)? {
            ']' if !ranges.is_empty() => return Ok(Part::Class { not, ranges }),
            '\\' => chars.next().ok_or(OPEN)?,
            other => other,
        };
        let mut to = from;
        if chars.peek() == Some(&'-') {
            chars.next();
            match chars.peek() {
                Some(']') => ranges.push(('-', '-')),
                _ => to = chars.next().ok_or(OPEN)?,
            }
        }
        ranges.push((from, to));
    }
}

/// How much of a matching path a text must be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MatchExtent {
    Whole,
    Start,
}

fn matches(parts: &[Part], text: &str, fit: MatchExtent) -> bool {
    let Some((first, rest)) = parts.split_first() else { return text.is_empty() };
    let from = |at: usize| matches(rest, &text[at..], fit);
    let one = |fits: &dyn Fn(char) -> bool| text.chars().next().is_some_and(|c| fits(c) && from(c.len_utf8()));
    match first {
        _ if text.is_empty() && fit == MatchExtent::Start => true,
        Part::Char(wanted) => one(&|c| c == *wanted),
        Part::One => one(&|c| c != '/'),
        Part::Class { not, ranges } => one(&|c| ranges.iter().any(|(a, b)| (*a..=*b).contains(&c)) != *not),
        Part::Name => cuts(text).take_while(|at| !text[..*at].contains('/')).any(from),
        Part::Anything => cuts(text).any(from),
        Part::Directories => [0].into_iter().chain(text.match_indices('/').map(|(at, _)| at + 1)).any(from),
    }
}

/// All char boundaries of `text`, including its end.
fn cuts(text: &str) -> impl Iterator<Item = usize> + '_ {
    text.char_indices().map(|(at, _)| at).chain([text.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, ignored: &[&str], kept: &[&str]) {
        let ignore = Ignore::parse(text).unwrap();
        for path in ignored {
            assert!(ignore.ignores(path), "{text:?} must ignore {path}");
        }
        for path in kept {
            assert!(!ignore.ignores(path), "{text:?} must keep {path}");
        }
    }

    #[test]
    fn the_documented_syntax() {
        check("", &[], &["a"]);
        check("# a\n\n  \n", &[], &["a", "# a"]);
        check("node_modules", &["node_modules", "node_modules/a/b"], &["x/node_modules", "node_modules2"]);
        check("/target/", &["target", "target/x"], &["a/target"]);
        check("./a//b/../c", &["a/c"], &["a/b"]);
        check("*.md", &["README.md", ".md"], &["docs/x.md", "md"]);
        check("*/temp*", &["a/temporary.txt", "a/temp", "a/temp/x"], &["temp", "a/b/temp"]);
        check("*/*/temp*", &["a/b/temp0"], &["a/temp"]);
        check("temp?", &["tempa", "temp1"], &["temp", "tempab", "temp/"]);
        check("**/*.go", &["a.go", "a/b.go", "a/b/c.go"], &["a.gox"]);
        check("**.log", &["a.log", "a/b.log"], &["a.logs"]);
        check("docs/**", &["docs/a", "docs/a/b"], &["docs"]);
        check("a/**/z", &["a/z", "a/b/z", "a/b/c/z"], &["az", "a/bz"]);
        check("**", &["a", "a/b"], &[]);
        check("[a-c]x", &["ax", "cx"], &["dx", "x"]);
        check("[^a-c]x", &["dx"], &["ax", "x"]);
        check("[]-]x", &["]x", "-x"], &["ax"]);
        check(r"\*", &["*"], &["a"]);
        check("ä*", &["äö", "ä"], &["a"]);
        check("\u{feff}a", &["a"], &[]);
        check(".", &[], &["a"]);
    }

    #[test]
    fn the_last_pattern_decides() {
        check("*.md\n!README.md", &["a.md"], &["README.md"]);
        check("*.md\n!README*.md\nREADME-secret.md", &["a.md", "README-secret.md"], &["README.md"]);
        check("*.md\nREADME-secret.md\n!README*.md", &["a.md"], &["README-secret.md"]);
        check("dir\n! dir/keep", &["dir/a", "dir"], &["dir/keep", "dir/keep/x"]);
        check("!a\n*", &["a"], &[]);
    }

    #[test]
    fn what_dockers_client_does_beyond_its_documentation() {
        check("[!a]x", &["ax", "!x"], &["bx"]);
        check("a[^x]b", &["a/b"], &["axb"]);
        check("a/**.log", &["a/b/.log"], &["a/b.log"]);
        check("../a", &[], &["a"]);
        check("**/.env\n!src", &["src/.env"], &["src/a"]);
        check("src\n**/.env\n!src", &[], &["src/.env"]);
        let twice = Ignore::parse("a\n!a/b\na").unwrap();
        assert!(!twice.ignores("a/b") && twice.hides_content("a/b"));
    }

    #[test]
    fn only_some_exceptions_reach_into_a_directory() {
        let reaches = |line: &str| Ignore::parse(&format!("var/db\n{line}")).unwrap().may_reinclude_inside("var/db");
        for line in ["!var/db/a", "!*/d?/a/b", "!**/a", "!**.md", "!var/**"] {
            assert!(reaches(line), "{line}");
        }
        for line in ["", "#!var/db/a", "!a", "!*.md", "!var/*.md", "!var/db2/a", "var/db/a"] {
            assert!(!reaches(line), "{line}");
        }
    }

    #[test]
    fn lines_that_mean_nothing() {
        for (text, line) in [("a\n!", 2), ("[a", 1), ("[]", 1), ("a\n\n[a-", 3), ("x\\", 1)] {
            assert_eq!(Ignore::parse(text).unwrap_err().line, line, "{text:?}");
        }
    }
}
