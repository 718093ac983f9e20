//! Chooses which connection is closed when too many have yet to show who they are.
//!
//! It is the oldest one from the address that has most. So a flood from one machine displaces only its own
//! connections, however fast it is.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Connections, numbered in their order of arrival, by their address. Those of unix sockets have none.
#[derive(Default)]
pub struct Strangers(BTreeMap<Option<IpAddr>, BTreeSet<u64>>);

impl Strangers {
    pub fn has(&self, from: Option<IpAddr>) -> bool {
        self.0.contains_key(&from)
    }

    /// Adds a connection. A later connection must have a higher `number`.
    pub fn insert(&mut self, from: Option<IpAddr>, number: u64) {
        self.0.entry(from).or_default().insert(number);
    }

    pub fn remove(&mut self, from: Option<IpAddr>, number: u64) {
        if let Some(numbers) = self.0.get_mut(&from)
            && numbers.remove(&number)
            && numbers.is_empty()
        {
            self.0.remove(&from);
        }
    }

    /// Removes the connection that is to be closed next, and returns its number.
    pub fn pop(&mut self) -> Option<u64> {
        let (from, numbers) = self
            .0
            .iter()
            .max_by_key(|(_, numbers)| (numbers.len(), Reverse(numbers.first())))?;
        let number = *numbers.first()?;
        self.remove(*from, number);
        Some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_with_most_connections_loses_its_oldest() {
        let mut strangers = Strangers::default();
        for (number, host) in (0..).zip([1, 2, 2, 3, 2, 2]) {
            strangers.insert(Some([127, 0, 0, host].into()), number);
        }
        strangers.remove(Some([127, 0, 0, 2].into()), 2);
        let closed: Vec<u64> = std::iter::from_fn(|| strangers.pop()).collect();
        assert_eq!(closed, [1, 4, 0, 3, 5]);
    }
}
