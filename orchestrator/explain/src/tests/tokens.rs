//! The warnings and the alert about a token that is in use and expires.

use proto_model::identity::OperatorRole;
use proto_model::revision::Wall;

use crate::alerts::{Moment, UNGROUPED_MAX, conditions};
use orchestrator_engine::apply::world::World;
use orchestrator_engine::model::{Alert, Grant, Token};
use orchestrator_engine::{Command, STATE_VERSION};

const DAY: u64 = 86_400_000;

fn put(world: &mut World, id: u64, life_ms: u64) {
    let grant = Grant::Program {
        name: "ci".parse().unwrap(),
        role: Some(OperatorRole::Deployer),
        project: "shop".parse().ok(),
        more_roles: vec!["viewer".parse().unwrap()],
    };
    let (hash, history) = Default::default();
    let token = Token { id, hash, grant, uses: 1, used: 0, made: Wall(0), expires: Wall(life_ms), history };
    world.at(0, Command::PutToken { token });
}

fn alerts(world: &World, wall: u64) -> Vec<Alert> {
    let found = conditions(&world.0, &Moment { wall: Wall(wall), ..Moment::default() });
    found.into_values().map(|condition| condition.alert).collect()
}

#[test]
fn only_a_token_in_use_is_an_alert_before_it_expires() {
    let mut world = World::of_version(STATE_VERSION, None);
    // Used lately, used long ago, never used, and made for one day.
    [(1, 365), (2, 365), (3, 365), (4, 1)].into_iter().for_each(|(id, days)| put(&mut world, id, days * DAY));
    for (day, id) in [(0, 4), (100, 2), (340, 1)] {
        world.at(day * DAY, Command::NoteTokenUse { id });
    }
    let summaries = |wall| Vec::from_iter(alerts(&world, wall).into_iter().map(|alert| alert.summary));
    assert_eq!([DAY - 1, 350 * DAY, 366 * DAY].map(|wall| summaries(wall).len()), [0, 0, 0]);
    let title = "the token 0000000000000001 of program ci";
    assert_eq!(summaries(351 * DAY), [format!("{title} expires in 14d, and was last used 11d ago")]);
    assert_eq!(summaries(365 * DAY), [format!("{title} has expired, and was last used 25d ago")]);
    assert_eq!(
        alerts(&world, 351 * DAY)[0].next,
        "if the program is still needed, give it a new token from `ctl token create program --name ci --role \
         deployer:shop --role viewer`; then run `ctl token revoke 0000000000000001`"
    );
    world.at(351 * DAY, Command::RevokeToken { id: 1 });
    assert_eq!(alerts(&world, 351 * DAY), []);
}

#[test]
fn the_alerts_of_tokens_are_bounded() {
    let mut world = World::of_version(STATE_VERSION, None);
    for id in 0..=UNGROUPED_MAX as u64 {
        put(&mut world, id, 8 * DAY - id);
        world.at(0, Command::NoteTokenUse { id });
    }
    assert_eq!(alerts(&world, 5 * DAY), []);
    let found = alerts(&world, 7 * DAY);
    assert_eq!((found.len(), found[0].subject.as_str()), (UNGROUPED_MAX, "0000000000000001"));
}
