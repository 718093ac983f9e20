use super::*;
use std::future::pending;
use tokio::task::{LocalSet, yield_now};

/// A connection that is served until it is closed, and then leaves its number in `closed`.
struct Connection {
    number: usize,
    closed: Rc<RefCell<Vec<usize>>>,
    _slot: Slot,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.closed.borrow_mut().push(self.number);
    }
}

/// Opens connections; gives which of them were closed, in order.
fn closed_of(count: usize, member_of: impl Fn(usize) -> Option<u64>) -> Vec<usize> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    LocalSet::new().block_on(&runtime.unwrap(), async {
        let connections = Rc::new(Connections::default());
        let closed = Rc::new(RefCell::default());
        for number in 0..count {
            let slot = connections.take(None).await;
            if let Some(member) = member_of(number) {
                slot.belongs_to(member);
            }
            let closed = closed.clone();
            slot.serve(|slot| async move {
                let _connection = Connection {
                    number,
                    closed,
                    _slot: slot,
                };
                pending().await
            });
            yield_now().await;
        }
        yield_now().await;
        assert!(connections.taken.borrow().len() <= CONNECTIONS_MAX);
        closed.borrow().clone()
    })
}

#[test]
fn the_oldest_strangers_make_room() {
    let none: [usize; 0] = [];
    assert_eq!(closed_of(CONNECTIONS_MAX, |_| None), none);
    assert_eq!(closed_of(CONNECTIONS_MAX + 2, |_| None), [0, 1]);
    // The first two belong to members.
    let member_of = |number| (number < 2).then_some(7);
    assert_eq!(closed_of(CONNECTIONS_MAX + 2, member_of), [2, 3]);
}

#[test]
fn one_member_does_not_take_all_connections() {
    let none: [usize; 0] = [];
    assert_eq!(closed_of(MEMBER_CONNECTIONS_MAX, |_| Some(7)), none);
    assert_eq!(closed_of(MEMBER_CONNECTIONS_MAX + 2, |_| Some(7)), [0, 1]);
}
