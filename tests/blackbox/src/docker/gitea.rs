//! A real Gitea on a cluster's switch, with HTTPS from a private CA and with SSH. Its one user is `ada`.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::cluster::{Cluster, SWITCH};
use super::daemon::Daemon;
use super::netns::Netns;
use super::quorum::eventually;

const SETTINGS: &str = "\
RUN_USER = nobody
[server]
PROTOCOL = https
HTTP_ADDR = ADDRESS
HTTP_PORT = 3000
ROOT_URL = https://ADDRESS:3000/
CERT_FILE = DIR/server.pem
KEY_FILE = DIR/server.key
START_SSH_SERVER = true
BUILTIN_SSH_SERVER_USER = git
SSH_LISTEN_HOST = ADDRESS
SSH_LISTEN_PORT = 2222
SSH_SERVER_HOST_KEYS = DIR/host-key
OFFLINE_MODE = true
LFS_START_SERVER = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = 10.88.0.0/24
SKIP_TLS_VERIFY = true
[cron.update_checker]
ENABLED = false
";

#[derive(Debug)]
pub struct Gitea {
    _daemon: Daemon,
    net: Netns,
    dir: TempDir,
    /// It may do everything.
    pub token: String,
}

/// A private repository, and a clone of it.
#[derive(Debug)]
pub struct Repository<'a> {
    gitea: &'a Gitea,
    pub name: &'static str,
    pub clone: PathBuf,
}

impl Gitea {
    pub fn start(cluster: &Cluster) -> Gitea {
        Gitea::on(&cluster.switch)
    }

    /// The namespace must have the address `SWITCH`.
    pub fn on(switch: &Netns) -> Gitea {
        let program = super::cache().join("wherry-gitea/gitea");
        assert!(program.is_file(), "there is no {}: run `tests/unpack-program gitea`", program.display());
        let (dir, net) = (tempfile::tempdir().expect("a temporary directory"), switch.try_clone());
        let (path, address) = (dir.path().display().to_string(), SWITCH.to_string());
        std::fs::write(dir.path().join("app.ini"), SETTINGS.replace("ADDRESS", &address).replace("DIR", &path))
            .expect("a writable directory");
        // Gitea refuses to run as root, and `nobody` may not be able to reach the cache.
        let user = "setpriv --reuid 65534 --regid 65534 --clear-groups --pdeathsig TERM";
        let gitea =
            format!("{user} env HOME={path} USER=nobody {path}/gitea --config {path}/app.ini --work-path {path}");
        let new_key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1";
        let token = net.sh(&format!(
            "cd {path}; cp {} .; ssh-keygen -q -t ed25519 -N '' -f host-key
             {new_key} -subj /CN=ca -keyout ca.key -out ca.pem
             {new_key} -subj /CN=gitea -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key \
                 -addext subjectAltName=IP:{address} -addext basicConstraints=CA:FALSE
             chown -R 65534:65534 .; {gitea} migrate >migrate.log
             {gitea} admin user create --username ada --email ada@example.test --random-password \
                 --must-change-password=false >user.log
             {gitea} admin user generate-access-token --username ada --scopes all --raw",
            program.display()
        ));
        let _daemon = Daemon::start(&net, dir.path(), "gitea.log", &format!("{gitea} web"));
        let gitea = Gitea { _daemon, net, dir, token: token.trim().to_owned() };
        eventually("Gitea answers", || gitea.call("GET", "/user", &Value::Null)["login"] == "ada");
        gitea
    }

    pub fn ca_file(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }

    pub fn host_key_file(&self) -> PathBuf {
        self.dir.path().join("host-key.pub")
    }

    /// `Null` if there is no JSON in the response.
    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let mut curl = std::process::Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--request", method, "--cacert"]).arg(self.ca_file());
        curl.args(["--oauth2-bearer", &self.token, "--json", &body.to_string()]);
        curl.arg(format!("https://{SWITCH}:3000/api/v1{path}"));
        serde_json::from_slice(&self.net.enter(|| curl.output()).expect("curl runs").stdout).unwrap_or_default()
    }

    pub fn create(&self, name: &'static str) -> Repository<'_> {
        let created = self.call("POST", "/user/repos", &json!({"name": name, "private": true}));
        assert_eq!(created["name"], name, "{created}");
        let repository = self.repository(name);
        std::fs::create_dir_all(&repository.clone).expect("a writable directory");
        repository.sh(&format!(
            "git init -q -b main; git config user.name Ada; git config user.email ada@example.test
             git remote add origin https://ada:{}@{SWITCH}:3000/ada/{name}",
            self.token
        ));
        repository
    }

    /// One that `create` has made.
    pub fn repository(&self, name: &'static str) -> Repository<'_> {
        Repository { gitea: self, name, clone: self.dir.path().join("clones").join(name) }
    }
}

impl Drop for Gitea {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.path().join("gitea.log")).unwrap_or_default();
            log.lines()
                .filter(|line| line.contains("[E]") || line.contains("[F]"))
                .for_each(|line| eprintln!("{line}"));
        }
    }
}

impl Repository<'_> {
    pub fn url(&self) -> String {
        format!("https://{SWITCH}:3000/ada/{}", self.name)
    }

    pub fn ssh_url(&self) -> String {
        format!("ssh://git@{SWITCH}:2222/ada/{}.git", self.name)
    }

    /// Runs a script in the clone.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let (clone, ca) = (self.clone.display(), self.gitea.ca_file());
        let variables = format!("GIT_CONFIG_GLOBAL=/dev/null no_proxy='*' GIT_SSL_CAINFO={}", ca.display());
        self.gitea.net.sh(&format!("cd {clone}; export {variables}; {script}")).trim().to_owned()
    }

    /// Commits these files with all other changes, and returns the commit that it has pushed to the present branch.
    #[track_caller]
    pub fn push(&self, files: &[(&str, &str)]) -> String {
        for (name, text) in files {
            let file = self.clone.join(name);
            std::fs::create_dir_all(file.parent().unwrap_or(Path::new(""))).expect("a writable directory");
            std::fs::write(file, text).expect("a writable directory");
        }
        self.sh(
            "git add -A; git commit -q --allow-empty -m 'Change the shop'; git push -q origin HEAD; git rev-parse HEAD",
        )
    }

    /// Uploads the content to Git LFS, and writes its pointer to the file.
    #[track_caller]
    pub fn store_in_lfs(&self, file: &str, content: &str) {
        let (token, ca, url) = (&self.gitea.token, self.gitea.ca_file(), self.url());
        self.sh(&format!(
            "mkdir -p $(dirname {file}); printf %s {content} >{file}; oid=$(sha256sum <{file} | cut -c-64); size={}
             curl -sSf --cacert {} -u ada:{token} -T {file} {url}.git/info/lfs/objects/$oid/$size
             printf 'version https://git-lfs.github.com/spec/v1\\noid sha256:%s\\nsize %s\\n' $oid $size >{file}
             echo '{file} filter=lfs diff=lfs merge=lfs -text' >>.gitattributes",
            content.len(),
            ca.display()
        ));
    }

    /// Calls the API below the repository. A `POST` must succeed.
    #[track_caller]
    pub fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let answer = self.gitea.call(method, &format!("/repos/ada/{}{path}", self.name), body);
        assert!(method != "POST" || answer["id"].is_u64(), "{path}: {answer}");
        answer
    }

    /// Pushes these files to a new branch from `main`, and returns the pull request's number and its commit.
    #[track_caller]
    pub fn propose(&self, branch: &str, files: &[(&str, &str)]) -> (u64, String) {
        self.sh(&format!("git checkout -q -b {branch} main"));
        let commit = self.push(files);
        (self.open_pull_request(branch), commit)
    }

    /// The same from a fork, which belongs to the organization `others`.
    #[track_caller]
    pub fn propose_from_fork(&self, files: &[(&str, &str)]) -> (u64, String) {
        self.gitea.call("POST", "/orgs", &json!({"username": "others"}));
        self.call("POST", "/forks", &json!({"organization": "others"}));
        let origin = self.sh("git remote get-url origin");
        self.sh(&format!(
            "git checkout -q -b forked main; git remote set-url origin {}",
            origin.replace("/ada/", "/others/")
        ));
        let commit = self.push(files);
        self.sh(&format!("git remote set-url origin {origin}"));
        (self.open_pull_request("others:forked"), commit)
    }

    /// Gitea learns of a pushed branch a moment later.
    fn open_pull_request(&self, head: &str) -> u64 {
        let (path, mut number) = (format!("/repos/ada/{}/pulls", self.name), None);
        eventually("the pull request is opened", || {
            number = self.gitea.call("POST", &path, &json!({"head": head, "base": "main", "title": head}))["number"]
                .as_u64();
            number.is_some()
        });
        number.expect("it was waited for")
    }

    #[track_caller]
    pub fn close(&self, number: u64) {
        assert_eq!(self.call("PATCH", &format!("/pulls/{number}"), &json!({"state": "closed"}))["state"], "closed");
    }

    pub fn add_webhook(&self, url: &str, secret: &str) {
        let config = json!({"url": url, "content_type": "json", "secret": secret});
        self.call(
            "POST",
            "/hooks",
            &json!({"type": "gitea", "active": true, "events": ["push", "pull_request"], "config": config}),
        );
    }

    /// How often somebody has listed its branches over HTTPS.
    pub fn polls(&self) -> usize {
        let log = std::fs::read_to_string(self.gitea.dir.path().join("gitea.log")).unwrap_or_default();
        log.matches(&format!("/ada/{}/info/refs?service=git-upload-pack", self.name)).count()
    }

    /// The state of the commit's latest status with that name; empty if it has none.
    pub fn status(&self, commit: &str, name: &str) -> String {
        self.of_status(commit, name, "status")
    }

    /// The link in that status.
    pub fn link(&self, commit: &str, name: &str) -> String {
        self.of_status(commit, name, "target_url")
    }

    pub fn description(&self, commit: &str, name: &str) -> String {
        self.of_status(commit, name, "description")
    }

    fn of_status(&self, commit: &str, name: &str, field: &str) -> String {
        let all = self.call("GET", &format!("/commits/{commit}/status"), &Value::Null);
        let found = all["statuses"].as_array().into_iter().flatten().find(|one| one["context"] == name);
        found.and_then(|one| one[field].as_str()).unwrap_or_default().to_owned()
    }
}
