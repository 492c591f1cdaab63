//! The Compose file that a directory with only a Dockerfile implies: one service with all of the project's variables.

use std::collections::BTreeMap;
use std::path::Path;

use proto_model::limits::MANIFEST_MAX_BYTES;
use proto_model::spec::ServiceSpec;
use proto_model::web_ports::web_among;

use crate::files::DOCKERFILE;
use crate::interpolate::expand;
use crate::{Sources, encoding};

/// For messages.
pub(super) const NAME: &str = "(the service of the Dockerfile)";

pub(super) fn compose_file(sources: &dyn Sources, dir: &Path) -> String {
    let bytes = sources.read(&dir.join(DOCKERFILE), MANIFEST_MAX_BYTES).unwrap_or_default();
    let exposed = exposed(&encoding::decode(&bytes).unwrap_or_default());
    // Nobody has asked to publish the port of a debugger or of metrics.
    let web = web_among(&ServiceSpec::default(), exposed.iter().copied());
    let port =
        exposed.iter().find(|port| web.contains(port)).map(|port| format!("'{port}:{port}'")).unwrap_or_default();
    let names = sources.stored().into_iter().flat_map(|stored| stored.variables.keys());
    let names = Vec::from_iter(names.map(|name| format!("'{name}'"))).join(", ");
    format!(
        "services:\n  app:\n    build: .\n    restart: unless-stopped\n    ports: [{port}]\n    \
         env_file: [{{path: .env, required: false}}]\n    environment: [{names}]\n"
    )
}

#[derive(Clone, Default)]
struct Stage {
    ports: Vec<u16>,
    variables: BTreeMap<String, String>,
}

/// The TCP ports of the last stage, in their order. Those of an image that it starts from are not known here.
fn exposed(dockerfile: &str) -> Vec<u16> {
    let (mut named, mut name, mut stage) = (BTreeMap::<String, Stage>::new(), String::new(), Stage::default());
    let lines = Vec::from_iter(dockerfile.lines().map(str::trim).filter(|line| !line.starts_with('#')));
    for line in lines.join("\n").replace("\\\n", " ").lines() {
        // What comes before the first stage is the default of each `ARG`.
        let known = |key: &str| stage.variables.get(key).or_else(|| named.get("")?.variables.get(key)).cloned();
        let Ok(line) = expand(line, &known) else { continue };
        let mut words = line.text.split_whitespace().filter(|word| !word.starts_with("--"));
        let (instruction, words) = (words.next().unwrap_or_default().to_ascii_uppercase(), Vec::from_iter(words));
        let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
        match (instruction.as_str(), &words[..]) {
            ("FROM", [base, rest @ ..]) => {
                let next = rest.last().unwrap_or(&" ").to_lowercase();
                named.insert(std::mem::replace(&mut name, next), stage);
                stage = named.get(&base.to_lowercase()).cloned().unwrap_or_default();
            }
            ("ENV", [key, value]) if !key.contains('=') => _ = stage.variables.insert(unquoted(key), unquoted(value)),
            ("ENV" | "ARG", pairs) => {
                let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
                stage.variables.extend(pairs.map(|(key, value)| (key.to_owned(), unquoted(value))));
            }
            ("EXPOSE", ports) => {
                let port = |word: &&str| unquoted(word).to_lowercase().trim_end_matches("/tcp").parse::<u16>().ok();
                stage.ports.extend(ports.iter().filter_map(port).filter(|port| *port > 0));
            }
            _ => {}
        }
    }
    stage.ports
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_are_those_of_the_last_stage() {
        for (dockerfile, ports) in [
            ("FROM a\r\nexpose 3000/tcp \\\r\n # a comment\r\n \"9229\" 53/udp\r\n", &[3000, 9229][..]),
            ("FROM a AS dev\nEXPOSE 1\nFROM b\n# EXPOSE 2", &[]),
            ("FROM a AS Base\nEXPOSE 1\nFROM b\nEXPOSE 2\nFROM --platform=x base\nEXPOSE 3", &[1, 3]),
            (
                "ARG PORT=81\nFROM a\nARG PORT\nENV A=b OTHER=\"82\"\nENV OLD 83\nEXPOSE $PORT ${OTHER} $OLD ${NO:-84}",
                &[81, 82, 83, 84],
            ),
        ] {
            assert_eq!(exposed(dockerfile), ports, "{dockerfile}");
        }
    }
}
