//! The chaos run. A round starts the clients, injects one or two faults, heals them, and checks what happened.
//!
//! A round's faults follow from the seed and its number. The variables are in docs/internals/chaos.md.

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::docker::amount;
use tests::sim::rng::Rng;

use crate::chaos::clients::{Clients, Registers};
use crate::chaos::database::Database;
use crate::chaos::faults::{FAULTS, Fault, OF_DEPLOYS, OF_SNAPSHOTS, OVERLAPPING, Remedy, heal, inject};
use crate::chaos::world::{ALL, CONTAINERS, World};
use crate::chaos::{resources, snapshots};

/// In a turn of so many rounds each fault strikes once.
const TURN: usize = FAULTS.len();

/// The faults that a run draws from: a few in `make test`.
fn chosen() -> Vec<Fault> {
    let named = |name| {
        FAULTS
            .into_iter()
            .find(|fault| format!("{fault:?}") == name)
            .unwrap_or_else(|| panic!("{name} is none of {FAULTS:?}"))
    };
    match std::env::var("WHERRY_CHAOS").as_deref() {
        Ok("all") => FAULTS.to_vec(),
        Ok(names) => names.split(',').map(|name| named(name.to_owned())).collect(),
        Err(_) => vec![Fault::Partition, Fault::PowerCut],
    }
}

fn fault_of(chosen: &[Fault], seed: u64, round: usize) -> Fault {
    let mut deck = chosen.to_vec();
    let mut rng = Rng::new(seed << 32 | (round / deck.len()) as u64);
    deck.sort_by_cached_key(|_| rng.range(0, 1 << 32));
    deck[round % deck.len()]
}

/// The faults of a round with their victims: mostly the leader, and one of `mortal` if a process ends.
fn plan(first: Fault, leader: usize, mortal: &[usize], rng: &mut Rng) -> Vec<(Fault, usize)> {
    // Random packet loss can outlast a lease by chance, so faults overlap only in runs that were asked for.
    let overlaps = first.allows_overlap() && std::env::var_os("WHERRY_CHAOS").is_some();
    let second = rng.pick(&OVERLAPPING).copied().filter(|_| rng.chance(500) && overlaps);
    let mut plan: Vec<(Fault, usize)> = Vec::new();
    for fault in [first].into_iter().chain(second) {
        let fits = |at: &usize| match fault {
            _ if plan.iter().any(|(_, struck)| struck == at) || fault.ends_a_process() && !mortal.contains(at) => false,
            Fault::LyingDisk | Fault::ServerRevert => *at != leader,
            // The lab's servers join through the first.
            Fault::Replacement => *at != 0,
            _ => true,
        };
        let offset = if rng.chance(700) { 0 } else { rng.range(1, 2) as usize };
        let victim = ALL.into_iter().map(|next| (leader + offset + next) % ALL.len()).find(fits);
        plan.extend(victim.map(|at| (fault, at)));
    }
    plan
}

/// How often each server has found a node silent for a whole lease.
fn expired_leases(world: &World) -> [usize; 3] {
    ALL.map(|at| world.lab.log(at).matches("no heartbeat for").count())
}

async fn play(
    world: &mut World,
    registers: &Arc<Registers>,
    fault: Fault,
    seed: u64,
    round: usize,
    mortal: &[usize],
) -> Value {
    let (mut rng, begun) = (Rng::new(!seed << 32 | round as u64), Instant::now());
    let leader = world.lab.leader(&ALL).await;
    let plan = plan(fault, leader, mortal, &mut rng);
    eprintln!("seed {seed}, round {round}: {plan:?}; server {leader} leads");
    let ([_, before], fenced) = (world.witness.past_and_present(CONTAINERS), world.witness.fenced_starts());
    let is_lossy = plan.iter().any(|(fault, _)| *fault == Fault::PacketLoss);
    let expired = is_lossy.then(|| expired_leases(world));
    let clients = Clients::start(&world.lab, registers, &mut rng);
    clients.progress().await;
    let mut remedies = Vec::new();
    for (fault, at) in &plan {
        remedies.push(inject(world, *fault, *at, mortal, rng.range(0, 1 << 32)).await);
        tokio::time::sleep(Duration::from_millis(rng.range(2_000, 5_000))).await;
    }
    // An agent that waited for a server to start could be away for long enough to lose its tasks.
    remedies.sort_by_key(|remedy| !matches!(remedy, Remedy::StartAgent(_)));
    for remedy in remedies {
        heal(world, remedy).await;
    }
    clients.progress().await;
    let [writes, reads] = clients.check(&world.lab).await;
    if let Some(deploys) = &mut world.deploys {
        deploys.check(&world.lab, &world.nodes);
    }
    world.until_whole().await;
    let has_cause = plan[0].0.may_touch_containers();
    // With a tenth of the packets lost, TCP sometimes stalls for longer than a node's lease.
    let has_expired = |earlier: [usize; 3]| expired_leases(world).iter().zip(earlier).any(|(now, then)| *now > then);
    let is_lost_by_chance = !has_cause && expired.is_some_and(has_expired);
    let may_touch = has_cause || is_lost_by_chance;
    if may_touch {
        // Or the cluster would refill the node by itself, in a later round.
        world.lab.ctl(0, &["rebalance"]).expect(0);
        world.until_whole().await;
    }
    let seen = world.witness.past_and_present(CONTAINERS);
    assert!(may_touch || seen.iter().all(|runs| *runs == before), "a container was touched: {before:?}, then {seen:?}");
    let keeps_database = before.iter().all(|run| !run.starts_with("db ") || seen[1].contains(run));
    assert!(has_cause || keeps_database, "the database was touched: {before:?}, then {seen:?}");
    json!({
        "lossy": u64::from(is_lossy && !has_cause), "lost_by_chance": u64::from(is_lost_by_chance),
        "seed": seed, "round": round, "faults": plan.iter().map(|(fault, _)| format!("{fault:?}")).collect::<Vec<_>>(),
        "writes": writes, "reads": reads, "ms": begun.elapsed().as_millis(),
        "fenced_restarts": world.witness.fenced_starts() - fenced,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_or_touched_under_faults() {
    run(&chosen(), &std::env::var("WHERRY_JOURNAL").unwrap_or("/dev/null".to_owned())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploys_from_git_previews_the_zone_and_logs_survive_their_faults() {
    run(&OF_DEPLOYS, "/dev/null").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_clones_and_wrong_clocks_are_named_and_cost_no_container() {
    run(&OF_SNAPSHOTS, "/dev/null").await;
}

async fn run(chosen: &[Fault], path: &str) {
    let seed = amount("WHERRY_SEED", 1);
    let mut journal = std::fs::File::options().read(true).append(true).create(true).open(path).expect("a journal");
    let earlier = std::io::read_to_string(&journal).expect("a journal");
    let mut rounds: Vec<Value> = earlier.lines().map(|line| serde_json::from_str(line).expect("a round")).collect();
    let sum = |rounds: &[Value], field: &str| rounds.iter().filter_map(|round| round[field].as_u64()).sum::<u64>();
    let has_deploys = chosen.iter().any(|fault| OF_DEPLOYS.contains(fault));
    let mut world = if has_deploys { World::with_deploys().await } else { World::new().await };
    if chosen.contains(&Fault::ClockJump) {
        snapshots::give_servers_clocks(&mut world.lab).await;
        world.until_whole().await;
    }
    let database = (amount("WHERRY_DATABASE", 0) > 0).then(|| Database::start(&world));
    let (registers, mut samples) = (Arc::default(), Vec::new());
    while rounds.len() < amount("WHERRY_ROUNDS", chosen.len() as u64) as usize
        || sum(&rounds, "writes") + sum(&rounds, "reads") < amount("WHERRY_OPERATIONS", 0)
        || sum(&rounds, "ms") < amount("WHERRY_MINUTES", 0) * 60_000
    {
        // After one turn the first server and agent are never ended, so that a leak has time to show.
        let mortal = if samples.len() < TURN { &ALL[..] } else { &ALL[1..] };
        let fault = fault_of(chosen, seed, rounds.len());
        let writers = database.as_ref().map(|database| database.writers(&world));
        let mut round = play(&mut world, &registers, fault, seed, rounds.len(), mortal).await;
        database.iter().for_each(|database| database.check(&world));
        drop(writers);
        samples.push(resources::usage(&world));
        round["usage"] = json!(samples.last());
        journal.write_all(format!("{round}\n").as_bytes()).expect("writes");
        rounds.push(round);
    }
    let [writes, reads, ms] = ["writes", "reads", "ms"].map(|field| sum(&rounds, field));
    eprintln!("{} rounds in {} s: {writes} writes and {reads} reads, all linearizable", rounds.len(), ms / 1_000);
    let [lossy, lost] = ["lossy", "lost_by_chance"].map(|field| sum(&rounds, field));
    eprintln!("packet loss alone made a node count as lost in {lost} of {lossy} rounds");
    assert!(lost <= 1 + lossy / 10, "that is too often for chance");
    if samples.len() >= 4 * TURN {
        // The turns before fill caches and histories of bounded size.
        resources::assert_no_leak(&samples[2 * TURN..3 * TURN], &samples[samples.len() - TURN..]);
    }
}
