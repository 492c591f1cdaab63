//! `ctl cp`.

use tests_blackbox::docker::laptop::Laptop;
use tests_blackbox::docker::quorum::eventually;

pub fn trees_go_there_and_back(laptop: &Laptop) {
    laptop.ok("mkdir -p 'tree/a b/空'; head -c 3000000 /dev/urandom >tree/big; chmod 751 tree/big 'tree/a b'
        echo x >tree/$(printf 'n%.0s' {1..200}); echo mine >outside; ln -s $PWD/outside tree/out; ln -s big tree/in
        ctl cp tree 'web:/ü x'; ctl cp 'web:/ü x' back; diff -r --no-dereference tree back");
    let listed = |dir: &str| laptop.ok(&format!("find {dir} -printf '%P %y %m %l\\n' | sort"));
    assert_eq!(listed("back"), listed("tree"));
    laptop.ok("ctl cp tree web:/etc; mkdir into; ctl cp web:/etc/tree into; ctl cp web:/etc/tree/. into/tree");
    assert_eq!(listed("into/tree"), listed("tree"));
    laptop.ok("ctl cp -L web:/etc/tree/in followed; cmp followed tree/big");
    laptop.ok("ctl cp web:/etc/tree/big - >big.tar; ctl cp - web:/ <big.tar; ctl exec web cat /big | cmp - tree/big");
}

pub fn failures_are_named(laptop: &Laptop) {
    laptop.fails("ctl cp web:/nonesuch .", 1, "p/web.1 has no file or directory `/nonesuch`");
    laptop.fails("ctl cp nonesuch web:/", 1, "cannot read nonesuch");
    laptop.fails("ctl cp outside web:/no/such", 1, "has no directory `/no`");
    laptop.fails("ctl cp outside web:/no/", 1, "has no directory");
    laptop.fails("ctl cp outside web:/scratch", 1, "in-memory file system");
    laptop.fails("ctl cp tree frozen:/", 1, "read-only");
    laptop.fails("ctl cp outside frozen:/bin", 1, "`/bin/outside` in p/frozen.1 may be partly written");
    laptop.fails("head -c 100000 big.tar | ctl cp - web:/bin", 1, "partly written");
    laptop.fails("ln -s /proc/self/fd/1 stdout; ctl cp web:/big stdout", 1, "it is a device, pipe or socket");
    laptop.ok("test -L stdout");
    let full = laptop.sh("mkdir small; unshare -m sh -c 'mount -t tmpfs -o size=1m none small; echo old >small/big
        ctl cp web:/big small; echo $? $(ls -A small) $(cat small/big)'");
    assert!(full.out == "1 big old" && full.err.contains("No space left"), "{full:?}");
}

pub fn a_task_that_never_started_is_not_taken_for_empty(laptop: &Laptop) {
    let manifest =
        format!("services: {{never: {{image: '{}', entrypoint: [/nonesuch]}}}}", tests_blackbox::docker::IMAGE);
    laptop.write("never.yaml", &manifest);
    laptop.ok("ctl apply -f never.yaml -p q --no-wait");
    // It has no container only during its back-off, which is shorter than a call of ctl for the first few attempts.
    let is_refused = "! ctl cp q/never:/shop never 2>said && grep 'has no container now' said";
    eventually("a copy falls between two attempts", || laptop.sh(is_refused).exit == 0);
    laptop.ok("ctl delete project q --yes");
}

/// The copy outlasts one of the agent's looks at all containers, during which Docker does not answer for this one.
pub fn a_long_copy_does_not_hide_its_container(laptop: &Laptop) {
    let _copy = laptop.start("sh -c '{ head -c 1000000 big.tar; sleep 50; } | ctl cp - web:/'");
    laptop.ok("for _ in $(seq 17); do ctl top task web -o name | grep web.1; done");
}
