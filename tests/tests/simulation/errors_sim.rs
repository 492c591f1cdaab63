//! Ordinary traffic raises no alert, and an outage raises exactly one within two minutes.

use tests::docker::amount;
use tests::sim::traffic::Site;

const UPDATE: &str = "apply shop\n  web route=a.test image=app:2 on-errors=rollback\nrequests 4s shop/web /=200";

/// The transcript of a site that works for a minute, and then follows the script.
fn after_a_good_minute(script: &str) -> String {
    let start = "nodes 2 n\napply shop\n  web route=a.test\nrequests 60s shop/web /=200 /healthz=200";
    tests::scenario::play(&format!("{start}\n{script}\n")).expect("a valid script")
}

#[test]
fn static_files_and_health_checks_hide_no_outage() {
    let flood = format!("/=500 /cart=500{}", " /logo.png=200".repeat(30));
    for pages in ["/=500", "/posts/a*=500 /posts/b*=500", flood.as_str()] {
        let minute = format!("requests 60s shop/web {pages} /favicon.ico=200 /healthz=200\n");
        let told = after_a_good_minute(&format!("{minute}elected\n{minute}{minute}"));
        assert!(told.contains("errors-began") && !told.contains("errors-ended"), "{told}");
        let told = after_a_good_minute(&format!("{minute}requests 60s shop/web /=200"));
        assert!(told.contains("errors-ended"), "{told}");
        let told = after_a_good_minute(&format!("{UPDATE}\n{minute}"));
        assert!(told.contains("errors rose during the update"), "{told}");
    }
}

#[test]
fn other_pages_hide_no_outage_of_the_one_that_gets_most_requests() {
    let minute = |status| format!("requests 60s shop/web /=200 /status=200{}\n", format!(" /api={status}").repeat(8));
    let (good, bad) = (minute(200), minute(500));
    let told = after_a_good_minute(&format!("{good}{good}{bad}elected\n{bad}{bad}{bad}{bad}"));
    assert!(told.contains("errors-began") && !told.contains("errors-ended"), "{told}");
    let told = after_a_good_minute(&format!("{good}{good}{bad}{good}"));
    assert!(told.contains("errors-ended"), "{told}");
    let told = after_a_good_minute(&format!("{good}{good}{UPDATE}\n{bad}"));
    assert!(told.contains("errors rose during the update"), "{told}");
    // It has not been seen to work, as after a quiet night.
    let told = after_a_good_minute(&format!("requests 60s shop/web /=200 /main.js=200{}", " /api=500".repeat(10)));
    assert!(told.contains("errors-began"), "{told}");
}

#[test]
fn a_new_leader_ends_an_incident_once_other_pages_are_most_of_the_traffic() {
    let day = "requests 120s shop/web /=200 /cart=200 /about=200 /report=500";
    let told = after_a_good_minute(&format!("requests 90s shop/web /report=500\nelected\n{day}"));
    assert!(told.contains("errors-began") && told.contains("errors-ended"), "{told}");
}

#[test]
fn a_url_that_has_long_been_broken_is_no_part_of_an_outage() {
    let serve = |span, status| format!("requests {span} shop/web /={status} /cart={status} /report=500 /report=500\n");
    let before = serve("180s", 200);
    let told = after_a_good_minute(&format!("{before}{}{before}", serve("15s", 500)));
    assert!(!told.contains("errors-began"), "{told}");
    let told = after_a_good_minute(&format!("{before}{}", serve("60s", 500)));
    let began = told.lines().find(|line| line.contains("errors-began")).expect("an incident");
    assert!(began.contains("/cart") && !began.contains("/report"), "{told}");
}

#[test]
fn why_tells_of_a_rise_before_it_is_an_incident() {
    let told =
        after_a_good_minute("apply shop\n  web route=a.test image=app:2\nrequests 25s shop/web /=500\nwhy shop/web");
    assert!(told.contains("cause: errors rose") && told.contains("ctl rollout undo shop/web"), "{told}");
}

#[test]
fn requests_that_never_worked_roll_no_release_back() {
    for odd in ["/old=500 /older=500", "/=501 /=501 /=501"] {
        let told = after_a_good_minute(&format!("{UPDATE}\nrequests 60s shop/web /=200 {odd}"));
        assert!(!told.contains("errors rose during the update"), "{told}");
    }
}

#[test]
fn a_scan_whose_paths_are_folded_into_one_is_no_incident() {
    let told = after_a_good_minute("requests 120s shop/web /:id=404 /:id=404 /:id.php=404 /:id.php=500");
    assert!(!told.contains("errors-began"), "{told}");
}

#[test]
fn a_week_of_ordinary_traffic_with_deploys_raises_no_alert_until_a_path_breaks() {
    let week = |seed: u64| {
        let visits = [100, 10, 1_000, 30][seed as usize % 4];
        let mut site = Site::new(seed, visits);
        site.ordinary_hours(7 * 24).map_err(|why| format!("seed {seed}: {why}"))?;
        println!("seed {seed}: {} deploys, {} of {} requests failed", site.deploys, site.failures, site.requests);
        assert!(site.deploys > 50 && site.failures > 1_000);
        let told_s = site.break_path(150 + 100_000 / visits).map_err(|why| format!("seed {seed}: {why}"))?;
        println!("seed {seed}: with {visits} visits in 100 s, a broken path was told after {told_s} s");
        let told_s = site.hang_path(150 + 30_000 / visits).map_err(|why| format!("seed {seed}, a hang: {why}"))?;
        println!("seed {seed}: with {visits} visits in 100 s, a hanging path was told after {told_s} s");
        Ok::<_, String>(())
    };
    let false_alerts = Vec::from_iter((0..amount("WHERRY_WEEKS", 4)).filter_map(|seed| week(seed).err()));
    assert!(false_alerts.is_empty(), "{false_alerts:#?}");
}

#[test]
fn an_outage_is_one_alert_that_comes_within_two_minutes_and_outlasts_its_leader() {
    // Visits in 100 seconds, and the thousandths of them that fail.
    for (visits, share) in [(30, 1_000), (100, 1_000), (100, 500), (1_000, 333), (5_000, 1_000)] {
        let slowest = (0..amount("WHERRY_SEEDS", 20)).map(|seed| {
            let (mut site, case) = (Site::new(seed, visits), format!("seed {seed}, {visits} visits, share {share}"));
            assert_eq!(site.ordinary_hours(1), Ok(()), "{case}");
            let told_s = site.until_alert_changes(share, 115).unwrap_or_else(|| panic!("{case}: no alert"));
            site.elect();
            assert_eq!(site.until_alert_changes(share, 600), None, "{case}: it ended early");
            // On a quiet site, one of the ordinary stray failures starts the count of successes again.
            let failures = site.failures;
            let has_ended = site.until_alert_changes(0, 180).is_some()
                || visits < 100 && site.failures > failures && site.until_alert_changes(0, 60).is_some();
            assert!(has_ended, "{case}: it did not end");
            assert_eq!(site.until_alert_changes(0, 600), None, "{case}: it came back");
            assert!(site.writes <= 12, "{case}: {} writes", site.writes);
            told_s
        });
        println!("{visits} visits, share {share}: told within {:?} s", slowest.max());
    }
}

#[test]
fn an_outage_keeps_its_alert_while_the_fix_waits_for_a_migration() {
    let fix = "apply shop\n  migrate\n  web route=a.test image=app:2 needs=migrate:completed";
    let told = after_a_good_minute(&format!("requests 60s shop/web /=500\n{fix}\nalerts list"));
    assert!(told.contains("requests-failing") && !told.contains("no-ready-task"), "{told}");
}

#[test]
fn a_visitor_who_makes_a_path_fail_for_itself_provokes_nothing() {
    // The last hour is a night's, in which most successes cease.
    for seed in 0..amount("WHERRY_WEEKS", 4).div_ceil(4) {
        assert_eq!(Site::new(seed, 1_000).provoked_hours(17), Ok(()), "seed {seed}");
    }
}

/// Requests for `/`, and for `/orders/:id` with these statuses.
fn orders(span: &str, statuses: &[u16]) -> String {
    let orders = String::from_iter(statuses.iter().map(|status| format!(" /orders/:id={status}")));
    format!("requests {span} shop/web /=200 /=200{orders}\n")
}

const ORDERS_BROKEN: &str = "/orders/:id worked before, but 100% of requests for it";

#[test]
fn a_release_that_breaks_one_path_is_rolled_back_each_time() {
    let (good, bad) = (orders("30s", &[200, 200]), orders("15s", &[500, 500]));
    let (undone, again) = (orders("8s", &[200, 200]), UPDATE.replace("app:2", "app:3"));
    let told = after_a_good_minute(&format!("{good}{good}{UPDATE}\n{bad}{undone}{again}\n{bad}{good}{good}"));
    let rollbacks = told.lines().filter(|line| line.contains("rolling-back") && line.contains(ORDERS_BROKEN));
    assert!(rollbacks.count() == 2 && !told.contains("errors-began"), "{told}");
}

#[test]
fn a_path_that_broke_before_a_release_does_not_roll_it_back() {
    let (good, bad) = (orders("60s", &[200, 200]), orders("60s", &[500]));
    let early = orders("5s", &[500, 500]);
    for before in [early, format!("{bad}elected\n")] {
        let told = after_a_good_minute(&format!("{good}{before}{UPDATE}\n{bad}"));
        assert!(told.contains(ORDERS_BROKEN) && !told.contains("errors rose"), "{told}");
    }
    // But its incident hides no greater damage.
    let told = after_a_good_minute(&format!("{good}{bad}{UPDATE}\nrequests 20s shop/web /=500 /=500 /orders/:id=500"));
    assert!(told.contains("errors rose"), "{told}");
}

#[test]
fn a_path_is_broken_by_missing_successes_and_not_by_added_failures() {
    let good = orders("400s", &[200, 200]);
    let told = after_a_good_minute(&format!("{good}{}", orders("300s", &[200, 500])));
    assert!(told.contains("/orders/:id worked before, but 50% of requests for it"), "{told}");
    let provoked = orders("120s", &[200, 200, 500, 500, 500]);
    // A flood of another path makes the successes look rarer.
    let flooded = provoked.replace(" /=200", &" /=200".repeat(20));
    for provoked in [provoked, flooded] {
        let told = after_a_good_minute(&format!("{good}{UPDATE}\n{provoked}"));
        assert!(!told.contains("State is written"), "{told}");
    }
}

#[test]
fn a_crawler_does_not_make_the_leader_forget_a_path() {
    let crawl = format!("requests 60s shop/web{}\n", String::from_iter(('a'..='z').map(|c| format!(" /{c}*=200"))));
    for broken in [orders("600s", &[500]), "requests 90s shop/web /=200 /orders/:id=stall".to_owned()] {
        let told = after_a_good_minute(&format!("{}{crawl}{broken}", orders("60s", &[200])));
        assert!(told.contains(ORDERS_BROKEN), "{told}");
    }
}

#[test]
fn servers_of_state_12_are_told_of_neither_paths_nor_retry_after() {
    let (start, good) = ("format 12\nnode n\napply shop\n  web route=a.test\n", orders("60s", &[200]));
    let hang = "requests 90s shop/web /=stall\n";
    let script = format!("{start}{good}{hang}{}requests 90s shop/web /=503+retry\n", orders("90s", &[500]));
    let told = tests::scenario::play(&script).expect("a valid script");
    assert!(!told.contains("no answer"), "{told}");
    assert!(
        told.contains("errors-began") && !told.contains("worked before") && !told.contains("Retry-After"),
        "{told}"
    );
}

#[test]
fn a_hang_is_one_alert_that_comes_within_two_minutes_and_outlasts_its_leader() {
    for visits in [30, 100, 1_000] {
        let slowest = (0..amount("WHERRY_SEEDS", 20)).map(|seed| {
            let (mut site, case) = (Site::new(seed, visits), format!("seed {seed}, {visits} visits"));
            assert_eq!(site.ordinary_hours(1), Ok(()), "{case}");
            let told_s = site.until_hang_changes_alert(115).unwrap_or_else(|| panic!("{case}: no alert"));
            site.elect();
            assert_eq!(site.until_hang_changes_alert(900), None, "{case}: it ended early");
            assert!(site.until_alert_changes(0, 180).is_some(), "{case}: it did not end");
            assert_eq!(site.until_alert_changes(0, 600), None, "{case}: it came back");
            assert!(site.writes <= 12, "{case}: {} writes", site.writes);
            told_s
        });
        println!("{visits} visits: a hang was told within {:?} s", slowest.max());
    }
}

#[test]
fn a_visitor_who_hangs_up_provokes_nothing() {
    for seed in 0..amount("WHERRY_WEEKS", 4) {
        let visits = [100, 10, 1_000, 30][seed as usize % 4];
        assert_eq!(Site::new(seed, visits).hours_with_hang_ups(24), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_visitor_who_first_makes_a_page_look_busy_provokes_nothing_either() {
    let serve =
        |span, status| format!("requests {span} shop/web /=200{}\n", format!(" /search={status}+one").repeat(9));
    let told = after_a_good_minute(&format!("{}{UPDATE}\n{}", serve("60s", "200"), serve("300s", "stall")));
    assert!(!told.contains("State is written"), "{told}");
}

#[test]
fn long_polls_are_no_hang_even_when_nothing_else_is_requested() {
    let day = "requests 120s shop/web /=200 /events=stall /chat=stall /chat=200";
    let told = after_a_good_minute(&format!("{day}\n{UPDATE}\nrequests 300s shop/web /events=stall /chat=stall"));
    assert!(!told.contains("State is written"), "{told}");
}

#[test]
fn a_hang_is_found_with_one_caller_with_patient_clients_and_beside_a_few_successes() {
    let busy = format!("requests 60s shop/web{}\n", " /=200+one".repeat(10));
    let few_successes = format!("requests 90s shop/web /=302{}", " /=stall".repeat(9));
    for hang in [
        "requests 90s shop/web /=stall+one",
        "requests 3s shop/web /=stall\nrequests 90s shop/web /=wait",
        &few_successes,
    ] {
        let told = after_a_good_minute(&format!("{busy}{hang}"));
        assert!(told.contains("errors-began") && told.contains("got no answer"), "{told}");
        let told = after_a_good_minute(&format!("{busy}{UPDATE}\n{hang}"));
        assert!(told.contains("rolling-back") && told.contains("got no answer"), "{told}");
    }
}

#[test]
fn a_hang_that_began_before_a_release_or_is_brief_does_not_roll_it_back() {
    let (hang, fix) = ("requests 8s shop/web /=stall\n", UPDATE.replace("/=200", "/=stall"));
    for script in [format!("{hang}{fix}\n{}", hang.repeat(5)), format!("{UPDATE}\n{hang}requests 30s shop/web /=200")] {
        let told = after_a_good_minute(&script);
        assert!(!told.contains("errors rose"), "{told}");
    }
}

#[test]
fn errors_during_an_outage_leave_the_update_paused_until_it_is_resumed() {
    let apply = |keys| format!("apply shop\n  db\n  web route=a.test needs=db:started {keys}\n");
    let (before, good) = (apply(""), "requests 60s shop/web /=200\n");
    let update = apply("image=app:2 on-errors=rollback") + "requests 5s shop/web /=200\n";
    let outage = "stop shop db\nrequests 20s shop/web /=500\nstart shop db\n";
    let told =
        after_a_good_minute(&format!("{before}{good}{update}{outage}{good}services\nresume shop/web\n{good}services"));
    let (paused, resumed) = told.split_once("> resume").expect("the command");
    assert!(paused.contains("shop/web paused") && !told.contains("rolling-back"), "{told}");
    assert!(resumed.contains("shop/web running"), "{told}");
}

/// All clients of `/poll` stall at once, and are answered after `held_s`. `beside` are the other requests.
fn quiet_poll(held_s: u64, beside: &str) -> String {
    let part = |seconds: u64, status: &str| format!("requests {seconds}s shop/web {beside} /poll={status}\n");
    [part(8, "wait"), part(5, "stall"), part(held_s - 13, "wait"), part(5, "200")].concat()
}

#[test]
fn a_busy_long_poll_that_goes_quiet_is_no_hang() {
    let busy = "requests 120s shop/web /=200 /poll=200 /poll=200\n";
    for (held_s, update) in [(25, ""), (25, UPDATE), (55, ""), (55, UPDATE)] {
        let (day, night) = (quiet_poll(held_s, "/=200").repeat(2), quiet_poll(held_s, "").repeat(2));
        let told = after_a_good_minute(&format!("{busy}{update}\n{day}{busy}{night}"));
        assert!(!told.contains("State is written"), "{told}");
    }
    // A page that never answers is no long poll, even if it was one.
    for before in [String::new(), quiet_poll(25, "/=200")] {
        let told = after_a_good_minute(&format!("{busy}{before}{busy}{}", quiet_poll(90, "/=200")));
        assert!(told.contains("errors-began") && told.contains("/poll worked before"), "{told}");
    }
}

#[test]
fn a_total_hang_is_found_with_one_patient_caller() {
    let busy = "requests 120s shop/web /=200+one /=200+one\n";
    let hang = "requests 8s shop/web /=wait+one\nrequests 1s shop/web /=stall+one\nrequests 45s shop/web /=wait+one";
    let told = after_a_good_minute(&format!("{busy}{hang}"));
    assert!(told.contains("errors-began") && told.contains("got no answer"), "{told}");
    let told = after_a_good_minute(&format!("{busy}{UPDATE}\n{hang}\nrequests during shop 2"));
    assert!(told.contains("\nshop/web: 100% of requests (1 of 1) got no answer"), "{told}");
    let patient = UPDATE.replace("on-errors=rollback", "on-errors=rollback monitor=60s");
    let told = after_a_good_minute(&format!("{busy}{patient}\n{hang}"));
    assert!(told.contains("rolling-back") && told.contains("got no answer"), "{told}");
}

#[test]
fn one_slow_first_request_rolls_nothing_back() {
    let busy = "requests 120s shop/web /=200+one /=200+one\n";
    let slow = "requests 8s shop/web /=wait+one\nrequests 1s shop/web /=stall+one\nrequests 13s shop/web /=wait+one\n";
    let told = after_a_good_minute(&format!("{busy}{UPDATE}\n{slow}{busy}"));
    assert!(!told.contains("State is written"), "{told}");
}

#[test]
fn an_apply_after_a_stop_waits_for_the_first_requests() {
    let (stop, update) =
        ("stop shop web\nrequests 20s shop/web /=503\n", "apply shop\n  web route=a.test image=app:2\n");
    let told = after_a_good_minute(&format!("{stop}{update}requests 2s shop/web /=503\nrequests during shop 2"));
    assert!(told.contains("\nundecided"), "{told}");
}

#[test]
fn a_broken_release_right_after_a_rollback_is_rolled_back_too() {
    let (busy, again) = ("requests 60s shop/web /=200 /=200\n", UPDATE.replace("app:2", "app:3"));
    for (status, seconds) in [("500", 8), ("stall", 12)] {
        let bad = |seconds| format!("requests {seconds}s shop/web /={status} /={status}\n");
        let again = again.replace("/=200", &format!("/={status}"));
        let told = after_a_good_minute(&format!("{busy}{UPDATE}\n{}{again}\n{}{busy}", bad(seconds), bad(12)));
        assert_eq!(told.matches("rolling-back: ").count(), 2, "{told}");
        assert!(!told.contains("errors-began"), "{told}");
    }
}

#[test]
fn a_release_after_which_requests_still_fail_ends_with_a_warning() {
    let update = "apply shop\n  web route=a.test image=app:2\n";
    for bad in ["/=500 /cart=500", "/=stall /cart=stall", "/=200 /cart=500"] {
        let before = format!("requests 60s shop/web /=200 /cart=200\nrequests 90s shop/web {bad}\n{update}");
        let asked = |requests| format!("requests 14s shop/web {requests}\nrequests during shop 2\n");
        let told = after_a_good_minute(&format!("{before}{}", asked(bad).repeat(3)));
        assert!(told.contains("\nundecided") && told.contains("shop/web may not work"), "{told}");
        let told = after_a_good_minute(&format!("{before}{}", asked("/=200 /cart=200").repeat(3)));
        assert!(!told.contains("may not work"), "{told}");
    }
}

#[test]
fn a_page_that_worked_before_a_stop_is_missed_after_it() {
    let visits = |seconds: u64, checkout: u16| {
        format!("requests {seconds}s shop/web /=200 /=200 /=200 /about=200 /checkout={checkout}\n")
    };
    let stopped = format!("{}stop shop web\n{}", visits(200, 200), "requests 600s shop/web /=503\n");
    let told = after_a_good_minute(&format!("{stopped}start shop web\n{}", visits(90, 500)));
    assert!(told.contains("errors-began") && told.contains("/checkout"), "{told}");
    let update = "apply shop\n  web route=a.test image=app:2 on-errors=rollback\n";
    let guarded = "anew\nnodes 2 n\napply shop\n  web route=a.test on-errors=rollback\n";
    let told = after_a_good_minute(&format!("{guarded}{stopped}{update}{}", visits(25, 500)));
    assert!(told.contains("rolling-back"), "{told}");
    let told = after_a_good_minute(&format!("{stopped}start shop web\n{}", visits(90, 200)));
    assert!(!told.contains("errors-began"), "{told}");
}

/// A manifest in which `web` depends on `db`.
fn with_db(keys: &str) -> String {
    format!("apply shop\n  db\n  web route=a.test needs=db:started {keys}\n")
}

#[test]
fn an_outage_that_is_over_excuses_no_release() {
    let bad = |seconds: u64| format!("requests {seconds}s shop/web /=500\n");
    let (before, update) = (with_db("") + "requests 60s shop/web /=200\n", with_db("image=app:2 on-errors=rollback"));
    let paused = format!("{before}{update}requests 5s shop/web /=200\nstop shop db\n{}start shop db\n", bad(20));
    let told = after_a_good_minute(&format!("{paused}{}why shop/web\nresume shop/web\n{}", bad(50), bad(25)));
    let (why, resumed) = told.split_once("> why").and_then(|(_, rest)| rest.split_once("> resume")).expect("commands");
    assert!(why.contains("ctl rollout undo shop/web") && !why.contains("may not be at fault"), "{told}");
    let cause = why.lines().find(|line| line.starts_with("cause:")).expect("a cause");
    assert_eq!(cause.matches("`db` was stopped").count(), 1, "{told}");
    assert!(resumed.contains("rolling-back"), "{told}");
    // The failures of the pause are not held against a release that works.
    let told =
        after_a_good_minute(&format!("{paused}{}resume shop/web\nrequests 40s shop/web /=200\nservices", bad(3)));
    assert!(!told.contains("rolling-back") && told.contains("shop/web running"), "{told}");
}

#[test]
fn an_outage_that_a_release_has_ended_does_not_excuse_it() {
    let before = with_db("") + "requests 60s shop/web /=200\nstop shop db\nrequests 20s shop/web /=200\n";
    let update = with_db("image=app:2 on-errors=rollback");
    let after = "requests 15s shop/web /=500\nrequests 10s shop/web /=200\nwhy shop/web";
    let told = after_a_good_minute(&format!("{before}{update}{after}"));
    assert!(told.contains("rolling-back") && !told.contains("was stopped"), "{told}");
}
