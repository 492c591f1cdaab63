//! Rewrites a Dockerfile's heredocs into equivalent plain instructions, for Docker Engine 20.10.
//!
//! Some distributions still ship that version. A `RUN` heredoc becomes a shell script, a `COPY` or `ADD` heredoc a
//! file. Line numbers are preserved. A heredoc that cannot be rewritten is an error. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

/// Directory in the build context for the files generated from heredocs.
const FILES: &str = ".wherry.heredocs";

/// A Dockerfile with its heredocs rewritten.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlainRecipe {
    pub text: String,
    /// Generated files to add to the build context, as (path, content).
    pub files: Vec<(String, String)>,
}

/// A heredoc that cannot be rewritten.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the heredoc on line {line} of the Dockerfile")]
pub struct NeedsHeredoc {
    /// 1-based.
    pub line: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Heredoc {
    /// The word as written, such as `<<-"EOF"`.
    word: String,
    name: String,
    is_quoted: bool,
    is_indented: bool,
    content: String,
}

/// Parser state while a Dockerfile is rewritten.
struct Rewriter {
    escape: char,
    shell: Vec<String>,
    stage: Option<String>,
    shells: BTreeMap<String, Vec<String>>,
    written: PlainRecipe,
}

/// Rewrites the Dockerfile `text` so that it uses no heredocs.
pub fn without(text: &str) -> Result<PlainRecipe, NeedsHeredoc> {
    let lines: Vec<&str> = text.lines().collect();
    let mut recipe = Rewriter {
        escape: escape(&lines),
        shell: default_shell(),
        stage: None,
        shells: BTreeMap::new(),
        written: PlainRecipe::default(),
    };
    let (mut at, mut first_file, mut copies_all) = (0, None, false);
    while at < lines.len() {
        let (instruction, mut end) = instruction(&lines, at, recipe.escape);
        copies_all |= copies_whole_context(&instruction);
        let found = bodies(&lines, &mut end, heredocs(&instruction));
        match found.filter(|heredocs| !heredocs.is_empty()) {
            Some(heredocs) => {
                let line = recipe.rewritten(&instruction, &heredocs).ok_or(NeedsHeredoc { line: at + 1 })?;
                recipe.written.text.push_str(&line);
                if !recipe.written.files.is_empty() {
                    first_file.get_or_insert(at + 1);
                }
                (at..end).for_each(|_| recipe.written.text.push('\n'));
            }
            None => {
                recipe.note(&instruction);
                lines[at..end].iter().for_each(|line| recipe.written.text.extend([line, "\n"]));
            }
        }
        at = end;
    }
    match first_file {
        // Copying the whole context would put the generated files into the image.
        Some(line) if copies_all => Err(NeedsHeredoc { line }),
        _ => Ok(recipe.written),
    }
}

/// Each instruction in one line, with the lines that it is written on. The bodies of heredocs are left out.
pub fn instructions(lines: &[&str]) -> Vec<(String, Range<usize>)> {
    let (mut all, mut at, escape) = (Vec::new(), 0, escape(lines));
    while at < lines.len() {
        let (instruction, end) = instruction(lines, at, escape);
        let written = at..end;
        at = end;
        bodies(lines, &mut at, heredocs(&instruction));
        all.push((instruction, written));
    }
    all
}

fn escape(lines: &[&str]) -> char {
    if directive(lines, "escape") == Some("`") { '`' } else { '\\' }
}

/// Whether a `COPY` or `ADD` could also pick up the files generated from heredocs.
fn copies_whole_context(instruction: &str) -> bool {
    let words = words(instruction);
    let is_copy = words.first().is_some_and(|w| ["COPY", "ADD"].iter().any(|i| w.eq_ignore_ascii_case(i)));
    if !is_copy || words.iter().any(|word| word.starts_with("--from")) {
        return false;
    }
    // Handles both the plain and the JSON array form. The last path is the destination.
    let paths = words[1..].iter().filter(|word| !word.starts_with("--") && !word.starts_with("<<"));
    let plain = paths.flat_map(|word| word.split(['[', ']', ',', '"', '\''])).filter(|path| !path.is_empty());
    let sources: Vec<&str> = plain.collect();
    let takes_all = |source: &&str| {
        let first = source.split('/').find(|part| !matches!(*part, "" | "."));
        first.is_none_or(|part| part.contains(['*', '?', '$']) || part == "..")
    };
    sources.split_last().is_some_and(|(_, sources)| sources.iter().any(takes_all))
}

fn default_shell() -> Vec<String> {
    vec!["/bin/sh".to_owned(), "-c".to_owned()]
}

fn directive<'a>(lines: &[&'a str], name: &str) -> Option<&'a str> {
    let remarks = lines.iter().map_while(|line| line.trim().strip_prefix('#'));
    let pairs = remarks.filter_map(|remark| remark.split_once('='));
    pairs.filter(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim()).next()
}

/// The instruction starting at line `from`, with continuations joined, and the index of the next line.
fn instruction(lines: &[&str], from: usize, escape: char) -> (String, usize) {
    let mut whole = String::new();
    for (index, line) in lines.iter().enumerate().skip(from) {
        let is_remark = line.trim_start().starts_with('#') || line.trim().is_empty();
        if is_remark && index == from {
            return (String::new(), index + 1);
        }
        if is_remark {
            continue;
        }
        match line.trim_end().strip_suffix(escape) {
            Some(begun) => whole.push_str(begun),
            None => return (whole + line, index + 1),
        }
    }
    (whole, lines.len())
}

/// Splits a line at unquoted whitespace, keeping the quotes.
pub fn words(line: &str) -> Vec<&str> {
    let (mut words, mut begun, mut quote) = (Vec::new(), None, None);
    let mut is_escaped = false;
    for (at, c) in line.char_indices() {
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (open, '\\') if open != Some('\'') => is_escaped = true,
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => quote = Some(c),
            (None, c) if c.is_whitespace() => {
                words.extend(begun.take().map(|from: usize| &line[from..at]));
                continue;
            }
            _ => {}
        }
        begun.get_or_insert(at);
    }
    words.extend(begun.map(|from| &line[from..]));
    words
}

fn heredocs(instruction: &str) -> Vec<Heredoc> {
    let words = words(instruction);
    let may = words.first().is_some_and(|w| ["RUN", "COPY", "ADD"].iter().any(|i| w.eq_ignore_ascii_case(i)));
    if may { words.into_iter().filter_map(heredoc).collect() } else { Vec::new() }
}

fn heredoc(word: &str) -> Option<Heredoc> {
    let rest = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    let (is_indented, rest) = rest.strip_prefix('-').map_or((false, rest), |rest| (true, rest));
    let name: String = rest.chars().filter(|c| !matches!(c, '"' | '\'')).collect();
    let is_good = !name.is_empty() && !name.contains(['<', '/', '\\', '$']);
    is_good.then(|| Heredoc {
        word: word.to_owned(),
        is_quoted: name.len() != rest.len(),
        name,
        is_indented,
        content: String::new(),
    })
}

/// Reads the heredoc bodies after an instruction. `None` if one is unterminated; Docker then reports the error.
fn bodies(lines: &[&str], at: &mut usize, mut heredocs: Vec<Heredoc>) -> Option<Vec<Heredoc>> {
    let mut next = *at;
    for heredoc in &mut heredocs {
        loop {
            let line = *lines.get(next)?;
            let line = if heredoc.is_indented { line.trim_start_matches('\t') } else { line };
            next += 1;
            if line == heredoc.name {
                break;
            }
            heredoc.content.extend([line, "\n"]);
        }
    }
    *at = next;
    Some(heredocs)
}

// === impl Rewriter ===

impl Rewriter {
    /// Remembers which shell a stage has.
    fn note(&mut self, instruction: &str) {
        let words = words(instruction);
        let is = |word: &str| words.first().is_some_and(|first| first.eq_ignore_ascii_case(word));
        if is("SHELL") {
            let list = instruction.find('[').and_then(|from| serde_json::from_str(&instruction[from..]).ok());
            self.shell = list.unwrap_or_else(default_shell);
        }
        if is("FROM") {
            if let Some(stage) = self.stage.take() {
                self.shells.insert(stage, self.shell.clone());
            }
            let names: Vec<String> =
                words.iter().skip(1).filter(|word| !word.starts_with("--")).map(|word| word.to_lowercase()).collect();
            self.shell = names.first().and_then(|base| self.shells.get(base)).cloned().unwrap_or_else(default_shell);
            self.stage = names.get(2).cloned();
        }
    }

    fn rewritten(&mut self, instruction: &str, heredocs: &[Heredoc]) -> Option<String> {
        let words = words(instruction);
        let name = words.first()?.to_uppercase();
        if name == "RUN" { self.run(instruction, &words, heredocs) } else { self.copy(&name, &words, heredocs) }
    }

    fn run(&mut self, instruction: &str, words: &[&str], heredocs: &[Heredoc]) -> Option<String> {
        let flags: Vec<&str> = words.iter().skip(1).take_while(|word| word.starts_with("--")).copied().collect();
        let first = words.get(1 + flags.len())?;
        let start = first.as_ptr() as usize - instruction.as_ptr() as usize;
        let command = instruction[start..].trim_end();
        let flags = flags.iter().map(|flag| format!("{flag} ")).collect::<String>();
        let [only] = heredocs else { return self.shell_run(&flags, command, heredocs) };
        if command != only.word {
            return self.shell_run(&flags, command, heredocs);
        }
        let Some(interpreter) = only.content.strip_prefix("#!") else {
            return Some(self.exec(&flags, &only.content));
        };
        // Split the shebang line as the kernel does: the interpreter and at most one argument.
        let (program, argument) = interpreter
            .lines()
            .next()?
            .trim()
            .split_once(' ')
            .unwrap_or_else(|| (interpreter.lines().next().unwrap_or_default().trim(), ""));
        let (source, target) = (self.file(only), format!("/dev/pipes/{}", only.name));
        let argv: Vec<&str> = [program, argument.trim(), &target].into_iter().filter(|word| !word.is_empty()).collect();
        let argv = serde_json::to_string(&argv).ok()?;
        Some(format!("RUN {flags}--mount=type=bind,source={source},target={target} {argv}"))
    }

    /// Passes heredocs inside a larger `RUN` command on to the shell, which handles them itself.
    fn shell_run(&self, flags: &str, command: &str, heredocs: &[Heredoc]) -> Option<String> {
        let script = heredocs.iter().fold(command.to_owned(), |script, h| format!("{script}\n{}{}", h.content, h.name));
        Some(self.exec(flags, &script))
    }

    fn exec(&self, flags: &str, script: &str) -> String {
        let argv: Vec<&str> = self.shell.iter().map(String::as_str).chain([script]).collect();
        format!("RUN {flags}{}", serde_json::Value::from(argv))
    }

    fn copy(&mut self, name: &str, words: &[&str], heredocs: &[Heredoc]) -> Option<String> {
        let has_variables = heredocs.iter().any(|heredoc| !heredoc.is_quoted && heredoc.content.contains(['$', '\\']));
        if has_variables || words.iter().any(|word| word.starts_with("--from")) {
            return None;
        }
        let mut line = name.to_owned();
        for word in &words[1..] {
            let file = heredocs.iter().find(|heredoc| heredoc.word == *word).map(|heredoc| self.file(heredoc));
            line.push(' ');
            line.push_str(file.as_deref().unwrap_or(word));
        }
        Some(line)
    }

    /// Adds the heredoc as a file to the build context and returns its path.
    fn file(&mut self, heredoc: &Heredoc) -> String {
        let path = format!("{FILES}/{}/{}", self.written.files.len(), heredoc.name);
        self.written.files.push((path.clone(), heredoc.content.clone()));
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(recipe: &str, expect: &str, files: &[(&str, &str)]) {
        let written = without(recipe).unwrap();
        assert_eq!(written.text, expect);
        let files: Vec<(String, String)> = files.iter().map(|(p, t)| ((*p).to_owned(), (*t).to_owned())).collect();
        assert_eq!(written.files, files);
    }

    #[test]
    fn a_recipe_without_them_stays_as_it_is() {
        let recipe = "# escape=\\\nFROM a\n\nRUN make && \\\n  # why\n  echo \"<<EOF\"\nENV X=<<EOF\nRUN wc <<< word\n";
        check(recipe, recipe, &[]);
    }

    #[test]
    fn a_command_is_its_shells() {
        check(
            "FROM a\nRUN <<EOF\nset -e\necho \"$A\"\nEOF\nCMD x\n",
            "FROM a\nRUN [\"/bin/sh\",\"-c\",\"set -e\\necho \\\"$A\\\"\\n\"]\n\n\n\nCMD x\n",
            &[],
        );
        let recipe = "FROM a AS b\nSHELL [\"/bin/bash\", \"-ec\"]\nFROM b\nRUN --network=none cat <<-ONE <<'TWO' \\\n > /x\n\t1\n\tONE\n2\nTWO\n";
        let expect = "FROM a AS b\nSHELL [\"/bin/bash\", \"-ec\"]\nFROM b\n\
                      RUN --network=none [\"/bin/bash\",\"-ec\",\"cat <<-ONE <<'TWO'  > /x\\n1\\nONE\\n2\\nTWO\"]\n\n\n\n\n\n";
        check(recipe, expect, &[]);
    }

    #[test]
    fn a_script_is_begun_as_the_kernel_would() {
        check(
            "FROM a\nRUN <<PY\n#!/usr/bin/env python3\nprint(1)\nPY\n",
            "FROM a\nRUN --mount=type=bind,source=.wherry.heredocs/0/PY,target=/dev/pipes/PY \
             [\"/usr/bin/env\",\"python3\",\"/dev/pipes/PY\"]\n\n\n\n",
            &[(".wherry.heredocs/0/PY", "#!/usr/bin/env python3\nprint(1)\n")],
        );
    }

    #[test]
    fn files_are_in_the_context() {
        check(
            "FROM a\nCOPY --chmod=600 <<one.txt <<\"two.txt\" c /srv/\n1\none.txt\n$2\ntwo.txt\n",
            "FROM a\nCOPY --chmod=600 .wherry.heredocs/0/one.txt .wherry.heredocs/1/two.txt c /srv/\n\n\n\n\n",
            &[(".wherry.heredocs/0/one.txt", "1\n"), (".wherry.heredocs/1/two.txt", "$2\n")],
        );
        assert_eq!(without("FROM a\n\nCOPY <<EOF /x\n$A\nEOF\n"), Err(NeedsHeredoc { line: 3 }));
    }

    #[test]
    fn files_never_get_into_an_image_beside_the_rest() {
        let copied = |copy: &str| without(&format!("FROM a\n{copy}\nCOPY <<EOF /x\n1\nEOF\n"));
        for copy in ["COPY . /srv", "COPY [\"./\", \"/srv\"]", "add --chown=1 a * /srv/", "COPY / .", "COPY $FROM /"] {
            assert_eq!(copied(copy), Err(NeedsHeredoc { line: 3 }), "{copy}");
        }
        for copy in ["COPY a .", "COPY --from=b . /srv", "COPY [\"a\", \".\"]", "COPY ./src/* /srv/", "RUN cp . /srv"] {
            assert!(copied(copy).is_ok(), "{copy}");
        }
        assert!(without("FROM a\nCOPY . /srv\nRUN <<EOF\nmake\nEOF\n").is_ok());
    }

    #[test]
    fn one_without_an_end_is_left_to_the_engine() {
        check("FROM a\nRUN <<EOF\necho\n", "FROM a\nRUN <<EOF\necho\n", &[]);
    }
}
