//! What the proxy counts for canary updates and for services that can sleep.

use gateway::{Endpoints, RequestLoad, Split};

use crate::gateway::site::Site;

fn set(site: &Site, endpoints: Endpoints) {
    assert_eq!(site.gateway.update(&site.config, |_| Endpoints { is_metered: true, ..endpoints.clone() }), [""; 0]);
}

fn load(site: &Site) -> RequestLoad {
    site.gateway.take_load().remove("p/web").expect("it is metered")
}

#[test]
fn the_4xx_responses_of_each_version_are_counted_apart_from_failures() {
    let site = Site::new(&["host: a.test, scheme: http, max_body: 1"]);
    let [old, new] = [2, 3].map(|last| [127, 0, 0, last].into());
    for (percent, urls) in [(0, "a.test/ a.test/refuse"), (100, "a.test/ a.test/refuse a.test/refuse")] {
        let split = Some(Split { round: 1, percent, new: [new].into() });
        set(&site, Endpoints { ready: vec![old, new], split, ..Endpoints::default() });
        site.check(urls, &["200 OK", "401"]);
    }
    site.check("-d large a.test/", &["413"]);
    assert_eq!(load(&site).answers.map(|of| [of.total, of.failed, of.client_errors]), [[2, 0, 1], [3, 0, 2]]);
}
