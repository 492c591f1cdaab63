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
fn a_week_of_ordinary_traffic_with_deploys_raises_no_alert() {
    let week = |seed: u64| {
        let mut site = Site::new(seed, [100, 10, 1_000, 30][seed as usize % 4]);
        site.ordinary_hours(7 * 24).map_err(|why| format!("seed {seed}: {why}"))?;
        println!("seed {seed}: {} deploys, {} of {} requests failed", site.deploys, site.failures, site.requests);
        assert!(site.deploys > 50 && site.failures > 1_000);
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
            assert!(site.until_alert_changes(0, 180).is_some(), "{case}: it did not end");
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
