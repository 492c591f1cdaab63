//! A first-in, first-out queue that is cheap to clone, like the other tables of State.
//!
//! It stands on `OrdMap`, because `imbl::Vector::retain` after `pop_front` frees memory twice (imbl 7.0.2 and 7.1.0).

use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// It is stored as a list, oldest first.
#[derive(Clone)]
pub struct Queue<T> {
    /// The keys only give the order. They have gaps, and differ between equal queues.
    items: OrdMap<u64, T>,
}

impl<T: Clone> Queue<T> {
    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.items.values()
    }

    pub fn push_back(&mut self, item: T) {
        self.items.insert(self.next_key(), item);
    }

    pub fn pop_front(&mut self) -> Option<T> {
        self.remove_first(|_| true)
    }

    /// Removes the oldest item that matches.
    pub fn remove_first(&mut self, matches: impl Fn(&T) -> bool) -> Option<T> {
        let key = *self.items.iter().find(|(_, item)| matches(item))?.0;
        self.items.remove(&key)
    }

    pub fn retain(&mut self, keeps: impl Fn(&T) -> bool) {
        for key in Vec::from_iter(self.items.iter().filter(|(_, item)| !keeps(item)).map(|(key, _)| *key)) {
            self.items.remove(&key);
        }
    }

    pub fn clear(&mut self) {
        self.items.clear();
    }

    fn next_key(&self) -> u64 {
        self.items.get_max().map_or(0, |(key, _)| key + 1)
    }
}

impl<T: Clone + PartialEq> Queue<T> {
    pub fn contains(&self, item: &T) -> bool {
        self.iter().any(|own| own == item)
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue { items: OrdMap::new() }
    }
}

impl<T: Clone> FromIterator<T> for Queue<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Queue { items: (0_u64..).zip(items).collect() }
    }
}

impl<T: Clone + PartialEq> PartialEq for Queue<T> {
    fn eq(&self, other: &Self) -> bool {
        self.items.ptr_eq(&other.items) || self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<T: Clone + Eq> Eq for Queue<T> {}

impl<T: fmt::Debug> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.items.values()).finish()
    }
}

impl<T: Clone + Serialize> Serialize for Queue<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.iter()).serialize(serializer)
    }
}

impl<'de, T: Clone + Deserialize<'de>> Deserialize<'de> for Queue<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Queue::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    #[test]
    fn retain_after_pop_front_keeps_the_rest() {
        let mut queue = Queue::from_iter((0..250).map(|number| (number, number.to_string())));
        (0..50).for_each(|_| drop(queue.pop_front()));
        queue.retain(|(number, _)| *number >= 70);
        assert!(queue.iter().map(|(_, text)| text.clone()).eq((70..250).map(|number| number.to_string())));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

        #[test]
        fn it_behaves_like_a_vec_deque(steps in prop::collection::vec((0..12_u32, 1..400_u32), 0..200)) {
            let (mut queue, mut model, mut next) = (Queue::default(), VecDeque::new(), 0_u32);
            for (step, n) in steps {
                let (earlier, earlier_model) = (queue.clone(), model.clone());
                match step {
                    0..6 => (0..n).for_each(|_| {
                        next += 1;
                        queue.push_back(next);
                        model.push_back(next);
                    }),
                    6..9 => (0..n).for_each(|_| assert_eq!(queue.pop_front(), model.pop_front())),
                    9 => {
                        queue.retain(|item| item % 400 >= n);
                        model.retain(|item| item % 400 >= n);
                    }
                    10 => {
                        let at = model.iter().position(|item| item % n == 0);
                        assert_eq!(queue.remove_first(|item| item % n == 0), at.and_then(|at| model.remove(at)));
                    }
                    _ => {
                        let stored = rmp_serde::to_vec_named(&queue).unwrap();
                        assert_eq!(stored, rmp_serde::to_vec_named(&model).unwrap());
                        queue = rmp_serde::from_slice(&stored).unwrap();
                    }
                }
                assert!(queue.len() == model.len() && queue.iter().rev().eq(model.iter().rev()));
                assert!(earlier.iter().eq(&earlier_model));
                assert_eq!(queue == earlier, model == earlier_model);
            }
        }
    }
}
