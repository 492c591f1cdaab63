//! Promise: one line installs a release without root, a damaged download installs nothing, and the site has no dead link.
//!
//! The files come from `packaging/dist`, and are served on the loopback interface.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use proto::hello::VERSION;
use tests::gateway::site::assert_has;
use tests::programs;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const NOBODY: u32 = 65_534;

/// Both outputs of a command that must exit with this code.
#[track_caller]
fn says(command: &mut Command, exit: i32) -> String {
    let output = command.output().expect("it starts");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(exit), "{command:?}\n{said}");
    said
}

fn write_program(path: &Path, script: &str) {
    std::fs::write(path, format!("#!/bin/bash\n{script}\n")).expect("writes");
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
}

/// Serves the files of a directory until the test ends, and returns its URL.
fn serve(dir: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head = String::from_iter(lines.take_while(|line| !line.is_empty()));
            let file = std::fs::read(dir.join(head.split([' ', '/']).nth(2).unwrap_or_default()));
            let (status, body) = file.map_or(("404 Not Found", Vec::new()), |body| ("200 OK", body));
            let head = format!("HTTP/1.0 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
            let _ = client.write_all(&[head.as_bytes(), &body].concat());
        }
    });
    url
}

struct Release {
    dir: tempfile::TempDir,
    url: String,
}

impl Release {
    fn publish() -> Release {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).expect("it is ours");
        let mut program = at("wherry");
        std::fs::copy(programs::path("wherry"), &program).expect("copies");
        if !programs::are_release_builds() {
            // Compressing a debug build would take minutes, so a script that calls it is packaged.
            write_program(
                &at("caller"),
                &format!(
                    "# Runs a Compose file on a cluster of Docker hosts\nexec -a ctl {} \"$@\"",
                    program.display()
                ),
            );
            program = at("caller");
        }
        let url = serve(at("dist"));
        let mut dist = Command::new(format!("{ROOT}/packaging/dist"));
        says(dist.env("WHERRY_PROGRAM", program).env("DIST", at("dist")).env("WHERRY_RELEASE_URL", &url), 0);
        std::fs::create_dir(at("ada's home")).expect("a directory");
        std::os::unix::fs::chown(at("ada's home"), Some(NOBODY), Some(NOBODY)).expect("root may");
        Release { dir, url }
    }

    /// Runs a script as a user without rights, in which `get` is the line that the release's notes give.
    #[track_caller]
    fn as_user(&self, exit: i32, script: &str) -> String {
        let home = self.dir.path().join("ada's home");
        let script = format!("get() {{ curl -fsSL {}/install.sh | sh; }}; {script}", self.url);
        let mut command = Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups", "bash", "-ec", &script]).env_clear();
        says(command.env("PATH", "/usr/bin:/bin").env("HOME", &home).current_dir(&home), exit)
    }
}

#[test]
fn one_line_installs_ctl_without_root_and_only_if_it_is_whole() {
    let release = Release::publish();
    let name = format!("wherry-{VERSION}-linux-{}", std::env::consts::ARCH);
    let dist = |file: &str| release.dir.path().join("dist").join(file);

    // The printed advice is followed.
    let said =
        release.as_user(0, "eval \"$(get 2>&1 | grep ' export PATH')\"; ctl version --client; ls .local/share/man/*");
    assert_has(&said, &[VERSION, "ctl-apply.1", "ctl-volume-move.1"]);
    assert_has(&release.as_user(0, "PATH=$HOME/.local/bin:$PATH; get"), &["installed ctl", "!PATH"]);
    let listed = std::fs::read_to_string(dist(&format!("{name}.licences.txt"))).expect("the list");
    assert_has(&listed, &["\nopenraft 0.9", "GNU C Library", "Permission is hereby granted", "!\nproptest "]);

    let uname = |system: &str, machine: &str| {
        format!("uname() {{ if [ $1 = -s ]; then echo {system}; else echo {machine}; fi; }}; . ../dist/install.sh")
    };
    assert_has(&release.as_user(1, &uname("Darwin", "arm64")), &[&format!("ctl-{VERSION}-macos-aarch64.tar.gz")]);
    assert_has(&release.as_user(1, &uname("Linux", "riscv64")), &["there is no release for riscv64"]);
    assert_has(&release.as_user(1, "WHERRY_RELEASE_URL=http://127.0.0.2:9 get"), &["does not use HTTPS"]);
    let foreign = "mkdir other; echo WHERRY_SOCKET=mine >other/ctl; WHERRY_INSTALL_DIR=other get || cat other/*";
    assert_has(&release.as_user(0, foreign), &["is another program", "mine\n"]);
    assert_eq!(release.as_user(0, "head -n -1 ../dist/install.sh | WHERRY_INSTALL_DIR=cut sh; ls"), "other\n");

    let tarball = dist(&format!("{name}.tar.gz"));
    std::fs::File::options().append(true).open(tarball).and_then(|mut file| file.write_all(b"\0")).expect("writes");
    let state = "ls -liA --full-time .local/bin";
    let before = release.as_user(0, state);
    assert_has(&release.as_user(1, "get"), &["does not match its checksum"]);
    assert_eq!(release.as_user(0, state), before);
}

#[test]
fn the_site_has_a_search_the_schema_and_the_repositorys_address() {
    let site = tempfile::tempdir().expect("a directory");
    let mut build = Command::new(format!("{ROOT}/packaging/site/build"));
    build.env("SITE", site.path()).env("WHERRY_PROGRAM", programs::path("wherry"));
    // It fails by itself if a link is dead.
    assert_has(&says(build.env("WHERRY_REPOSITORY_URL", "https://example.test/ada/wherry"), 0), &["!WARN"]);
    let read = |file: &str| std::fs::read_to_string(site.path().join(file)).expect("a file of the site");
    assert_eq!(read("wherry.schema.json"), compose::schema());
    let line = "https://example.test/ada/wherry/releases/latest/download/install.sh";
    assert_has(&read("guides/laptop.html"), &[line, "searchbar", "!OWNER"]);
    assert_has(&read("guides/laptop.md"), &[line]);
    assert_has(&read("llms.txt"), &["](SKILL.md)", "## Keep data", "- [Backups](guides/backups.md): save volumes"]);

    let project = tempfile::tempdir().expect("a directory");
    std::fs::write(project.path().join("wherry.schema.json"), "{}").expect("writes");
    assert_has(&says(build.env("SITE", project.path()), 1), &["has other files than a site's"]);

    std::fs::remove_file(site.path().join("guides/laptop.html")).expect("removes");
    let mut check = Command::new(format!("{ROOT}/packaging/site/pages"));
    assert_has(&says(check.arg("check").arg(site.path()), 1), &["laptop.html#install leads nowhere"]);
}
