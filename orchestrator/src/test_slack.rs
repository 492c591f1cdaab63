//! Longer timeouts for test clusters, whose unoptimised programs share a few cores with other tests.

/// Milliseconds to add to the election timeout and to the nodes' leases. Debug builds take them from
/// `WHERRY_TEST_SLACK_MS`, and release builds add nothing.
pub fn slack_ms() -> u64 {
    let text = std::env::var("WHERRY_TEST_SLACK_MS").ok().filter(|_| cfg!(debug_assertions));
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}
