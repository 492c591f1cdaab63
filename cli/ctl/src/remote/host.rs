//! A host that is reached over SSH, with a copy of `wherry` on it that is not installed yet. The copy is removed on drop.

use std::io;

use proto::finding::{Finding, Level, clock_offset_ms};
use proto::hint::quote;
use proto::v1;

use super::address_book::Address;
use super::programs::Programs;
use super::ssh::{Answer, Ssh};
use crate::exit::Failure;
use crate::host_report::HostReport;
use crate::output::findings;
use crate::session::Session;
use crate::time::now_ms;

/// Not /tmp, from which hardened hosts run no programs.
const INCOMING: &str = "/usr/local/lib/wherry/incoming";
const RESTIC_CHECK: &str = "restic";

#[derive(Debug)]
pub struct RemoteHost {
    pub ssh: Ssh,
    pub address: Address,
    pub report: HostReport,
    /// The directory of the copy.
    incoming: String,
    /// For `doctor --local`.
    check_flags: Vec<String>,
}

impl RemoteHost {
    /// Logs in, copies the program, and has it look at the host.
    pub fn reach(
        session: &mut Session,
        address: Address,
        programs: &Programs,
        check_flags: &[String],
    ) -> Result<RemoteHost, Failure> {
        let ssh = Ssh::connect(session, &address.destination)?;
        let program = programs.for_host(&ssh.destination, &ssh.arch)?;
        session.terminal.say(&format!("{}: copying wherry", ssh.destination));
        let incoming = match address.dir.as_deref() {
            Some(dir) => format!("{}{dir}/lib/wherry/incoming", if dir.starts_with('/') { "" } else { "./" }),
            None => INCOMING.to_owned(),
        };
        let mut host =
            RemoteHost { ssh, address, report: HostReport::default(), incoming, check_flags: check_flags.to_vec() };
        let file = std::fs::File::open(&program.path);
        let file =
            file.map_err(|error| Failure::refused(format!("cannot read {}: {error}", program.path.display())))?;
        let (dir, copy) = (quote(&host.incoming), quote(&host.copy()));
        let script = format!(
            "umask 022 && mkdir -p {dir} && rm -f {copy} && cat >{copy} && chmod 755 {copy} && sha256sum <{copy}"
        );
        if !host.ssh.ok("copying wherry", &script, file)?.out.starts_with(&program.sha256) {
            return Err(Failure::refused(format!("{}: the wherry binary was damaged during the upload", host.name()))
                .hint("try again"));
        }
        host.look()?;
        Ok(host)
    }

    pub fn name(&self) -> &str {
        &self.address.destination
    }

    /// The path of the copy.
    pub fn copy(&self) -> String {
        format!("{}/wherry", self.incoming)
    }

    /// The id under which the address book has this host.
    pub fn id(&self) -> Option<&str> {
        self.report.node.as_deref().or(self.report.server.as_deref())
    }

    pub fn node_in<'a>(&self, snapshot: &'a v1::Snapshot) -> Option<&'a v1::Node> {
        snapshot
            .nodes
            .iter()
            .find(|node| node.info.as_ref().is_some_and(|info| Some(&info.id) == self.report.node.as_ref()))
    }

    pub fn server_in<'a>(&self, snapshot: &'a v1::Snapshot) -> Option<&'a v1::Server> {
        snapshot.servers.iter().find(|server| Some(&server.id) == self.report.server.as_ref())
    }

    /// Runs a host command of `program`, with this host's `--dir`.
    pub fn host_command(
        &self,
        program: &str,
        words: &[&str],
        flags: &[String],
        input: &str,
    ) -> Result<Answer, Failure> {
        let dir = self.address.dir.as_ref().map(|dir| format!("--dir={dir}"));
        let all =
            [program].into_iter().chain(words.iter().copied()).chain(flags.iter().chain(&dir).map(String::as_str));
        self.ssh.run(&Vec::from_iter(all.map(quote)).join(" "), input.as_bytes())
    }

    /// The same for a command that must succeed.
    pub fn change(&self, program: &str, words: &[&str], flags: &[String], input: &str) -> Result<Answer, Failure> {
        let answer = self.host_command(program, words, flags, input)?;
        if answer.code == 0 {
            Ok(answer)
        } else {
            Err(self.ssh.failure(&format!("`wherry {}`", words.join(" ")), &answer))
        }
    }

    /// Renews `report`.
    pub fn look(&mut self) -> Result<(), Failure> {
        let before = now_ms();
        let answer = self.host_command(&self.copy(), &["doctor", "--local", "-o", "json"], &self.check_flags, "")?;
        self.report = serde_json::from_str(&answer.out).map_err(|_| {
            let hint = "the wherry binary may be too old, or unable to run on that host. Use a static \
             binary of version 0.3.0 or later, from a release or from `make dist`";
            self.ssh.failure("checking the host", &answer).hint(hint)
        })?;
        let offset_ms = clock_offset_ms(self.report.at_unix_ms, before, now_ms());
        self.report.findings.push(Finding::of_clock(offset_ms, "this machine's"));
        Ok(())
    }

    /// Whether the host is a member, and all its programs work. The cluster notices a stopped agent only later.
    pub fn runs_all(&self) -> bool {
        self.report.is_member() && !self.problems().any(|finding| ["agent", "server"].contains(&&*finding.check))
    }

    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.report.findings.iter().filter(|finding| finding.level != Level::Ok)
    }

    pub fn show_problems(&self, session: &mut Session) {
        self.problems().for_each(|finding| self.show(session, finding));
    }

    fn show(&self, session: &mut Session, finding: &Finding) {
        session.terminal.say(&findings::lines(self.name(), finding).join("\n"));
    }

    /// Runs the commands that solve the host's problems, if the user agrees. Fails if an error remains.
    pub fn repair(&mut self, session: &mut Session, yes: bool) -> Result<(), Failure> {
        // `cluster install` installs restic, and does not fail without it.
        self.report.findings.retain(|finding| finding.check != RESTIC_CHECK);
        self.show_problems(session);
        let (shown, mut tried) = (self.report.findings.clone(), Vec::new());
        // One repair may uncover the next: Docker is installed, and then turns out not to run.
        loop {
            let is_untried = |finding: &&Finding| {
                finding.check != RESTIC_CHECK && !finding.command.is_empty() && !tried.contains(&finding.command)
            };
            let Some(finding) = self.problems().find(is_untried).cloned() else { break };
            tried.push(finding.command.clone());
            if !shown.contains(&finding) {
                self.show(session, &finding);
            }
            if yes
                || session.agrees(&format!(
                    "{}: run the setup command for {} on that host?",
                    self.name(),
                    finding.check
                ))
            {
                session.terminal.say(&format!("{}: setting up {}", self.name(), finding.check));
                self.ssh.ok(&format!("setting up {}", finding.check), &finding.command, io::empty())?;
                self.look()?;
            }
        }
        let errors = Vec::from_iter(self.problems().filter(|finding| finding.level == Level::Error));
        let Some(first) = errors.first() else { return Ok(()) };
        let failure = Failure::refused(format!("{} is not ready for Wherry: {}", self.name(), first.message));
        let can_fix = !yes && errors.iter().all(|finding| !finding.command.is_empty());
        Err(if can_fix { failure.hint("add --yes to let ctl run the commands above") } else { failure })
    }
}

impl Drop for RemoteHost {
    fn drop(&mut self) {
        // Its parents go only if they are empty, and none that the system or the user owns.
        let parent = self.incoming.trim_end_matches("/incoming");
        let own_lib = self.address.dir.as_ref().map(|_| parent.trim_end_matches("/wherry"));
        let dirs = Vec::from_iter([&*self.incoming, parent].into_iter().chain(own_lib).map(quote)).join(" ");
        let _ = self.ssh.run(&format!("rm -f {}; rmdir {dirs}", quote(&self.copy())), io::empty());
    }
}
