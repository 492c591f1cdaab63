//! The kernel takes the rules of 5 000 services, and one change is as small as with 50.

use agent_dataplane::network::nftables::{self, Table};
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::many_services::{NodeRules, tables_of};

#[test]
fn a_change_is_the_same_few_elements_however_many_services_there_are() {
    let change = |services| {
        let (mut node, [before, after]) = (NodeRules::default(), tables_of(services));
        let load = node.follow(before.changes_since(&Default::default()));
        let (message, change) = (after.changes_since(&before), node.follow(after.changes_since(&before)));
        let is_loaded = || node.rules.iter().flatten().all(Table::is_loaded);
        Netns::empty().enter(|| {
            nftables::run(&load).expect("the kernel takes the rules");
            assert!(!is_loaded());
            nftables::run(&change).expect("and the change");
            assert!(is_loaded());
        });
        (message, change)
    };
    assert_eq!(change(5_000), change(50));
}
