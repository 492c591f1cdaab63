//! A real SSH server on each test host, and a laptop whose `ssh` knows them as `h0`, `h1` and so on.

use std::process::{Child, Command, Stdio};

use super::cluster::Cluster;
use super::dev::Said;
use super::engine_kind::Engines;
use super::host::Host;
use super::until_true;

#[derive(Debug)]
pub struct SshCluster {
    /// Nothing of Wherry runs on its hosts yet. The last one is the laptop.
    pub cluster: Cluster,
    servers: Vec<Child>,
}

impl SshCluster {
    /// A command over SSH starts in the host's own directory, so `--dir w` is where `Host` expects Wherry.
    pub fn with_hosts(count: usize, engines: Engines) -> SshCluster {
        let mut site = SshCluster { cluster: Cluster::wired(count + 1, engines), servers: Vec::new() };
        let home = site.laptop().engine.beside().display().to_string();
        site.laptop().ok("mkdir -p bin /run/sshd; ssh-keygen -q -t ed25519 -N '' -f key");
        let mut client = String::new();
        for (at, host) in site.cluster.hosts[..count].iter().enumerate() {
            let (dir, docker) = (host.engine.beside().display(), host.engine.host());
            let config = format!(
                "ListenAddress {}\nHostKey {home}/key\nAuthorizedKeysFile {home}/key.pub\nStrictModes no\nPidFile none\n\
                 UsePAM no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nSetEnv DOCKER_HOST={docker} HOME={dir}\n\
                 ForceCommand cd {dir} && exec sh -c \"$SSH_ORIGINAL_COMMAND\"\n",
                Cluster::address(at)
            );
            host.write("sshd_config", &config);
            let mut sshd = Command::new("nsenter");
            sshd.arg(host.engine.nsenter()).args(["/usr/sbin/sshd", "-D", "-f", &format!("{dir}/sshd_config")]);
            sshd.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            site.servers.push(sshd.spawn().expect("sshd is needed: tests/scripts/test installs it"));
            client += &format!("Host h{at}\nHostName {}\n", Cluster::address(at));
        }
        client += &format!("Host *\nIdentityFile {home}/key\nUserKnownHostsFile {home}/known_hosts\n");
        site.laptop().write("ssh_config", &(client + "StrictHostKeyChecking accept-new\nLogLevel ERROR\n"));
        // ssh finds its configuration by the user's account, whatever HOME is.
        site.laptop().write("bin/ssh", &format!("#!/bin/sh\nexec /usr/bin/ssh -F {home}/ssh_config \"$@\"\n"));
        site.laptop().ok("chmod +x bin/ssh");
        for at in 0..count {
            until_true("sshd answers", || site.sh(&format!("ssh root@h{at} true")).exit == 0);
        }
        site
    }

    pub fn laptop(&self) -> &Host {
        self.cluster.hosts.last().expect("it was wired")
    }

    /// Runs a script on the laptop.
    #[track_caller]
    pub fn sh(&self, script: &str) -> Said {
        self.laptop().sh(&format!("unset WHERRY_SOCKET; PATH=$PWD/bin:$PATH; {script}"))
    }

    /// Both outputs of a script that must exit with this code.
    #[track_caller]
    pub fn says(&self, exit: i32, script: &str) -> String {
        let said = self.sh(script).expect(exit);
        // Messages are wrapped.
        Vec::from_iter(said.err.split_whitespace().chain(said.out.split_whitespace())).join(" ")
    }
}

impl Drop for SshCluster {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let (_, _) = (server.kill(), server.wait());
        }
    }
}
