//! Parses `.env` and `env_file` contents as Compose does (`export`, quotes, comments, interpolation), or as raw.
//!
//! Opens no files. Called by `assemble` and `lower/environment`.

use std::collections::BTreeMap;

use super::encoding;
use super::interpolate::{Unset, Variables, expand};
use super::tree::{Fault, Mark};
use super::typography::{plain_quote, without_fences};
use crate::context::Context;
use crate::notice_kind::NoticeKind;

/// A parsed env file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Dotenv {
    /// If a name is defined twice, the last definition wins.
    pub variables: BTreeMap<String, String>,
    pub faults: Vec<Fault>,
    /// Warnings with their positions.
    pub remarks: Vec<(NoticeKind, Mark, String)>,
    /// The variables for which an empty string was used.
    pub unset: Vec<String>,
}

/// Parses an env file, and reports its errors under the name `file`.
pub fn variables(
    cx: &mut Context<'_>,
    file: &str,
    bytes: &[u8],
    is_raw: bool,
    outer: Variables<'_>,
    earlier: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let found = match encoding::decode(bytes) {
        Ok(text) if is_raw => parse_raw(&text, outer),
        Ok(text) => parse(&text, outer, earlier),
        Err(fault) => Dotenv { faults: vec![fault], ..Dotenv::default() },
    };
    for fault in found.faults {
        let hint = cx.hint_for(&fault);
        cx.problem_in(file, fault.at, fault.message, &hint);
    }
    cx.variables.unset.extend(found.unset);
    for (kind, at, text) in found.remarks {
        cx.notice_in(kind, file, at, text);
    }
    found.variables
}

/// Parses Compose's format. A bare `KEY` takes its value from `outer`, or is skipped. Interpolation looks in `outer`,
/// then in this file, then in `earlier`.
pub fn parse(text: &str, outer: Variables<'_>, earlier: &BTreeMap<String, String>) -> Dotenv {
    let fences = if text.trim_start().starts_with("```") { without_fences(text).map(Some) } else { Ok(None) };
    let (unfenced, remarks) = match fences {
        Err(fault) => return Dotenv { faults: vec![fault], ..Dotenv::default() },
        Ok(None) => (text.into(), Vec::new()),
        Ok(Some(meant)) => (meant.text, meant.remarks),
    };
    // Treat CR as the line ending if the file has no LF (classic Mac OS).
    let text = if unfenced.contains('\n') { unfenced } else { unfenced.replace('\r', "\n").into() };
    let remarks = remarks.into_iter().map(|(at, text)| (NoticeKind::Typography, at, text)).collect();
    let found = Dotenv { remarks, ..Dotenv::default() };
    let mut reader = Reader { text: &text, at: 0, line: 1, outer, earlier, found };
    while reader.at < text.len() {
        let end = reader.statement();
        reader.line += u32::try_from(text[reader.at..end].matches('\n').count()).unwrap_or(0);
        reader.at = end;
    }
    reader.found
}

/// Parses `KEY=value` lines literally, like `docker run --env-file`: no quotes, no interpolation.
pub fn parse_raw(text: &str, outer: Variables<'_>) -> Dotenv {
    let mut found = Dotenv::default();
    for (line, content) in (1..).zip(text.lines()) {
        let content = content.trim_start();
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        let (key, value) = match content.split_once('=') {
            Some((key, value)) => (key, Some(value.to_owned())),
            None => (content, outer(content)),
        };
        if let Some(complaint) = bad_name(key) {
            found.faults.push(Fault::new(Mark { file: 0, line, col: 1 }, complaint, "write `KEY=value`"));
        } else if let Some(value) = value {
            found.variables.insert(key.to_owned(), value);
        }
    }
    found
}

struct Reader<'t> {
    text: &'t str,
    /// Byte offset of the line on which the current statement starts.
    at: usize,
    line: u32,
    outer: Variables<'t>,
    earlier: &'t BTreeMap<String, String>,
    found: Dotenv,
}

// === impl Reader ===

impl<'t> Reader<'t> {
    /// Converts a byte offset in the current statement to line and column.
    fn mark(&self, at: usize) -> Mark {
        let before = &self.text[self.at..at];
        let lines = u32::try_from(before.matches('\n').count()).unwrap_or(0);
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count();
        Mark { file: 0, line: self.line + lines, col: u32::try_from(column).unwrap_or(u32::MAX).saturating_add(1) }
    }

    fn fault(&mut self, at: usize, message: impl Into<String>, hint: &str) {
        self.found.faults.push(Fault::new(self.mark(at), message, hint));
    }

    /// The rest of the line from offset `at`, and the offset of the next line.
    fn line_at(&self, at: usize) -> (&'t str, usize) {
        let text = self.text;
        let rest = &text[at..];
        let end = rest.find('\n').map_or(rest.len(), |end| end + 1);
        (rest[..end].trim_end_matches(['\n', '\r']), at + end)
    }

    /// Reads one statement and returns where the line after it begins.
    fn statement(&mut self) -> usize {
        let (line, next) = self.line_at(self.at);
        let trimmed = line.trim_start();
        if trimmed.is_empty() || trimmed.starts_with('#') {
            return next;
        }
        let exported = trimmed.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace));
        let statement = exported.unwrap_or(trimmed).trim_start();
        let key_at = self.at + line.len() - statement.len();
        let key_bytes = statement.find(['=', ':', '#']).unwrap_or(statement.len());
        let key = statement[..key_bytes].trim_end();
        if let Some(complaint) = bad_name(key) {
            self.fault(key_at, complaint, "write `KEY=value`");
            return next;
        }
        if statement[key_bytes..].starts_with(['=', ':']) {
            return self.value(key, key_at + key_bytes + 1);
        }
        if let Some(value) = (self.outer)(key) {
            self.found.variables.insert(key.to_owned(), value);
        }
        next
    }

    /// Parses the value at offset `at` and returns the offset of the following line.
    fn value(&mut self, key: &str, at: usize) -> usize {
        let (line, next) = self.line_at(at);
        let content = line.trim_start();
        let start = at + line.len() - content.len();
        if let Some(quote) = content.chars().next().filter(|c| matches!(c, '"' | '\'')) {
            return self.quoted(key, quote, start);
        }
        let remark = remark_in(line);
        let value = line[..remark.unwrap_or(line.len())].trim();
        if let Some((quote, inside)) = quotes_of_an_editor(value) {
            let message = "the typographic (curly) quotes around this value are removed; if they are part of \
             the value, put plain quotes around them";
            self.found.remarks.push((NoticeKind::Typography, self.mark(start), message.to_owned()));
            let opening = value.chars().next().map_or(0, char::len_utf8);
            self.take(key, quote, start + opening, inside);
            return next;
        }
        if let Some(remark) = remark.filter(|_| value.is_empty()).map(|at| &line[at..])
            && remark[1..].starts_with(|c: char| c.is_alphanumeric())
        {
            // The text may be a password.
            let message =
                format!("`{key}` is empty, because a `#` after a space begins a comment; put the value in quotes");
            self.found.remarks.push((NoticeKind::ValueReadAsComment, self.mark(start), message));
        }
        self.substitute(key, value.to_owned(), start, value);
        next
    }

    fn quoted(&mut self, key: &str, quote: char, start: usize) -> usize {
        let text = self.text;
        let body = &text[start + 1..];
        let Some(end) = closing_quote(body, quote) else {
            self.fault(start, format!("the value of `{key}` has no closing {quote}"), "close the quote");
            return text.len();
        };
        self.take(key, quote, start + 1, &body[..end]);
        let (trailing, next) = self.line_at(start + 1 + end + 1);
        let trailing = trailing.trim();
        if !trailing.is_empty() && !trailing.starts_with('#') {
            self.fault(
                start,
                "there is unexpected text after the closing quote",
                "only a `# comment` may follow the closing quote",
            );
        }
        next
    }

    /// Stores a quoted value. Only double-quoted values are interpolated.
    fn take(&mut self, key: &str, quote: char, at: usize, inside: &str) {
        match quote {
            '\'' => _ = self.found.variables.insert(key.to_owned(), inside.replace("\\'", "'")),
            _ => self.substitute(key, unescape(inside), at, inside),
        }
    }

    /// Interpolates `text` and stores it under `key`. `written` is its source at offset `at`, for error positions.
    fn substitute(&mut self, key: &str, text: String, at: usize, written: &str) {
        let expanded = {
            let lookup = |name: &str| {
                let written = || self.found.variables.get(name).or_else(|| self.earlier.get(name)).cloned();
                (self.outer)(name).or_else(written)
            };
            expand(&text, &lookup)
        };
        match expanded {
            Ok(expanded) => {
                for unset in expanded.unset {
                    let place = self.mark(at + place_in(written, &unset));
                    self.found.remarks.push((NoticeKind::UnsetVariable, place, unset.message()));
                    self.found.unset.push(unset.name);
                }
                self.found.variables.insert(key.to_owned(), expanded.text);
            }
            Err(refused) => self.found.faults.push(refused.at(self.mark(at))),
        }
    }
}

/// The offset of a variable reference in the source text, before unescaping.
fn place_in(written: &str, unset: &Unset) -> usize {
    let brace = if unset.is_braced { "{" } else { "" };
    written.find(&format!("${brace}{}", unset.name)).unwrap_or(0)
}

/// The offset of an inline comment. `#` starts one only after whitespace, as colours and passwords contain it.
fn remark_in(line: &str) -> Option<usize> {
    let mut before = 'x';
    line.char_indices().find_map(|(at, c)| {
        let is_remark = c == '#' && before == ' ';
        before = c;
        is_remark.then_some(at)
    })
}

/// If typographic quotes surround the whole value, returns the matching ASCII quote and the text inside.
fn quotes_of_an_editor(value: &str) -> Option<(char, &str)> {
    let (first, last) = (value.chars().next()?, value.chars().next_back()?);
    let quote = plain_quote(first).filter(|quote| plain_quote(last) == Some(*quote))?;
    Some((quote, value.get(first.len_utf8()..value.len() - last.len_utf8())?))
}

fn closing_quote(body: &str, quote: char) -> Option<usize> {
    let mut escaped = false;
    for (at, c) in body.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            c if c == quote => return Some(at),
            _ => {}
        }
    }
    None
}

/// Resolves `echo`-style escapes in a double-quoted value. `\$` becomes `$$`, a literal `$` after interpolation.
fn unescape(body: &str) -> String {
    let mut text = String::with_capacity(body.len());
    let mut rest = body;
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        let Some(c) = after.chars().next() else {
            text.push('\\');
            return text;
        };
        rest = &after[c.len_utf8()..];
        match c {
            'a' => text.push('\u{7}'),
            'b' => text.push('\u{8}'),
            'f' => text.push('\u{c}'),
            'n' => text.push('\n'),
            'r' => text.push('\r'),
            't' => text.push('\t'),
            'v' => text.push('\u{b}'),
            '"' | '\\' => text.push(c),
            '$' => text.push_str("$$"),
            other => match rest.get(..3).filter(|_| other == '0').and_then(octal) {
                Some(code) => {
                    text.push(code);
                    rest = &rest[3..];
                }
                None => text.extend(['\\', other]),
            },
        }
    }
    text.push_str(rest);
    text
}

/// The character of three octal digits.
fn octal(digits: &str) -> Option<char> {
    let is_number = digits.bytes().all(|b| b.is_ascii_digit());
    u8::from_str_radix(digits, 8).ok().filter(|_| is_number).map(char::from)
}

fn bad_name(key: &str) -> Option<String> {
    if key.is_empty() {
        return Some("a variable has no name".into());
    }
    let bad = key.chars().find(|c| !proto_model::variable::is_name_character(*c))?;
    Some(format!("a variable name cannot contain `{}`", bad.escape_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outer(name: &str) -> Option<String> {
        (name == "OUTER").then(|| "o".to_owned())
    }

    fn read(text: &str) -> Dotenv {
        parse(text, &outer, &BTreeMap::from([("BEFORE".to_owned(), "b".to_owned())]))
    }

    #[track_caller]
    fn check(text: &str, want: &[(&str, &str)]) {
        let found = read(text);
        let got: Vec<_> = found.variables.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        assert_eq!((got.as_slice(), found.faults.len()), (want, 0), "{text}: {:?}", found.faults);
    }

    #[test]
    fn what_compose_reads() {
        check("A=1\nB=two words \n", &[("A", "1"), ("B", "two words")]);
        check("export A=1\r\nB: 2\r\nexport\tC =3", &[("A", "1"), ("B", "2"), ("C", "3")]);
        check("A='$X # \\' y'  # c", &[("A", "$X # ' y")]);
        check(r#"A="a\tb\"c\$d\n\w\'\0123\07" "#, &[("A", "a\tb\"c$d\n\\w\\'S\\07")]);
        check("A=\"two\nlines\"\nB=1", &[("A", "two\nlines"), ("B", "1")]);
        check("A=1\nB=${A}${OUTER}${BEFORE}${NO:-d}\nC='${A}'", &[("A", "1"), ("B", "1obd"), ("C", "${A}")]);
        check("OUTER\nMISSING\nB=$OUTER", &[("B", "o"), ("OUTER", "o")]);
        check("A=1\nB=$A\nA=2\nBEFORE=x\nC=$A$BEFORE", &[("A", "2"), ("B", "1"), ("BEFORE", "x"), ("C", "2x")]);
        check(
            "exported=1\na[1]=c\na.b-c=d\ntükör=ö",
            &[("a.b-c", "d"), ("a[1]", "c"), ("exported", "1"), ("tükör", "ö")],
        );
    }

    #[test]
    fn a_remark_begins_after_a_space() {
        check(
            "# comment\n\n  A=1 # said\nB=a#b\nC=#ff8800\nD=\n",
            &[("A", "1"), ("B", "a#b"), ("C", "#ff8800"), ("D", "")],
        );
        check("A= # later\nB=\"a # b\" # c\nC=1\t#x # y", &[("A", ""), ("B", "a # b"), ("C", "1\t#x")]);
        let found = read("A=1\nB = #fff\n");
        let said: Vec<_> = found.remarks.iter().map(|(_, at, text)| format!("{}:{} {text}", at.line, at.col)).collect();
        assert_eq!(said, ["2:5 `B` is empty, because a `#` after a space begins a comment; put the value in quotes"]);
    }

    #[test]
    fn passwords_keep_their_dollar_signs() {
        check(
            "A=$2y$10$.x\nB=\"$(date) $5\"\nC=pa$$word",
            &[("A", "$2y$10$.x"), ("B", "$(date) $5"), ("C", "pa$word")],
        );
    }

    #[test]
    fn what_editors_make_of_it() {
        check("A\u{a0}=\u{a0}1\u{a0}\n\u{a0}B=2", &[("A", "1"), ("B", "2")]);
        check("A=“x $OUTER” # c\nB=‘$X’\nC=“a” b\nD=it’s", &[("A", "x o"), ("B", "$X"), ("C", "“a” b"), ("D", "it’s")]);
        let found = read("A=“ä $NOPE”\n");
        assert!(found.remarks.iter().any(|(_, at, _)| (at.line, at.col) == (1, 6)), "{:?}", found.remarks);
        check("```env\nA=1\n```\n", &[("A", "1")]);
        check("A=1\rB=2\r", &[("A", "1"), ("B", "2")]);
    }

    #[test]
    fn lines_that_cannot_be_read_are_named() {
        for (text, place, message) in [
            ("A=1\n=2", (2, 1), "a variable has no name"),
            (" A B=2", (1, 2), "a variable name cannot contain ` `"),
            ("A=1\n\nB=\"x\nC=2", (3, 3), "the value of `B` has no closing \""),
            ("A='x' y", (1, 3), "there is unexpected text after the closing quote"),
            ("A=${B:?gone}", (1, 3), "the variable `B` is not set or is empty: gone"),
        ] {
            let found = read(text);
            let got: Vec<_> = found.faults.iter().map(|f| ((f.at.line, f.at.col), f.message.as_str())).collect();
            assert_eq!(got, [(place, message)], "{text}");
        }
    }

    #[test]
    fn variables_that_are_not_set_are_named_where_they_stand() {
        let found = read("A=1\nB=a $NOPE\nC=\"\\$x\n ${NEVER}\"");
        let places: Vec<_> = found.remarks.iter().map(|(_, at, _)| (at.line, at.col)).collect();
        assert_eq!(places, [(2, 5), (4, 2)]);
        assert!(found.remarks[0].2.ends_with("for a literal dollar sign, write `$$`"), "{:?}", found.remarks);
    }

    #[test]
    fn raw_is_taken_word_by_word() {
        let found = parse_raw("# c\nA=\"$X\" # no comment\nOUTER\nGONE\n", &outer);
        let want = [("A", "\"$X\" # no comment"), ("OUTER", "o")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(found.variables, BTreeMap::from(want));
        assert_eq!(parse_raw("=x", &outer).faults.len(), 1);
    }
}
