//! Promise: data that a service keeps in an anonymous volume are there after every change of it, under the names that its
//! file says; and an idle node's network comes back when somebody removed it.

use serde_json::Value;
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::dev::{Dev, project};
use tests_blackbox::docker::engine::{attempt, docker, inspect};

/// An image that declares a path for data and has a user of its own, as databases do. Removed when dropped.
struct Database(String);

impl Database {
    fn build(dev: &Dev) -> Database {
        let name = format!("wherry-test-db-{}", dev.unique);
        let text = format!("FROM {IMAGE}\nRUN mkdir /data && chown 1000 /data\nVOLUME /data\nUSER 1000\n");
        std::fs::create_dir(dev.dir.join("image")).expect("a directory");
        let file = dev.write("image/Dockerfile", &text);
        docker(&["build", "--quiet", "--tag", &name, "--file", &file, &dev.dir.join("image").display().to_string()]);
        Database(name)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = attempt(&["rmi", "--force", &self.0]);
    }
}

#[test]
fn an_anonymous_volume_outlives_every_change_of_its_service() {
    let mut dev = Dev::start("data");
    let image = Database::build(&dev);
    let called = format!("mydb-{}", dev.unique);
    std::fs::write(dev.dir.join("token"), "open sesame").expect("a writable directory");
    let release = |variable: &str, script: &str| {
        let db = format!(
            "  db:\n    image: {}\n    container_name: {called}\n    environment: {{R: \"{variable}\"}}\n    secrets: [token]\n    \
             volumes: [/more]\n    stop_grace_period: 1s\n    entrypoint: [\"/bin/sh\", \"-c\", \"{script}\"]\n",
            image.0
        );
        project("data", &[db]) + "secrets: {token: {file: token}}\n"
    };
    let serve = "cat /run/secrets/token && exec sleep 1000";
    let first = dev.apply(&release("1", serve)).expect(0);
    assert!(first.err.contains("keeps /data in an anonymous volume"), "{}", first.err);
    docker(&["exec", &called, "sh", "-c", "echo row >/data/table"]);
    docker(&["exec", "--user", "0", &called, "sh", "-c", "echo more >/more/table"]);
    let volumes = |name: &str| -> Vec<String> {
        let mounts = inspect(name)["Mounts"].as_array().cloned().unwrap_or_default();
        let of = |mount: &Value| mount["Type"] == "volume";
        let mut names: Vec<_> =
            mounts.iter().filter(|m| of(m)).map(|m| m["Name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    };
    let kept = volumes(&called);
    assert_eq!(kept.len(), 2, "{kept:?}");
    let is_whole = |after: &str| {
        let read = docker(&["exec", &called, "cat", "/data/table", "/more/table"]);
        assert_eq!((read.as_str(), volumes(&called)), ("row\nmore", kept.clone()), "after {after}");
    };

    dev.apply(&release("2", serve)).expect(0);
    is_whole("an update");
    dev.apply(&release("3", "exit 3")).expect(5);
    is_whole("a release that was rolled back");
    dev.ctl(&["scale", "data/db=0"]).expect(0);
    // What `docker system prune` does to a node where nothing runs.
    docker(&["network", "rm", &format!("wherry-{}", &dev.cluster[..6])]);
    dev.ctl(&["scale", "data/db=1"]).expect(0);
    is_whole("scaling down and up, on a network that was removed");
    let absent = release("4", serve).replace("[/more]", "[/more, \"./conf/app.ini:/etc/app.ini\"]");
    let refused = dev.apply(&absent).expect(1);
    assert!(
        refused.err.contains("conf/app.ini` cannot be mounted at /etc/app.ini, because it is not on this host"),
        "{}",
        refused.err
    );
    assert!(!dev.dir.join("conf").exists(), "no directory is made where a file was meant");
    dev.ctl(&["delete", "project", "data", "--yes"]).expect(0);
    dev.apply(&release("5", serve)).expect(0);
    is_whole("a deletion without volumes");
    let described = dev.ctl(&["describe", "service", "data/db"]).expect(0).out;
    assert!(kept.iter().all(|name| described.contains(name)), "{described}");
    dev.ctl(&["delete", "project", "data", "--volumes", "--yes"]).expect(0);
    for name in &kept {
        assert!(attempt(&["volume", "inspect", name]).is_err(), "{name} is gone with its project");
    }
    dev.down();
}
