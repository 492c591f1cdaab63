//! State that threads share. The engines use none of this.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError, Weak};

/// A mutex that ignores poisoning, so that a panic in one task does not spread to all that share the lock.
#[derive(Debug, Default)]
pub struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(std::sync::Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One shared value for each key, such as a lock. A value is dropped with its last user.
#[derive(Debug)]
pub struct WeakMap<K, V>(Mutex<BTreeMap<K, Weak<V>>>);

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        WeakMap(Mutex::default())
    }
}

impl<K: Ord + Clone, V> WeakMap<K, V> {
    /// The map is locked while `create` runs.
    pub fn get_or_create(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let mut values = self.0.lock();
        values.retain(|_, value| value.strong_count() > 0);
        let value = values.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(create()));
        values.insert(key, Arc::downgrade(&value));
        value
    }

    pub fn keys_in_use(&self) -> Vec<K> {
        self.0.lock().iter().filter(|(_, value)| value.strong_count() > 0).map(|(key, _)| key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_shared_until_its_last_user_drops_it() {
        let map = WeakMap::default();
        let first = map.get_or_create("a", || 1);
        assert_eq!((*map.get_or_create("a", || 2), *map.get_or_create("b", || 3)), (1, 3));
        assert_eq!(map.keys_in_use(), ["a"]);
        drop(first);
        assert!(std::panic::catch_unwind(|| map.get_or_create("a", || panic!("under the lock"))).is_err());
        assert_eq!(*map.get_or_create("a", || 4), 4);
    }
}
