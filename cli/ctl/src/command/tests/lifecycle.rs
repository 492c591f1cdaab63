//! `ctl stop` against a scripted server, which does not tell its State version.

use super::fake::*;

#[tokio::test]
async fn a_message_is_not_sent_to_a_server_that_would_ignore_it() {
    let mut world = World::new(shop(vec![], vec![]));
    assert_eq!(world.ctl("stop shop --message soon").await, 1);
    assert!(world.err.text().contains("too old for --message, so nothing was stopped"), "{}", world.err.text());
}
