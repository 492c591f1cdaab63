//! Finds and replaces the images that a Dockerfile names in `FROM`, `COPY --from` and `RUN --mount`. Pure.

use super::heredocs::{instructions, words};
use std::collections::{BTreeMap, BTreeSet};

/// Longer values are no image names, and arguments that repeat each other would grow exponentially.
const VALUE_MAX_BYTES: usize = 4_096;

type Arguments = BTreeMap<String, String>;

/// A Dockerfile that has been read.
#[derive(Debug, Default)]
pub struct Bases {
    /// As `familiar` writes them, before any replacement.
    pub images: BTreeSet<String>,
    pub stages: BTreeSet<String>,
    /// With the replacements made. Line numbers are preserved.
    pub text: String,
}

/// The shortest spelling of an image's name, by which BuildKit looks for a named context.
pub fn familiar(name: &str) -> &str {
    let name = name.strip_prefix("docker.io/").or(name.strip_prefix("index.docker.io/")).unwrap_or(name);
    let name = name.strip_prefix("library/").unwrap_or(name);
    name.strip_suffix(":latest").unwrap_or(name)
}

/// `replacements` are by familiar name.
pub fn read(text: &str, args: &Arguments, replacements: &BTreeMap<String, String>) -> Bases {
    let lines = Vec::from_iter(text.trim_start_matches('\u{feff}').split('\n'));
    let mut written = Vec::from_iter(lines.iter().map(|line| (*line).to_owned()));
    let (mut bases, mut globals, mut is_in_stage) = (Bases::default(), Arguments::new(), false);
    for (instruction, range) in instructions(&lines) {
        let words = words(&instruction);
        let Some((keyword, rest)) = words.split_first() else { continue };
        let (flags, operands) = rest.split_at(rest.iter().take_while(|word| word.starts_with("--")).count());
        let (names, stage): (Vec<&str>, _) = match keyword.to_ascii_uppercase().as_str() {
            "ARG" if !is_in_stage => {
                operands.iter().for_each(|word| declare(word, args, &mut globals));
                continue;
            }
            "FROM" => (operands.iter().take(1).copied().collect(), operands.get(2)),
            "COPY" | "RUN" => (flags.iter().filter_map(|flag| source(flag)).collect(), None),
            _ => continue,
        };
        is_in_stage = true;
        let mut changed = instruction.clone();
        for name in names.into_iter().rev() {
            let image = expanded(name, &globals);
            if image == "scratch" || image.parse::<u32>().is_ok() || bases.stages.contains(&image.to_lowercase()) {
                continue;
            }
            if let Some(other) = replacements.get(familiar(&image)) {
                let start = name.as_ptr().addr() - instruction.as_ptr().addr();
                changed.replace_range(start..start + name.len(), other);
            }
            bases.images.insert(familiar(&image).to_owned());
        }
        bases.stages.extend(stage.map(|stage| stage.to_lowercase()));
        if changed != instruction {
            written[range.clone()].fill(String::new());
            written[range.start] = changed;
        }
    }
    Bases { text: written.join("\n"), ..bases }
}

fn declare(word: &str, args: &Arguments, globals: &mut Arguments) {
    let (name, default) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
    let value = args.get(name).cloned().or_else(|| Some(expanded(default?, globals)));
    globals.extend(value.filter(|value| value.len() <= VALUE_MAX_BYTES).map(|value| (name.to_owned(), value)));
}

/// The `NAME` of `--from=NAME` or `--mount=from=NAME`.
fn source(flag: &str) -> Option<&str> {
    let mut options = flag.strip_prefix("--mount=").or(flag.strip_prefix("--"))?.split(',');
    options.find_map(|option| Some(option.trim_matches('"').strip_prefix("from=")?.trim_matches(['"', '\''])))
}

/// Removes quotes, and substitutes `$NAME`, `${NAME}`, `${NAME:-WORD}` and `${NAME:+WORD}`, the innermost first.
fn expanded(word: &str, arguments: &Arguments) -> String {
    let name_length = |text: &str| text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    let value = |name: &str| arguments.get(name).map_or("", String::as_str);
    let word = word.replace(['"', '\''], "");
    let (mut left, mut done) = (word.as_str(), String::new());
    while let Some((before, after)) = left.rsplit_once('$') {
        done = match format!("{after}{done}").strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            Some((inner, rest)) => {
                let (name, modifier) = inner.split_at(name_length(inner));
                match (modifier.trim_start_matches(':').split_at_checked(1), value(name).is_empty()) {
                    (Some(("-", other)), true) | (Some(("+", other)), false) => format!("{other}{rest}"),
                    (None | Some(("-" | "+" | "?", _)), _) => format!("{}{rest}", value(name)),
                    _ => return word,
                }
            }
            None => {
                let (name, rest) = after.split_at(name_length(after));
                format!("{}{rest}{done}", value(name))
            }
        };
        left = before;
    }
    format!("{left}{done}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_told_from_stages_and_from_text() {
        let args = [("TAG".to_owned(), "2".to_owned())].into();
        for (text, images) in [
            ("from --platform=$BUILDPLATFORM docker.io/library/a:latest as b\nFROM b\nFROM scratch", "a"),
            ("\u{feff}FROM a AS a\r\nCOPY --from=0 x y\r\nCOPY --link --from=\"b:1\" x y\r\n", "a b:1"),
            ("ARG TAG=1 A=\"a\"\nARG B=$A$A:$TAG\nFROM $B\nARG A=z\nFROM ${C:-${A}b}${TAG:+:v}", "aa:2 ab:v"),
            ("FROM a\nRUN --mount=type=bind,from=b,target=/b \\\n --mount=from=c cp --from=d", "a b c"),
            ("FROM a\n# FROM b\nRUN python <<END\nfrom c import d\nEND\nFROM e", "a e"),
        ] {
            assert_eq!(Vec::from_iter(read(text, &args, &BTreeMap::new()).images).join(" "), images, "{text}");
        }
    }

    #[test]
    fn a_replacement_changes_nothing_else() {
        let text = "FROM \\\n b\nRUN --mount=from=a,target=/a \\\n --mount=from=a:latest ls  a\nFROM a AS a\nFROM a\n";
        let expect = "FROM \\\n b\nRUN --mount=from=x:1,target=/a  --mount=from=x:1 ls  a\n\nFROM x:1 AS a\nFROM a\n";
        assert_eq!(read(text, &Arguments::new(), &[("a".to_owned(), "x:1".to_owned())].into()).text, expect);
    }

    #[test]
    fn arguments_do_not_grow_without_bound() {
        let text = format!("ARG A=a\n{}FROM $A", "ARG A=$A$A\n".repeat(100));
        assert_eq!(read(&text, &Arguments::new(), &BTreeMap::new()).images.first().unwrap().len(), VALUE_MAX_BYTES);
    }
}
