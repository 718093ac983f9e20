//! The event loop that both machines share.

use crate::machine::{faulty, settings};
use quorate_node::boot::boot;
use quorate_node::consensus::Output;
use quorate_node::{Consensus, Error, Host, INPUT_TIME, Machine};
use std::time::Duration;

/// Has inputs for a whole second, each of which takes a millisecond.
#[derive(Default)]
struct Flood {
    now: Duration,
    ticks: usize,
}

impl Host<Consensus<()>> for Flood {
    fn now(&self) -> Duration {
        self.now
    }

    fn deliver(&mut self, _: &mut Consensus<()>) -> Result<bool, Error> {
        self.now += Duration::from_millis(1);
        Ok(self.now.as_secs() == 0)
    }

    fn carry_out(&mut self, output: Output<()>) {
        self.ticks += usize::from(matches!(output, Output::Ticked(_)));
    }
}

#[test]
fn a_flood_of_inputs_delays_no_tick() {
    let mut consensus = boot(faulty(1), settings()).unwrap().consensus;
    let mut flood = Flood::default();
    for round in 1..=50 {
        consensus.round(&mut flood).unwrap();
        assert_eq!(flood.now, round * INPUT_TIME);
    }
    assert_eq!(flood.ticks, 5);
}
