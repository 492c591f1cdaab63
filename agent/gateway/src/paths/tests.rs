//! What is folded, and which paths keep their rows.

use super::*;

fn folded(path: &str) -> String {
    FoldedPath::of(path).as_str().to_owned()
}

/// A different path for each number, which is not folded.
fn scanned(number: usize) -> String {
    let words = ["admin", "backup", "config", "data", "files", "login", "old", "site", "test", "user"];
    number.to_string().bytes().flat_map(|digit| ["/", words[usize::from(digit - b'0')]]).collect()
}

fn counters() -> PathCounters {
    let counters = PathCounters::default();
    counters.set_limit(PATH_LIMITS.route);
    counters
}

fn count(counters: &PathCounters, path: &str, status: u16) {
    counters.count(&FoldedPath::of(path), ClientSet::default(), status, Duration::from_millis(1));
}

#[test]
fn words_stay() {
    let paths = "/ /api/v2/checkout/ /cgi-bin/fail /healthz /healthcheck /.well-known/openid-configuration /graphql \
        /wp-login.php /wp-json/wp /oauth2/callback /token/refresh /shop.v1.Orders/GetOrderById /_next/static/app.min.js \
        /favicon.ico /dashboard/notifications /webhooks/github /subscriptions /warenkorb /users/sign_in /projects \
        /thumbnails /workflows /analytics /swagger-ui /forgot-password /sitemap.xml /feedback /wishlist /img/logo.svg";
    paths.split(' ').for_each(|path| assert_eq!(folded(path), path));
}

#[test]
fn what_may_be_private_is_folded() {
    let segments = "7 user42 550e8400-e29b-41d4-a716-446655440000 ada@example.com ada%40example.com %61dmin a%0Ab \
        a\u{1b}[2J a\nb \u{202e}abc größe <b> `id` cart;session=abc a?b a#b eyJhbGciOi.eyJzdWIi.SflKxw ABCDEF xKqPzw \
        qzk-wxvb-jfq a-very-long-title-of-some-article-or-other (other)";
    segments.split(' ').for_each(|segment| assert_eq!(folded(&format!("/a/{segment}/b")), "/a/:id/b", "{segment}"));
    assert_eq!(folded("/password-reset/correct-horse"), "/password-reset/:id");
    assert_eq!(folded("/assets/main.3f2a1b.js"), "/assets/:id.js");
    assert_eq!(folded(&"/a".repeat(9_000)), "/a/a/a/a/a/a/a/a/...");
    assert_eq!(folded(&"/recommendations".repeat(7)).len(), fold::PATH_MAX_BYTES);
}

#[test]
fn random_tokens_are_folded() {
    let alphabet = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
    let mut seed = 1_u64;
    for (letters, length, shown_max) in [(64, 16, 0), (52, 16, 0), (26, 16, 0), (62, 8, 20), (26, 12, 100)] {
        let mut letter = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            char::from(alphabet[(seed >> 33) as usize % letters])
        };
        let shown = (0..10_000).filter(|_| folded(&String::from_iter((0..length).map(|_| letter()))) != "/:id").count();
        assert!(shown <= shown_max, "{shown} tokens of {length} out of {letters} letters are shown");
    }
}

#[test]
fn a_scan_fills_no_memory_and_displaces_no_real_path() {
    for status in [404, 200, 500] {
        let counters = counters();
        for number in 0..20_000 {
            count(&counters, &scanned(number), status);
            // They first come when the table is full, and then rarely.
            if [1_000, 1_010, 19_000].contains(&number) {
                count(&counters, "/cart", 200);
                count(&counters, "/pay", 502);
            }
        }
        assert_eq!(counters.tables.own().as_ref().unwrap().rows.len(), PATH_LIMITS.route);
        let (_, traffic) = counters.take().unwrap();
        assert_eq!((traffic.paths["/cart"].requests, traffic.paths["/pay"].errors()), (3, 3), "{status}");
        assert_eq!(traffic.total().requests, 20_006);
    }
}

#[test]
fn one_failure_keeps_its_row_among_busier_paths() {
    let counters = counters();
    (0..1_000).for_each(|number| count(&counters, &scanned(number % 100), 200));
    count(&counters, "/pay", 500);
    (0..1_000).for_each(|number| count(&counters, &scanned(number / 5), 200));
    assert_eq!(counters.take().unwrap().1.paths["/pay"].errors(), 1);
}

#[test]
fn a_busy_path_keeps_its_memory_and_an_idle_route_has_none() {
    let counters = counters();
    count(&counters, "/", 200);
    assert!(counters.take().is_some());
    assert!(counters.tables.own().as_ref().unwrap().rows[0].counted.1.latency.capacity() > 0);
    assert!(counters.take().is_none());
    assert!(counters.tables.own().is_none());
}

#[test]
fn only_a_503_with_retry_after_is_counted_as_one() {
    let counters = counters();
    for (status, header) in [(503, "retry-after"), (503, "server"), (429, "retry-after"), (503, "retry-after")] {
        counters.count_retry_after(&Response::builder().status(status).header(header, "60").body(()).unwrap());
        count(&counters, "/", status);
    }
    assert_eq!(counters.take().unwrap().1.retry_after, 2);
    count(&counters, "/", 200);
    assert_eq!(counters.take().unwrap().1.retry_after, 0);
}
