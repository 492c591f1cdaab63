//! Ordinary traffic raises no alert, and an outage raises exactly one within two minutes.

use tests::docker::amount;
use tests::sim::traffic::Site;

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
