//! Other timeouts for test clusters, whose unoptimised programs share a few cores with other tests.

/// Milliseconds by which other hardware waits less for a node, from `WHERRY_TEST_HARDWARE_SOONER_MS` in debug builds.
pub fn hardware_sooner_ms() -> u64 {
    from_environment("WHERRY_TEST_HARDWARE_SOONER_MS")
}

/// Milliseconds to add to the election timeout and to the nodes' leases. Debug builds take them from
/// `WHERRY_TEST_SLACK_MS`, and release builds add nothing.
pub fn slack_ms() -> u64 {
    from_environment("WHERRY_TEST_SLACK_MS")
}

fn from_environment(name: &str) -> u64 {
    let text = std::env::var(name).ok().filter(|_| cfg!(debug_assertions));
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}
