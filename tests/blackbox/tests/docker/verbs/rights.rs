//! Who may reach into a task, through which server, and what the audit says of it.

use tests_blackbox::docker::laptop::Laptop;

pub fn hold_and_are_audited(laptop: &Laptop) {
    laptop.enrol("vera", &["--role", "viewer"]);
    for verb in ["exec web true", "attach web", "cp web:/big .", "cp outside web:/", "port-forward web 1"] {
        laptop.fails(&format!("ctl --context vera {verb}"), 1, "a viewer may not");
    }

    laptop.enrol("dan", &["--role", "deployer", "--project", "p"]);
    let job = laptop.start("ctl --context dan exec web sh -c 'echo hunter2; sleep 602' &>revoked");
    laptop.until("grep hunter2 revoked");
    laptop.ok("ctl operator revoke dan");
    assert_eq!(job.exit(), Some(4));
    laptop.until("ctl exec web ps >ps; ! grep 'sleep 602' ps");

    laptop.ok("ctl get audit -o wide >audit; grep 'dan.*Exec.*task/web.1.* sh' audit; ! grep hunter2 audit");
    assert_eq!(laptop.ok("grep -c 'PortForward.*port 7000' audit"), "1");

    laptop.ok("ctl token create server >token");
    let _follower = laptop.start(
        "orchestrator --data-dir server --seal-key key --run-dir run --listen 10.88.0.254 --join 10.88.0.1:7421 --token-file token &>follower.log",
    );
    laptop.until("ctl --socket run/api.sock ps");
    laptop.ok("ctl --socket run/api.sock exec web cat <noise | cmp - noise");
}
