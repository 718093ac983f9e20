use super::*;

#[test]
fn a_flood_of_clients_keeps_no_member_out_and_comes_last() {
    let mailbox = Mailbox::new();
    for _ in 0..INPUTS_MAX {
        assert!(mailbox.send(Origin::Client, "client", 0).is_ok());
    }
    let refused = mailbox.send(Origin::Client, "client", 0);
    assert_eq!(refused, Err(("client", Error::RequestTooManyRequests)));
    assert!(mailbox.send(Origin::Member, "member", 1).is_ok());
    mailbox.tell("own");
    assert_eq!(
        [(); 3].map(|()| mailbox.pop().unwrap()),
        ["own", "member", "client"]
    );
    assert!(mailbox.send(Origin::Client, "client", 0).is_ok());
}

#[test]
fn bytes_that_wait_are_bounded_and_one_input_is_always_taken() {
    let mailbox = Mailbox::new();
    let takes = |bytes| mailbox.send(Origin::Member, (), bytes).is_ok();
    assert_eq!([BYTES_MAX + 1, 1].map(takes), [true, false]);
    assert!(mailbox.pop().is_some());
    assert_eq!([BYTES_MAX - 1, 1, 1].map(takes), [true, true, false]);
}

#[test]
fn a_closed_mailbox_takes_nothing_and_lets_no_thread_wait() {
    let mailbox = Mailbox::new();
    mailbox.tell(());
    mailbox.close();
    assert_eq!(
        mailbox.send(Origin::Client, (), 0),
        Err(((), Error::Stopped))
    );
    mailbox.tell(());
    mailbox.wait(Duration::MAX);
    assert!(mailbox.is_empty());
}
