//! Reads from a Dockerfile which ports its image will expose, before that is built.

use std::collections::BTreeMap;

use proto_model::image_name::repository;

use crate::interpolate::expand;

/// Base images that expose a port for HTTP.
const WEB_SERVERS: [(&str, u16); 7] = [
    ("caddy", 80),
    ("httpd", 80),
    ("jetty", 8080),
    ("nginx", 80),
    ("nginx-unprivileged", 8080),
    ("tomcat", 8080),
    ("wordpress", 80),
];

/// The stage that becomes the image, with what it inherits from earlier ones.
#[derive(Debug, Clone, Default)]
pub struct FinalStage {
    /// The image from which it starts.
    pub base: String,
    /// The TCP ports of `EXPOSE`, in their order.
    pub ports: Vec<u16>,
    /// Some `EXPOSE` has a variable whose value only the build knows.
    pub has_unknown_port: bool,
    variables: BTreeMap<String, String>,
}

impl FinalStage {
    pub fn of(dockerfile: &str, target: Option<&str>) -> FinalStage {
        let (mut named, mut name) = (BTreeMap::<String, FinalStage>::new(), String::new());
        let mut stage = FinalStage::default();
        let lines = Vec::from_iter(dockerfile.lines().map(str::trim).filter(|line| !line.starts_with('#')));
        for written in lines.join("\n").replace("\\\n", " ").lines() {
            // What comes before the first stage is the default of each `ARG`.
            let known = |key: &str| stage.variables.get(key).or_else(|| named.get("")?.variables.get(key)).cloned();
            let Ok(line) = expand(written, &known) else { continue };
            let mut words = line.text.split_whitespace().filter(|word| !word.starts_with("--"));
            let (instruction, words) = (words.next().unwrap_or_default().to_ascii_uppercase(), Vec::from_iter(words));
            let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
            match (instruction.as_str(), &words[..]) {
                ("FROM", _) if target.is_some_and(|target| target.eq_ignore_ascii_case(&name)) => break,
                ("FROM", [base, rest @ ..]) => {
                    let (next, base) = (rest.last().unwrap_or(&" ").to_lowercase(), base.to_lowercase());
                    named.insert(std::mem::replace(&mut name, next), stage);
                    stage = named.get(&base).cloned().unwrap_or(FinalStage { base, ..Default::default() });
                }
                ("ENV", [key, value]) if !key.contains('=') => {
                    stage.variables.insert(unquoted(key), unquoted(value));
                }
                ("ENV" | "ARG", pairs) => {
                    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
                    stage.variables.extend(pairs.map(|(key, value)| (key.to_owned(), unquoted(value))));
                }
                ("EXPOSE", []) => stage.has_unknown_port = true,
                ("EXPOSE", ports) => {
                    let port = |word: &&str| unquoted(word).to_lowercase().trim_end_matches("/tcp").parse::<u16>().ok();
                    stage.ports.extend(ports.iter().filter_map(port).filter(|port| *port > 0));
                }
                _ => {}
            }
        }
        stage
    }

    /// The port of `ENV PORT`, on which many frameworks listen.
    pub fn port_of_variable(&self) -> Option<u16> {
        self.variables.get("PORT")?.parse().ok().filter(|port| *port > 0)
    }

    /// If it starts from a well-known web server.
    pub fn port_of_base(&self) -> Option<u16> {
        let (name, is_php) = (repository(&self.base), self.base.contains("-fpm") || self.base.contains(":fpm"));
        let known = WEB_SERVERS.iter().find(|(server, _)| name.rsplit('/').next() == Some(*server) && !is_php);
        let has_apache = self.base.contains("-apache") || self.base.ends_with(":apache");
        known.map(|(_, port)| *port).or(has_apache.then_some(80))
    }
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
            assert_eq!(FinalStage::of(dockerfile, None).ports, ports, "{dockerfile}");
        }
    }

    #[test]
    fn a_well_known_base_image_has_a_port() {
        let bases = ["nginx:alpine", "nginxinc/nginx-unprivileged", "php:8.3-apache", "wordpress:6-fpm", "nginx/unit"];
        let ports = bases.map(|base| FinalStage::of(&format!("FROM {base}"), None).port_of_base());
        assert_eq!(ports, [Some(80), Some(8080), Some(80), None, None]);
    }
}
