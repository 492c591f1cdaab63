//! A private registry: Debian's, with a password.

use std::process::{Child, Command, Stdio};

use super::host::Host;
use super::until_true;

/// Of the user `ci`. In JSON, its base64 differs between the two alphabets.
pub const PASSWORD: &str = "ab???cd";
/// Made by `htpasswd -B`.
pub(super) const USERS: &str = "ci:$2y$04$UZwgsxpITr1aq5JzwbyueuBxq8PUqa1oktUvfolBSgVb2sEc7QBkK";
/// Engines accept plain HTTP only from the loopback address, so each host has a server of the same registry there.
pub const REGISTRY: &str = "127.0.0.1:5000";

#[derive(Debug)]
pub struct Registry(Child);

impl Registry {
    pub fn on(host: &Host, storage: &str) -> Registry {
        host.write("users", USERS);
        let settings = format!(
            "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {storage}}}}}\nhttp: {{addr: '{REGISTRY}'}}\n\
             auth: {{htpasswd: {{realm: tests, path: users}}}}\n"
        );
        host.write("registry.yaml", &settings);
        let mut command = Command::new("nsenter");
        command.arg(host.engine.nsenter()).args(["docker-registry", "serve", "registry.yaml"]);
        command.current_dir(host.engine.beside()).stdout(Stdio::null()).stderr(Stdio::null());
        let registry = Registry(command.spawn().expect("tests/scripts/test installs docker-registry"));
        until_true("the registry listens", || host.sh(&format!("curl -s {REGISTRY}/v2/")).exit == 0);
        registry
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
