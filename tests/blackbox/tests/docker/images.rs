//! Promise: all tasks of a release have one image, whatever its name means later; another image under the same name is a change
//! that `plan` tells and `apply` rolls out.

use std::collections::BTreeSet;

use tests_blackbox::docker::dev::{Dev, project};
use tests_blackbox::docker::engine::{attempt, docker};
use tests_blackbox::docker::{IMAGE, until_true};

/// An image that somebody builds by hand. Returns its id.
fn made(dev: &Dev, name: &str, text: &str) -> String {
    let dir = dev.dir.join("image");
    std::fs::create_dir_all(&dir).expect("a writable directory");
    std::fs::write(dir.join("Dockerfile"), format!("FROM {IMAGE}\nENV TEXT={text}\n")).expect("writes");
    docker(&["build", "--quiet", "--tag", name, &dir.display().to_string()]);
    docker(&["image", "inspect", "--format", "{{.Id}}", name])
}

/// Of all containers of a project. One that goes meanwhile has none.
fn images(dev: &Dev, project: &str) -> BTreeSet<String> {
    let containers = dev.containers(project);
    containers.values().filter_map(|c| attempt(&["inspect", "--format", "{{.Image}}", &c.id]).ok()).collect()
}

#[test]
fn a_name_keeps_its_image_until_the_next_apply() {
    let dev = Dev::start("images");
    let name = format!("images-{}", dev.unique);
    let image = format!("wherry-test-{name}:latest");
    let manifest = |variable: &str| {
        let web = format!(
            "  web:\n    image: {image}\n    entrypoint: [\"/bin/sh\", \"-c\", \"exec sleep 1000\"]\n    stop_grace_period: 1s\n    \
             environment: [A={variable}]\n"
        );
        project(&name, &[web])
    };
    let first = made(&dev, &image, "one");
    dev.apply(&manifest("1")).expect(0);
    assert_eq!(images(&dev, &name), [first.clone()].into());
    assert!(dev.apply(&manifest("1")).expect(0).out.contains("no change"));

    let second = made(&dev, &image, "two");
    assert_ne!(first, second);
    dev.ctl(&["scale", &format!("{name}/web=2"), "--timeout", "90s"]).expect(0);
    assert_eq!(dev.containers(&name).len(), 2);
    assert_eq!(images(&dev, &name), [first.clone()].into(), "a replica that came later is of the same build");

    let path = dev.write("project.yaml", &manifest("1"));
    let planned = dev.ctl(&["plan", "-f", &path]).expect(0).out;
    assert!(planned.contains("image (content)"), "{planned}");
    assert!(!dev.apply(&manifest("1")).expect(0).out.contains("no change"));
    until_true("only the new image runs", || images(&dev, &name) == [second.clone()].into());

    // Gone back to, the earlier release has its own image again.
    dev.ctl(&["rollout", "undo", &format!("{name}/web"), "--timeout", "90s"]).expect(0);
    until_true("only the earlier image runs", || images(&dev, &name) == [first.clone()].into());

    drop(dev);
    for id in [first, second] {
        // The second has the name, the first none any more.
        let _ = attempt(&["image", "rm", &id]);
    }
}
