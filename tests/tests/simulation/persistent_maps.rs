//! Each operation that we use from imbl's `OrdMap` and `OrdSet` does what `BTreeMap` and `BTreeSet` do.
//!
//! State stands on them, and they contain `unsafe` code. When the workspace uses a further operation, add it here.

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use orchestrator::raft::codec::{open, seal};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Bound;
use std::sync::Arc;
use tests::sim::rng::Rng;

/// A node has at most 16 keys, so more than 16 * 17 * 17 of them need four levels.
const KEYS: u64 = 8_000;
const ROUNDS: u64 = 24;

/// All values count their references in one place, which shows one that was leaked or dropped twice.
type Value = (u64, Arc<()>);

#[derive(Clone, Default)]
struct Maps {
    tested: OrdMap<u64, Value>,
    model: BTreeMap<u64, Value>,
}

#[test]
fn a_map_behaves_like_a_btree_map() {
    for seed in 1..=3 {
        println!("seed {seed}");
        let (mut rng, counter, mut maps, mut deepest) = (Rng::new(seed), Arc::new(()), Maps::default(), 0);
        let mut earlier = vec![maps.clone()];
        for round in 0..ROUNDS {
            // In order as in a queue, or anywhere. It grows, shrinks to nothing, and grows again.
            let (grows, in_order) = (round % 12 < 7, rng.chance(300));
            for _ in 0..if round % 3 == 2 { rng.range(1, 5) } else { 2_000 } {
                let edge = if grows {
                    maps.model.last_key_value().map(|(key, _)| key + 1)
                } else {
                    maps.model.keys().next().copied()
                };
                let key = edge.filter(|_| in_order).unwrap_or_else(|| rng.range(0, KEYS));
                maps.change(&mut rng, key, grows, &counter);
            }
            deepest = deepest.max(maps.model.len());
            maps.compare(&mut rng);
            for other in [earlier.len() - 1, rng.range(0, earlier.len() as u64 - 1) as usize] {
                maps.compare_with(&earlier[other]);
            }
            earlier.push(maps.clone());
            maps.rebuild(round);
        }
        assert!(deepest > 16 * 17 * 17, "only {deepest} keys");
        assert!(earlier.iter().all(|clone| clone.tested.iter().eq(&clone.model)), "a change has reached a clone");
        drop((maps, earlier));
        assert_eq!(Arc::strong_count(&counter), 1);
    }
}

impl Maps {
    fn change(&mut self, rng: &mut Rng, key: u64, grows: bool, counter: &Arc<()>) {
        let (Maps { tested, model }, value) = (self, (rng.range(0, 3), Arc::clone(counter)));
        assert_eq!((tested.get(&key), tested.contains_key(&key)), (model.get(&key), model.contains_key(&key)));
        match (grows, rng.range(0, 11)) {
            (_, 0) => assert_eq!(tested.get_mut(&key).map(bump), model.get_mut(&key).map(bump)),
            (_, 1) if model.contains_key(&key) => {
                assert_eq!(tested[&key], model[&key]);
                assert_eq!(Some(bump(&mut tested[&key])), model.get_mut(&key).map(bump));
            }
            (true, 2) => assert_eq!(tested.remove(&key), model.remove(&key)),
            (true, 3) => assert_eq!(bump(tested.entry(key).or_default()), bump(model.entry(key).or_default())),
            (true, 4) => {
                let made = || value.clone();
                assert_eq!(bump(tested.entry(key).or_insert_with(made)), bump(model.entry(key).or_insert_with(made)));
            }
            (true, 5) => {
                *tested = tested.update(key, value.clone());
                model.insert(key, value);
            }
            (true, 6) => {
                let more = [(key, value.clone()), (key + 1, value)];
                tested.extend(more.clone());
                model.extend(more);
            }
            (true, _) | (false, 2) => assert_eq!(tested.insert(key, value.clone()), model.insert(key, value)),
            (false, 3) => {
                *tested = tested.without(&key);
                model.remove(&key);
            }
            (false, _) => {
                let present = model.range(key..).next().map_or(key, |(next, _)| *next);
                assert_eq!(tested.remove(&present), model.remove(&present));
            }
        }
        assert_eq!((tested.len(), tested.is_empty()), (model.len(), model.is_empty()));
        assert_eq!(tested.get_min().map(|(key, value)| (key, value)), model.first_key_value());
        assert_eq!(tested.get_max().map(|(key, value)| (key, value)), model.last_key_value());
    }

    fn compare(&self, rng: &mut Rng) {
        let Maps { tested, model } = self;
        same_from_both_ends(rng, || tested.iter(), || model.iter());
        assert!(tested.keys().eq(model.keys()) && tested.values().rev().eq(model.values().rev()));
        assert!(tested.clone().into_iter().eq(model.clone()));
        for _ in 0..30 {
            let bounds = bounds(rng);
            println!("range {bounds:?}");
            same_from_both_ends(rng, || tested.range(bounds), || model.range(bounds));
        }
    }

    /// `other` is an earlier clone, which shares more or less of its tree.
    fn compare_with(&self, other: &Maps) {
        let (old, new) = (&other.model, &self.model);
        let keys = BTreeSet::from_iter(old.keys().chain(new.keys()));
        let expected = keys.into_iter().map(|key| (key, old.get(key), new.get(key))).filter(|(_, old, new)| old != new);
        let differences = other.tested.diff(&self.tested).map(|item| match item {
            DiffItem::Add(key, new) => (key, None, Some(new)),
            DiffItem::Update { old, new } => (new.0, Some(old.1), Some(new.1)),
            DiffItem::Remove(key, old) => (key, Some(old), None),
        });
        assert_eq!(Vec::from_iter(differences), Vec::from_iter(expected));
        assert_eq!(self.tested == other.tested, new == old);
        assert!(!self.tested.ptr_eq(&other.tested) || new == old);
        assert!(self.tested.ptr_eq(&self.tested.clone()));
    }

    /// Some rounds go on with a tree of another shape, which shares nothing with the clones.
    fn rebuild(&mut self, round: u64) {
        let rebuilt: OrdMap<u64, Value> = match round % 12 {
            3 => self.model.clone().into_iter().collect(),
            8 => {
                let stored = seal(1, &self.tested).expect("it is encodable");
                assert_eq!(stored, seal(1, &self.model).expect("it is encodable"));
                open(&stored).expect("it is decodable")
            }
            11 => {
                self.tested.clear();
                self.model.clear();
                OrdMap::new()
            }
            _ => return,
        };
        assert!(rebuilt == self.tested && rebuilt.diff(&self.tested).next().is_none());
        self.tested = rebuilt;
    }
}

fn bump(value: &mut Value) -> u64 {
    value.0 += 1;
    value.0
}

/// Mostly short ranges, some of them empty or beyond all keys.
fn bounds(rng: &mut Rng) -> (Bound<u64>, Bound<u64>) {
    let low = rng.range(0, KEYS + 100);
    let ends = [low, low + rng.skewed(1, 600)].map(|key| match rng.range(0, 20) {
        0 => Bound::Unbounded,
        1..11 => Bound::Included(key),
        _ => Bound::Excluded(key),
    });
    (ends[0], ends[1])
}

/// Forwards, backwards, and from both ends until they meet.
fn same_from_both_ends<T, A, B>(rng: &mut Rng, tested: impl Fn() -> A, model: impl Fn() -> B)
where
    T: PartialEq + Debug,
    A: DoubleEndedIterator<Item = T>,
    B: DoubleEndedIterator<Item = T>,
{
    for from_back in [0, 1_000, 500] {
        let (mut tested, mut model) = (tested(), model());
        loop {
            let (got, expected) = if rng.chance(from_back) {
                (tested.next_back(), model.next_back())
            } else {
                (tested.next(), model.next())
            };
            assert_eq!(got, expected, "with {from_back} of 1000 from the back");
            if expected.is_none() {
                break;
            }
        }
    }
}

#[test]
fn a_set_behaves_like_a_btree_set() {
    let (mut rng, mut tested, mut model) = (Rng::new(1), OrdSet::<u64>::new(), BTreeSet::new());
    for round in 0..ROUNDS {
        let (clone, earlier, grows) = (tested.clone(), model.clone(), round % 12 < 6);
        for _ in 0..2_500 {
            let key = rng.range(0, KEYS);
            assert_eq!(tested.contains(&key), model.contains(&key));
            match (grows, rng.range(0, 7)) {
                (true, 1..) | (false, 0) => assert_eq!(tested.insert(key).is_none(), model.insert(key)),
                (true, 0) | (false, 1..4) => assert_eq!(tested.remove(&key), model.take(&key)),
                (false, _) => assert_eq!(tested.remove_min(), model.pop_first()),
            }
            assert_eq!(
                (tested.len(), tested.is_empty(), tested.get_min()),
                (model.len(), model.is_empty(), model.first())
            );
        }
        same_from_both_ends(&mut rng, || tested.iter(), || model.iter());
        assert!(clone.iter().eq(&earlier), "a change has reached a clone");
        assert_eq!(tested == clone, model == earlier);
        if round % 4 == 0 {
            let stored = seal(1, &tested).unwrap();
            assert_eq!(stored, seal(1, &model).unwrap());
            let (decoded, collected): (OrdSet<u64>, OrdSet<u64>) =
                (open(&stored).unwrap(), model.iter().copied().collect());
            assert!(decoded == tested && collected == tested);
            tested = decoded;
        }
    }
}
