//! The kernel takes the rules of 5 000 services, and one change is as small as with 50.

use agent::network::nftables::{self, Table};
use tests::bench::network::rules_of;
use tests::docker::netns::Netns;

#[test]
fn a_change_is_the_same_few_elements_however_many_services_there_are() {
    let change = |services| {
        let (before, after) = (rules_of(services, 5), rules_of(services, 4));
        let change: String = after.iter().zip(&before).map(|(new, old)| new.changes_since(old)).collect();
        Netns::empty().enter(|| {
            nftables::run(&before.iter().map(Table::load).collect::<String>()).expect("the kernel takes the rules");
            assert!(!after[0].is_loaded());
            nftables::run(&change).expect("and the change");
            assert!(after.iter().all(Table::is_loaded));
        });
        change
    };
    assert_eq!(change(5_000), change(50));
}
