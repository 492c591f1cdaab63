//! A user's directory: the files of docs/reference/api.md, and a shell in which `ctl` is the cluster's admin.

use std::path::PathBuf;
use std::process::Command;

use tests::docker::IMAGE;

pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PRELUDE: &str = r#"
    PATH=$PROGRAMS:$PROGRAMS/../python/bin:$PATH HERE=$ROOT/tests/tests/docker/api
    export PYTHONPATH=$PWD:$HERE:$PROGRAMS/../python PYTHONPYCACHEPREFIX=$PROGRAMS/../python-cache HOME=$PWD
    unset XDG_CONFIG_HOME {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    stubs() { python3 -m grpc_tools.protoc "${1:--I$ROOT/proto}" --{grpc_,}python_out=. wherry/v1/{common,control}.proto $([ $# = 1 ] || echo wherry/v1/{route,scaling,schedules,volumes}.proto); }
"#;

pub struct Workbench {
    dir: tempfile::TempDir,
    socket: PathBuf,
    address: String,
}

impl Workbench {
    /// Writes each block of the page that has a title to a file, with this cluster's address and a local image.
    pub fn new(socket: PathBuf, address: String) -> Workbench {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let page = std::fs::read_to_string(format!("{ROOT}/docs/reference/api.md")).expect("the page");
        let page = page.replace("10.0.0.1:7420", &address).replace("nginx:1.27", "registry.example.com/web:1");
        for (name, text) in page.split("```").filter_map(|block| block.split_once(" title=")?.1.split_once('\n')) {
            std::fs::write(dir.path().join(name), text).expect("a writable directory");
        }
        Workbench { dir, socket, address }
    }

    /// The standard output of a script that must succeed.
    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        let programs = tests_blackbox::programs::profile_directory();
        assert!(programs.join("../python").exists(), "the Python packages are missing: `make test` installs them");
        let mut bash = Command::new("bash");
        bash.args(["-eo", "pipefail", "-c", &format!("{PRELUDE}{script}")]).current_dir(&self.dir);
        bash.env("PROGRAMS", programs).env("WHERRY_SOCKET", &self.socket);
        bash.envs([("ROOT", ROOT), ("IMAGE", IMAGE), ("WHERRY_API", &self.address)]);
        let output = bash.output().expect("bash runs");
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        assert!(output.status.success(), "{script}\n{out}\n{err}");
        out
    }
}
