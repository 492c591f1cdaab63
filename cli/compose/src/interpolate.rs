//! Variable interpolation in values (Compose Specification, section 12): `$VAR`, `${VAR}`, `$$`, and `${VAR:-default}`,
//! `${VAR:?message}` and `${VAR:+text}`, each also without the colon.
//!
//! Never touches keys or reads the environment itself. Used for manifests and env files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proto_model::limits::MANIFEST_MAX_BYTES;

use super::tree::{Fault, Mark, Node, Scalar, Value};

/// Maximum nesting of `${A:-${B:-...}}`.
const NESTING_MAX: usize = 16;
/// Total size limit for all interpolated values.
const SUBSTITUTED_MAX_BYTES: usize = 4 * MANIFEST_MAX_BYTES;
const FORMS: &str = "write `${NAME}`, `${NAME:-default}` or `${NAME:?message}`; for a literal dollar sign, write `$$`";

/// The hint for a missing variable, in a project without stored variables.
pub const SET_LOCALLY: &str = "set the variable in the environment or in `.env`";

/// Looks up a variable by name.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Given a value's position and n (from 0), returns the position of its n-th `$`.
pub type Dollars<'a> = &'a dyn Fn(Mark, usize) -> Mark;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Expanded {
    pub text: String,
    /// Variables that are not set and were taken as empty.
    pub unset: Vec<Unset>,
}

/// A variable that is not set and was taken as empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unset {
    pub name: String,
    /// Byte offset of the `$`.
    pub offset: usize,
    /// Written as `${NAME}`, so clearly not meant as a literal `$`.
    pub is_braced: bool,
}

/// Why a text cannot be substituted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Byte offset of the failing substitution.
    pub offset: usize,
    pub message: String,
    pub hint: String,
    missing_variable: Option<String>,
}

impl Refusal {
    pub fn at(self, at: Mark) -> Fault {
        Fault { missing_variable: self.missing_variable, ..Fault::new(at, self.message, &self.hint) }
    }
}

// === impl Unset ===

impl Unset {
    pub fn message(&self) -> String {
        let name = &self.name;
        match self.is_braced {
            true => format!("the variable `{name}` is not set: an empty string is used"),
            false => format!(
                "the variable `{name}` is not set: an empty string is used; for a literal dollar sign, write `$$`"
            ),
        }
    }
}

/// Substitutes the variables of one text. A dollar sign that no name follows stays as it is.
pub fn expand(source: &str, variables: Variables<'_>) -> Result<Expanded, Refusal> {
    let mut expander = Expander { source, variables, unset: Vec::new(), has_pairs: true };
    let mut text = String::with_capacity(source.len());
    expander.run(0..source.len(), 0, Some(&mut text))?;
    Ok(Expanded { text, unset: expander.unset })
}

struct Expander<'a> {
    source: &'a str,
    variables: Variables<'a>,
    unset: Vec<Unset>,
    /// False once a default value with unbalanced braces has been seen.
    has_pairs: bool,
}

impl Expander<'_> {
    /// Interpolates `part` of the source into `out`. Without `out` it only checks the syntax.
    fn run(&mut self, part: Range<usize>, depth: usize, mut out: Option<&mut String>) -> Result<(), Refusal> {
        let source = self.source;
        let mut at = part.start;
        while at < part.end {
            let rest = &source[at..part.end];
            let plain = rest.find('$').unwrap_or(rest.len());
            push(&mut out, &rest[..plain]);
            at += plain;
            if at < part.end {
                at = self.dollar(at, part.end, depth, out.as_deref_mut())?;
            }
            if out.as_ref().is_some_and(|o| o.len() > MANIFEST_MAX_BYTES) {
                return Err(refusal(
                    at,
                    format!("the value is longer than {MANIFEST_MAX_BYTES} bytes after variable substitution"),
                    "",
                ));
            }
        }
        Ok(())
    }

    /// Substitutes what begins with the dollar sign at `start`, and returns where it ends.
    fn dollar(
        &mut self,
        start: usize,
        end: usize,
        depth: usize,
        mut out: Option<&mut String>,
    ) -> Result<usize, Refusal> {
        let source = self.source;
        let after = &source[start + 1..end];
        if after.starts_with('$') {
            push(&mut out, "$");
            return Ok(start + 2);
        }
        if after.starts_with('{') {
            return self.braced(start, end, depth, out);
        }
        let name = &after[..name_length(after)];
        match name {
            "" => push(&mut out, "$"),
            name => self.plain(Unset { name: name.to_owned(), offset: start, is_braced: false }, out),
        }
        Ok(start + 1 + name.len())
    }

    fn plain(&mut self, variable: Unset, mut out: Option<&mut String>) {
        if out.is_some() {
            match (self.variables)(&variable.name) {
                Some(value) => push(&mut out, &value),
                None => self.unset.push(variable),
            }
        }
    }

    fn braced(
        &mut self,
        start: usize,
        end: usize,
        depth: usize,
        mut out: Option<&mut String>,
    ) -> Result<usize, Refusal> {
        let source = self.source;
        let inside = &source[start + 2..end];
        let name = &inside[..name_length(inside)];
        if name.is_empty() {
            return Err(refusal(start, "`${` is not followed by the name of a variable", FORMS));
        }
        let rest = &inside[name.len()..];
        if rest.starts_with('}') {
            self.plain(Unset { name: name.to_owned(), offset: start, is_braced: true }, out);
            return Ok(start + 2 + name.len() + 1);
        }
        let empty_counts = rest.starts_with(':');
        let operator = rest[usize::from(empty_counts)..].chars().next().filter(|c| matches!(c, '-' | '?' | '+'));
        let Some(operator) = operator else {
            return Err(refusal(start, format!("`${{{name}` is not closed by `}}`"), FORMS));
        };
        let word_at = start + 2 + name.len() + usize::from(empty_counts) + 1;
        let Some(close) = self.closing(word_at, end) else {
            return Err(refusal(start, "`${` is not closed by `}`", FORMS));
        };
        if depth >= NESTING_MAX {
            let message = format!("variable substitutions are nested deeper than {NESTING_MAX} levels");
            return Err(refusal(start, message, ""));
        }
        let value = (self.variables)(name).filter(|v| !(empty_counts && v.is_empty()));
        let wants_word = out.is_some() && (operator == '+') == value.is_some();
        let mut word = String::new();
        self.run(word_at..close, depth + 1, wants_word.then_some(&mut word))?;
        match (operator, value) {
            ('?', None) if out.is_some() => return Err(required(start, name, empty_counts, &word)),
            ('+', None) => {}
            ('+', Some(_)) | (_, None) => push(&mut out, &word),
            (_, Some(value)) => push(&mut out, &value),
        }
        Ok(close + 1)
    }

    /// Finds the `}` that ends a default value, skipping balanced braces as in `{"a":1}`. If braces are unbalanced,
    /// only nested `${...}` are skipped.
    fn closing(&mut self, from: usize, end: usize) -> Option<usize> {
        let text = &self.source[from..end];
        let paired = if self.has_pairs { closing_brace(text, false) } else { None };
        self.has_pairs = paired.is_some();
        paired.or_else(|| closing_brace(text, true)).map(|at| from + at)
    }
}

/// The offset of the first unmatched `}`. With `only_own`, only `${` counts as an opening brace.
fn closing_brace(text: &str, only_own: bool) -> Option<usize> {
    let (mut open, mut before) = (0_usize, b' ');
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'{' if !only_own || before == b'$' => open += 1,
            b'}' if open == 0 => return Some(at),
            b'}' => open -= 1,
            _ => {}
        }
        // `$$` is an escape, so `$${` does not open a substitution.
        before = if byte == b'$' && before == b'$' { b' ' } else { byte };
    }
    None
}

fn push(out: &mut Option<&mut String>, text: &str) {
    if let Some(out) = out {
        out.push_str(text);
    }
}

fn refusal(offset: usize, message: impl Into<String>, hint: &str) -> Refusal {
    Refusal { offset, message: message.into(), hint: hint.to_owned(), missing_variable: None }
}

fn required(start: usize, name: &str, empty_counts: bool, word: &str) -> Refusal {
    let state = if empty_counts { "is not set or is empty" } else { "is not set" };
    let colon = if word.is_empty() { "" } else { ": " };
    let hint = format!("{SET_LOCALLY}: {name}=...");
    let message = format!("the variable `{name}` {state}{colon}{word}");
    Refusal { offset: start, message, hint, missing_variable: Some(name.to_owned()) }
}

fn name_length(text: &str) -> usize {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return 0;
    }
    text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len())
}

/// Errors and warnings from interpolating a tree.
#[derive(Debug, Default)]
pub struct Findings {
    /// For each unset variable, the position of its first use and the warning.
    pub unset: BTreeMap<String, (Mark, String)>,
    /// The values in which each of those stands.
    pub unset_in: BTreeMap<String, BTreeSet<Mark>>,
    /// The values that an unset variable has left empty, each with its name.
    pub emptied: BTreeMap<Mark, String>,
    /// Substitutions that failed, each with the place of its value.
    pub faults: Vec<(Mark, Fault)>,
    /// Running total across all files, for the size limit.
    pub substituted_bytes: usize,
}

/// The lookups needed to interpolate a tree.
#[derive(Clone, Copy)]
pub struct Substitution<'a> {
    pub variables: Variables<'a>,
    pub dollars: Dollars<'a>,
}

// === impl Substitution ===

impl Substitution<'_> {
    /// Substitutes variables in all values of the document, except under the top-level `x-` keys of other tools.
    pub fn document(self, root: &mut Node, findings: &mut Findings) {
        if let Value::Map(entries) = &mut root.value {
            for entry in entries.iter_mut().filter(|e| !e.key.starts_with("x-") || e.key == "x-wherry") {
                self.node(&mut entry.value, findings);
            }
        }
    }

    /// Substitutes variables in one value and all below it.
    pub fn node(self, node: &mut Node, findings: &mut Findings) {
        match &mut node.value {
            Value::Null => {}
            Value::List(items) => items.iter_mut().for_each(|item| self.node(item, findings)),
            Value::Map(entries) => entries.iter_mut().for_each(|e| self.node(&mut e.value, findings)),
            Value::Scalar(scalar) if scalar.text.contains('$') => self.scalar(node.at, scalar, findings),
            Value::Scalar(_) => {}
        }
    }

    fn scalar(self, at: Mark, scalar: &mut Scalar, findings: &mut Findings) {
        if findings.substituted_bytes > SUBSTITUTED_MAX_BYTES {
            return;
        }
        let place = |offset: usize| (self.dollars)(at, scalar.text[..offset].matches('$').count());
        match expand(&scalar.text, self.variables) {
            Ok(expanded) => {
                findings.substituted_bytes += expanded.text.len();
                if findings.substituted_bytes > SUBSTITUTED_MAX_BYTES {
                    let message = format!("substituted values have more than {SUBSTITUTED_MAX_BYTES} bytes in total");
                    findings.faults.push((at, Fault::new(at, message, "")));
                }
                if let Some(unset) = expanded.unset.first().filter(|_| expanded.text.is_empty()) {
                    findings.emptied.insert(at, unset.name.clone());
                }
                for unset in expanded.unset {
                    let told = || (place(unset.offset), unset.message());
                    findings.unset_in.entry(unset.name.clone()).or_default().insert(at);
                    findings.unset.entry(unset.name.clone()).or_insert_with(told);
                }
                *scalar = Scalar { text: expanded.text, plain: scalar.plain, substituted: true };
            }
            Err(refused) => {
                let dollar = place(refused.offset);
                findings.faults.push((at, refused.at(dollar)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(name: &str) -> Option<String> {
        match name {
            "SET" => Some("yes".into()),
            "EMPTY" => Some(String::new()),
            "DOLLAR" => Some("${SET}".into()),
            _ => None,
        }
    }

    fn shown(source: &str) -> String {
        match expand(source, &variables) {
            Ok(e) if e.unset.is_empty() => e.text,
            Ok(e) => {
                let unset: Vec<String> = e.unset.iter().map(|u| format!("{}@{}", u.name, u.offset)).collect();
                format!("{} [{}]", e.text, unset.join(","))
            }
            Err(r) => format!("{}: {}", r.offset, r.message),
        }
    }

    #[test]
    fn every_form() {
        for (source, want) in [
            ("plain", "plain"),
            ("$SET-$SET.", "yes-yes."),
            ("a${SET}b", "ayesb"),
            ("$$SET $${SET}", "$SET ${SET}"),
            ("${NOT}|", "| [NOT@0]"),
            ("a$NOT|", "a| [NOT@1]"),
            ("${NOT:-d}${NOT-d}", "dd"),
            ("${EMPTY:-d}|${EMPTY-d}", "d|"),
            ("${SET:-d}${SET-d}", "yesyes"),
            ("${SET:+x}${SET+x}|${NOT:+x}${NOT+x}|${EMPTY:+x}|${EMPTY+x}", "xx|||x"),
            ("${SET:?gone}", "yes"),
            ("${EMPTY?gone}", ""),
            ("a ${EMPTY:?gone}", "2: the variable `EMPTY` is not set or is empty: gone"),
            ("${NOT?}", "0: the variable `NOT` is not set"),
            ("${NOT:-${NOT2:-${SET}}}", "yes"),
            ("${NOT:-a $SET b}c", "a yes bc"),
            ("${NOT:?need $SET}", "0: the variable `NOT` is not set or is empty: need yes"),
            ("${SET:-${NOT:?unused}}", "yes"),
            ("${SET:-$NOT}", "yes"),
            ("$DOLLAR", "${SET}"),
            ("${NOT:-ä}ö", "äö"),
        ] {
            assert_eq!(shown(source), want, "{source}");
        }
    }

    #[test]
    fn dollar_signs_that_no_name_follows_stay() {
        for text in ["costs $5", "$", "$2y$10$", "$(date) $[1]", "50 $, 100 $.", "$-x $}", "ä$ö"] {
            assert_eq!(shown(text), text);
        }
        assert_eq!(shown("$2y$$SET$SET$"), "$2y$SETyes$");
        assert_eq!(shown("${NOT:-$2y$}|"), "$2y$|");
    }

    #[test]
    fn braces_of_a_default_are_pairs() {
        for (source, want) in [
            (r#"${NOT:-{"a":1}}|"#, r#"{"a":1}|"#),
            (r#"${SET:-{"a":1}}|"#, "yes|"),
            (r#"${NOT:-{"a":{"b":"${SET}"}}}|"#, r#"{"a":{"b":"yes"}}|"#),
            ("${SET:+{}}${NOT-{}}|", "{}{}|"),
            // Where they are not, the first one closes.
            ("${NOT:-{}|", "{|"),
            ("${NOT:-{${SET}}|${NOT:-{}", "{yes|{"),
            ("${NOT:-$${}|", "${|"),
        ] {
            assert_eq!(shown(source), want, "{source}");
        }
    }

    #[test]
    fn malformed_substitutions_are_refused_where_they_stand() {
        for (source, want) in [
            ("a ${}", "2: `${` is not followed by the name of a variable"),
            ("${ SET}", "0: `${` is not followed by the name of a variable"),
            ("${1}", "0: `${` is not followed by the name of a variable"),
            ("${SET", "0: `${SET` is not closed by `}`"),
            ("${SET!}", "0: `${SET` is not closed by `}`"),
            ("${SET:x}", "0: `${SET` is not closed by `}`"),
            ("a${NOT:-b", "1: `${` is not closed by `}`"),
        ] {
            assert_eq!(shown(source), want, "{source}");
        }
    }

    #[test]
    fn nesting_and_growth_are_bounded() {
        let deep = format!("{}{}", "${NOT:-".repeat(50_000), "}".repeat(50_000));
        assert!(shown(&deep).contains("nested deeper than 16 levels"));
        let wide = "$BIG".repeat(100_000);
        let big = |_: &str| Some("x".repeat(1000));
        let refused = expand(&wide, &big).expect_err("100 MB");
        assert!(refused.message.contains("bytes after variable substitution"), "{}", refused.message);
    }
}
