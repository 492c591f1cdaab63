//! Stored variables: their limits, their env files, and a restore without the sealing key.

use proto_model::compat::versions::VARIABLES;
use proto_model::id::BlobDigest;
use proto_model::pool::Pool;
use proto_model::spec::BlobKind;
use proto_model::variable::{StoredValue, VARIABLES_MAX, VARIABLES_MAX_BYTES};

use super::world::World;
use crate::Command;
use crate::model::{Content, SettingsChange, VariablesChange};
use crate::outcome::Rejection;

fn command(change: VariablesChange) -> Command {
    Command::ChangeSettings { project: "shop".parse().ok(), change: SettingsChange::Variables(change) }
}

fn plain(name: &str, text: &str, env_file: Option<&str>) -> Command {
    let set = [(name.to_owned(), StoredValue::Plain(text.to_owned()))].into();
    command(VariablesChange { set, env_file: env_file.map(str::to_owned), ..Default::default() })
}

fn seal(world: &mut World, bytes: usize) {
    let (digest, content) = (BlobDigest("1".repeat(64)), Content::Plain { bytes: vec![0; bytes] });
    world.done(Command::PutBlob { digest: digest.clone(), kind: BlobKind::Secret, content });
    let set = [("PW".to_owned(), StoredValue::sealed(digest, "x"))].into();
    world.done(command(VariablesChange { set, ..Default::default() }));
}

#[test]
fn the_number_of_variables_is_limited() {
    let mut world = World::of_version(VARIABLES, None);
    (0..VARIABLES_MAX).for_each(|number| assert!(world.done(plain(&format!("V{number}"), "1", None))));
    assert!(world.refused(plain("MORE", "1", None)).to_string().contains("at most 500 variables"));
    world.done(command(VariablesChange { unset: ["V0".to_owned()].into(), ..Default::default() }));
    assert!(world.done(plain("MORE", "1", None)));
}

#[test]
fn sealed_and_plain_variables_share_one_size() {
    let mut world = World::of_version(VARIABLES, None);
    seal(&mut world, VARIABLES_MAX_BYTES - 4);
    assert!(world.done(plain("A", "1", None)));
    assert!(world.refused(plain("A", "12", None)).to_string().contains("bytes in total"));
}

#[test]
fn plain_variables_count_towards_the_pool_of_files() {
    let mut world = World::of_version(VARIABLES, None);
    let change = SettingsChange::Limit { pool: Pool::Files, bytes: Some(100) };
    world.done(Command::ChangeSettings { project: None, change });
    assert!(world.refused(plain("A", &"x".repeat(100), None)).to_string().contains("all projects together"));
}

#[test]
fn two_env_files_cannot_disagree_about_a_variable() {
    let mut world = World::of_version(VARIABLES, None);
    assert!(world.done(plain("PORT", "1", Some("db.env"))));
    assert!(!world.done(plain("PORT", "1", None)));
    assert!(world.refused(plain("PORT", "2", Some("web.env"))).to_string().contains("`db.env`"));
    assert!(world.done(plain("PORT", "1", Some("web.env"))) && world.done(plain("PORT", "2", Some("web.env"))));
}

#[test]
fn without_the_sealing_key_the_names_of_variables_remain() {
    let mut world = World::of_version(VARIABLES, None);
    seal(&mut world, 8);
    world.done(plain("TAG", "1", None));
    super::project_settings::forget_sealed(&mut world.0);
    let variables = &world.0.all_settings().next().unwrap().1.variables;
    assert_eq!((&variables["PW"].value, variables["TAG"].value.plain()), (&StoredValue::Lost, Some("1")));
}

#[test]
fn an_older_state_stores_no_variables() {
    assert!(matches!(World::of_version(VARIABLES - 1, None).refused(plain("A", "1", None)), Rejection::TooNew { .. }));
}
