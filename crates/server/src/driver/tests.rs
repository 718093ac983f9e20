use super::replica_loop::Mail;
use super::status::Statuses;
use super::{Event, Handle, Question, Waiter};
use crate::config::Config;
use crate::server::boot_settings::boot_settings;
use crate::testing::{TestMember, TestServer, call};
use prost::Message as _;
use quorate_api::Method;
use quorate_api::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestHeader, RequestOp,
    TxnRequest, request_op,
};
use quorate_node::{ConsensusStatus, Proposal, ProposalKind, Reply};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// Longer than any machine takes that works at all.
const PATIENCE: Duration = Duration::from_secs(60);

fn put(id: u64, value: Vec<u8>, token: Option<Waiter>) -> Proposal<Waiter> {
    let request = InternalRaftRequest {
        header: Some(RequestHeader {
            id,
            ..Default::default()
        }),
        put: Some(PutRequest {
            key: b"k".to_vec().into(),
            value: value.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    Proposal {
        id,
        data: request.encode_to_vec().into(),
        token,
        kind: ProposalKind::Ordinary,
    }
}

/// Puts a key, and puts it again as soon as that is answered, until the member is gone.
fn keep_writing(member: &Handle) {
    let next = member.clone();
    let answered = move |reply, _: &mut _| {
        if matches!(reply, Reply::Outcome(_)) {
            keep_writing(&next);
        }
    };
    let token = Waiter::Callback(Box::new(answered));
    member.propose(put(member.draw_id(), Vec::new(), Some(token)));
    member.flush();
}

#[test]
fn a_member_that_is_written_to_all_the_time_can_be_stopped() {
    let config = Config::of_flags(&["--data-dir=/m"]);
    let lone = TestMember::start(&config, PATIENCE);
    for _ in 0..16 {
        keep_writing(&lone.started.handle);
    }
    lone.started.handle.stop();
    assert!(matches!(
        lone.events.recv_timeout(PATIENCE),
        Ok(Event::Stopped)
    ));
}

/// Notes, when it is woken, whether this member leads by then.
struct Woken {
    status: Statuses,
    found_leading: Mutex<Option<bool>>,
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        let leads = self.status.leader.load(Ordering::Relaxed) == 7;
        *self.found_leading.lock().unwrap() = Some(leads);
    }
}

#[test]
fn whoever_is_woken_by_a_new_leader_finds_it_leading() {
    let woken = Arc::new(Woken {
        status: Statuses::default(),
        found_leading: Mutex::default(),
    });
    let waker = Waker::from(woken.clone());
    let mut leads = pin!(woken.status.events.leads.notified());
    assert!(
        leads
            .as_mut()
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
    );
    let status = ConsensusStatus {
        leader: 7,
        ..Default::default()
    };
    woken.status.publish_consensus(status, 7);
    assert_eq!(*woken.found_leading.lock().unwrap(), Some(true));
}

#[test]
fn consensus_goes_on_while_the_replica_is_busy() {
    let lone = TestMember::start(&Config::of_flags(&["--data-dir=/m"]), PATIENCE);
    let handle = &lone.started.handle;
    let ((busy, is_busy), (open, gate)) = (channel(), channel::<()>());
    let long: Question = Box::new(move |_, _| {
        busy.send(()).unwrap();
        assert!(gate.recv().is_err());
    });
    handle.shared.replica.tell(Mail::Ask(long));
    is_busy.recv().unwrap();
    let since_ms = handle.now_ms();
    while handle.ticked_ms() <= since_ms {
        let (sender, answered) = channel();
        handle.transfer_before_stop(Box::new(move |_, _| sender.send(()).unwrap()));
        assert_eq!(answered.recv_timeout(PATIENCE), Ok(()));
    }
    assert!(
        handle.alive_ms() <= since_ms,
        "health checks see the replica"
    );
    drop(open);
}

#[test]
fn answers_that_entries_wait_for_wake_the_replica_when_they_are_encoded() {
    const VALUE_BYTES: usize = 4_000;
    let mut settings = boot_settings(&Config::of_flags(&["--data-dir=/m"]), 1);
    settings.member.max_answer_bytes = 2 * VALUE_BYTES as u64;
    // No timer is to wake it.
    settings.member.tick_ms = 3_600_000;
    settings.member.commit_interval_ms = 3_600_000;
    let served = TestServer::of(TestMember::boot(settings, PATIENCE), &Config::of_flags(&[]));
    let put = request_op::Request::RequestPut(PutRequest {
        key: "k".into(),
        value: vec![0; VALUE_BYTES].into(),
        ..Default::default()
    });
    let range = request_op::Request::RequestRange(RangeRequest {
        key: "k".into(),
        ..Default::default()
    });
    let txn = TxnRequest {
        success: [put, range]
            .map(|op| RequestOp { request: Some(op) })
            .into(),
        ..Default::default()
    };
    let calls = [(); 10].map(|()| call(Method::KVTxn, &txn));
    for (call, _) in &calls {
        assert!(served.services.unary(call).is_ok());
    }
    served.services.member.flush();
    for (_, answered) in calls {
        assert!(served.wait(answered).is_ok());
    }
}

#[test]
fn a_large_answer_to_a_write_holds_up_no_connection() {
    let served = TestServer::start(&Config::of_flags(&["--data-dir=/m"]));
    for (key, bytes) in [("large", 300_000), ("small", 1)] {
        let put = PutRequest {
            key: key.into(),
            value: vec![b'v'; bytes].into(),
            ..Default::default()
        };
        served.ask(Method::KVPut, &put).unwrap();
    }
    let deletion = |key: &'static str| DeleteRangeRequest {
        key: key.into(),
        prev_kv: true,
        ..Default::default()
    };
    let (go, gone) = channel::<()>();
    let (client, _waits) = tokio::sync::oneshot::channel::<()>();
    let busy = move |_| assert!(gone.recv().is_err());
    (served.services.member.shared.large_answers).go_on(client, busy);
    let (call, answered) = call(Method::KVDeleteRange, &deletion("large"));
    assert!(served.services.unary(&call).is_ok());
    // It comes after the large one, and is answered before.
    let small = served.ask(Method::KVDeleteRange, &deletion("small"));
    assert!(small.is_ok());
    let mut answered = pin!(answered);
    let is_ready = std::future::poll_fn(|cx| Poll::Ready(answered.as_mut().poll(cx).is_ready()));
    assert!(!served.wait(is_ready));
    drop(go);
    assert!(served.wait(answered).is_ok_and(|body| body.len() > 300_000));
}
