//! The event loop of a machine, and what it needs from the program that runs it.
//!
//! [`Consensus`](crate::Consensus) and [`Replica`](crate::Replica) work in rounds. A round takes the
//! inputs that wait, does what is due, and gives its outputs to the [`Host`] in the order in which they
//! must take effect. The server, the simulator and the tests differ in their hosts alone.
//!
//! A host must begin a round when an input waits, and when [`Machine::due_ms`] has come.

use crate::Error;
use std::time::Duration;

/// Time in each round for inputs. Further inputs wait for the next round, so that a flood of them delays
/// neither a tick nor the outputs.
pub const INPUT_TIME: Duration = Duration::from_millis(10);

/// A deterministic state machine: it reads no clock, opens no socket, starts no thread and never waits.
pub trait Machine: Sized {
    type Input;
    type Output;

    /// Sets the machine's clock. An earlier time than the present one is ignored.
    fn set_now(&mut self, now_ms: u64);

    /// Takes an input. Its outputs follow with [`Machine::work`]. An error ends the member.
    fn take(&mut self, input: Self::Input) -> Result<(), Error>;

    /// The second half of a round: does what the inputs and the time have made due.
    fn work(&mut self, host: &mut impl Host<Self>) -> Result<(), Error>;

    /// When the next round is due even without an input; `None` for never.
    fn due_ms(&self) -> Option<u64>;

    /// One round. An error ends the member.
    fn round(&mut self, host: &mut impl Host<Self>) -> Result<(), Error> {
        let began = host.now();
        self.set_now(began.as_millis() as u64);
        while host.deliver(self)? {
            let now = host.now();
            self.set_now(now.as_millis() as u64);
            if now >= began + INPUT_TIME {
                break;
            }
        }
        host.inputs_taken();
        self.work(host)
    }
}

/// The surroundings of a machine: its clock, its inputs, and the way to disks, network and clients.
pub trait Host<M: Machine> {
    /// The time since the process started. Both machines of a member have the same clock.
    fn now(&self) -> Duration;

    /// Gives the machine the next input, or makes the next call of one of its methods. Returns `false` if
    /// nothing waits. Inputs from the other machine go before the requests of clients that came later.
    fn deliver(&mut self, machine: &mut M) -> Result<bool, Error>;

    /// The round takes no more inputs. The rest of it may take long.
    fn inputs_taken(&mut self) {}

    /// Carries out an output, or passes it to the thread that will.
    fn carry_out(&mut self, output: M::Output);

    /// Empties `list` into one output, unless it is empty.
    fn carry_out_all<I>(&mut self, list: &mut Vec<I>, output: impl FnOnce(Vec<I>) -> M::Output) {
        if !list.is_empty() {
            self.carry_out(output(std::mem::take(list)));
        }
    }
}
