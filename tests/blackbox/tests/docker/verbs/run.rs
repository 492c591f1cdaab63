//! `ctl run`.

use tests_blackbox::docker::laptop::Laptop;

pub fn has_the_services_settings_and_passes_streams(laptop: &Laptop) {
    let script =
        "cat - /data/starts /run/secrets/password; echo $A$B; /shop check http://web:8080/healthz >&2 && exit 6";
    let said = laptop.sh(&format!("echo in | ctl run --rm -e B=2 --entrypoint sh db -c '{script}'"));
    assert_eq!((said.exit, &*said.out), (6, "in\nx\nsesameunseen2"), "{said:?}");
    assert_eq!(laptop.ok(r#"ctl run --rm --entrypoint "sh -c 'echo a b'" db"#), "a b");
    laptop.fails("ctl run --entrypoint nonesuch db", 127, "did not start");
    laptop.until("ctl get all >all; ! grep -e -run- all");

    assert_eq!(laptop.ok("ctl run -d --name job --entrypoint sh web -- -c 'echo done; exit 1'"), "p/job");
    laptop.until("ctl ps job | grep failed");
    assert_eq!(laptop.ok("ctl logs job"), "done");
    let project = laptop.json("ctl describe p");
    assert!(project["state"] == "running" && project["release"] == 1, "{project}");
    laptop.ok("ctl delete service job --yes");
}
