//! An HTTP/2 connection: one task that serves all of its streams.
//!
//! The task works in rounds. A round reads what is there, makes the calls, delivers answers that
//! came from elsewhere, lets streams send, and goes on until nothing moves any more; then all that
//! was gathered is written at once. So answers that become ready together leave together, and no
//! stream ever wakes a task.
//!
//! Invariants:
//! - Calls that come while the client takes no answers wait in `postponed`, where they are counted.
//! - No stream's deadline lies before `deadline` or the timer's next look.

mod clock;
mod head;

use crate::account::{Account, Charge, Kind, Pool};
use crate::call::{Call, Peer};
use crate::header_log;
use crate::inbox::{Inbox, Message, StreamKey};
use crate::incoming::Incoming;
use crate::io::{Duplex, Io, Link, finish};
use crate::keepalive::{PingPolicy, SilenceWatch};
use crate::limits::{Limit, Limits};
use crate::message::Decoder;
use crate::plain::PlainRequest;
use crate::responder::ReplyTo;
use crate::round::{Progress, Round, Turn};
use crate::service::Service;
use crate::stream::{Opening, Stream};
use crate::wakers::{SlotWaker, Wakers};
use bytes::BytesMut;
use h2::server::{self, SendResponse};
use h2::{PingPong, Reason};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::time::Sleep;

use crate::body::Piece;

/// Window of a stream: with it a request of etcd's default size needs no round trip.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;

/// Window of a connection, the most that a client can make us hold without being asked.
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// What a stream may have handed to HTTP/2 without it being written.
const SEND_BUFFER_BYTES: usize = 128 << 10;

/// Streams that a client may open and reset before we have seen them. Calls are cancelled by the
/// hundred when a client's context ends, so HTTP/2's customary 20 would end good connections.
const UNSEEN_RESETS_MAX: usize = 1000;

/// What the overhead of small DATA frames may come to before they are handed over.
const DATA_FRAME_BUDGET_BYTES: usize = 16 << 20;

/// HEADERS frames that open no stream: what HTTP/2 keeps of a request's trailers, which gRPC has none of,
/// is not ours to count.
const TRAILERS_MAX: u64 = 1000;

/// New streams taken in one go.
const ACCEPT_TURN: usize = 256;

/// Messages from other threads that are looked at in one go: some of them are answers yet to be computed.
const INBOX_TURN: usize = 64;

/// Times that a round goes on before other connections have their turn.
const ROUND_TURNS: usize = 32;

/// How long a client that was told to go away may take to hear it.
const LINGER: Duration = Duration::from_secs(1);

/// What serving a connection needs.
pub(crate) struct Serving {
    pub service: Arc<dyn Service>,
    pub limits: Arc<Limits>,
    pub inbox: Arc<Inbox>,
    pub peer: Arc<Peer>,
    pub pool: Arc<Pool>,
}

/// Serves a connection to its end.
pub(crate) async fn serve<T: Duplex>(socket: T, early: BytesMut, serving: Serving) {
    let limits = serving.limits.clone();
    let link = Link::new(socket, early, PingPolicy::new(limits.keepalive.min_time));
    let handshake = server::Builder::new()
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(limits.streams())
        .max_header_list_size(limits.head_bytes_max)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .max_pending_accept_reset_streams(UNSEEN_RESETS_MAX)
        .max_concurrent_reset_streams(UNSEEN_RESETS_MAX)
        .data_frame_budget(DATA_FRAME_BUDGET_BYTES)
        .handshake(Io(link.clone()));
    let ending = match handshake.await {
        Ok(h2) => {
            let mut connection = Connection::new(h2, link.clone(), serving);
            let ending = poll_fn(|cx| connection.poll(cx)).await;
            connection.end();
            ending
        }
        Err(_) => {
            serving.inbox.close();
            Ending::Over
        }
    };
    if ending == Ending::GoAway {
        // The client is given the time to read why, unless it does not even read that.
        let goodbye = async {
            finish(&link).await?;
            poll_fn(|cx| {
                let mut scrap = [0; 4096];
                let mut scrap = tokio::io::ReadBuf::new(&mut scrap);
                loop {
                    scrap.clear();
                    match Pin::new(&mut Io(link.clone()))
                        .as_mut()
                        .poll_scrap(cx, &mut scrap)
                    {
                        Poll::Ready(Ok(())) if !scrap.filled().is_empty() => {}
                        Poll::Ready(outcome) => return Poll::Ready(outcome),
                        Poll::Pending => return Poll::Pending,
                    }
                }
            })
            .await
        };
        // Whether it heard us or not, the connection is closed now.
        let _heard: Result<io::Result<()>, _> = tokio::time::timeout(LINGER, goodbye).await;
    }
}

/// Has a connection go on once the runtime has looked at all sockets. Woken at once, busy connections would have
/// some sixty turns between two looks, and others would not even be heard.
fn wake_after_others(cx: &mut Context<'_>) {
    let _woken_later = pin!(tokio::task::yield_now()).poll(cx);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// Closed, by whomever.
    Over,
    /// The client is told to go away.
    GoAway,
}

enum Entry {
    Call(Box<Stream>),
    Plain(Box<PlainRequest>),
    Postponed(Box<Postponed>),
}

/// A request that waits until the client takes its answers.
struct Postponed {
    request: http::request::Parts,
    incoming: Incoming,
    respond: SendResponse<Piece>,
    head: Charge,
    /// From here on its time counts.
    arrived: Instant,
}

struct Slot {
    waker: SlotWaker,
    entry: Option<Entry>,
}

struct Connection<T> {
    h2: server::Connection<Io<T>, Piece>,
    ping: Option<PingPong>,
    link: Rc<RefCell<Link<T>>>,
    wakers: Wakers,
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// Slots of the requests that wait until the client takes its answers.
    postponed: VecDeque<u32>,
    round: Round,
    peer: Arc<Peer>,
    /// Earliest deadline of a stream, or earlier.
    deadline: Option<Instant>,
    /// Before this, deadlines are not looked at again.
    next_look: Instant,
    silence: SilenceWatch,
    /// When the peer's silence is to be looked at.
    silence_at: Instant,
    timer: Pin<Box<Sleep>>,
    timer_at: Instant,
    last_stream: u32,
    draining: bool,
    /// Slots that can move and had no turn yet.
    ready: VecDeque<u32>,
    /// HTTP/2 has new streams that were not taken.
    has_new_streams: bool,
    /// From other threads, not looked at yet.
    messages: VecDeque<Message>,
}

impl<T: Duplex> Connection<T> {
    fn new(
        mut h2: server::Connection<Io<T>, Piece>,
        link: Rc<RefCell<Link<T>>>,
        serving: Serving,
    ) -> Connection<T> {
        let now = Instant::now();
        let silence_at = now + serving.limits.keepalive.interval;
        let account = Account::open(serving.pool);
        Connection {
            ping: h2.ping_pong(),
            h2,
            link,
            wakers: Wakers::new(),
            slots: Vec::new(),
            free: Vec::new(),
            postponed: VecDeque::new(),
            silence: SilenceWatch::new(&serving.limits.keepalive),
            round: Round {
                service: serving.service,
                limits: serving.limits,
                inbox: serving.inbox,
                now,
                turn: Turn::begin(now),
                handed_over: false,
                answered: false,
                resets_read: false,
                account,
                waiting_for_room: BTreeSet::new(),
            },
            peer: serving.peer,
            deadline: None,
            next_look: now,
            silence_at,
            timer: Box::pin(tokio::time::sleep_until(silence_at.into())),
            timer_at: silence_at,
            last_stream: 0,
            draining: false,
            ready: VecDeque::new(),
            has_new_streams: false,
            messages: VecDeque::new(),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Ending> {
        let inbox = self.round.inbox.clone();
        self.wakers.begin(cx.waker());
        let ending = inbox.running(cx.waker(), || self.rounds(cx));
        self.wakers.end();
        match ending {
            Some(ending) => Poll::Ready(ending),
            None => Poll::Pending,
        }
    }

    fn rounds(&mut self, cx: &mut Context<'_>) -> Option<Ending> {
        {
            let mut link = self.link.borrow_mut();
            // What HTTP/2 has read for streams that had no turn yet is charged to nobody.
            link.begin_round(self.ready.is_empty() && !self.has_new_streams);
            if link.is_blocked()
                && let Poll::Ready(Err(_)) = link.send(cx)
            {
                return Some(Ending::Over);
            }
        }
        for turn in 0.. {
            self.round.now = Instant::now();
            if turn == 0 {
                self.round.turn = Turn::begin(self.round.now);
            }
            // Before the work: what happens meanwhile brings another turn.
            self.wakers.take_again();
            if let Some(ending) = self.drive().or_else(|| self.read_inbox()) {
                return Some(ending);
            }
            self.wake_waiting();
            self.note_resets();
            self.move_streams();
            self.round.flush();
            if std::mem::take(&mut self.round.answered) {
                self.link.borrow_mut().answered();
            }
            if self.link.borrow().too_many_pings {
                return Some(self.go_away(Limit::Pings, "too_many_pings"));
            }
            if self.link.borrow().too_many_settings {
                return Some(self.go_away(Limit::Settings, "too_many_settings"));
            }
            let can_accept = !self.postponed.is_empty() && !self.is_clogged();
            if !can_accept && !self.wakers.has_news() && !self.round.inbox.has_messages() {
                break;
            }
            if turn == ROUND_TURNS || self.round.turn.is_over() {
                // The wake-up to come stands for all that is left.
                self.wakers.take_again();
                wake_after_others(cx);
                break;
            }
        }
        if self.look_at_clock(cx) {
            return Some(Ending::Over);
        }
        let mut link = self.link.borrow_mut();
        if link.has_more() {
            wake_after_others(cx);
        }
        let was_blocked = link.is_blocked();
        match link.send(cx) {
            Poll::Ready(Err(_)) => return Some(Ending::Over),
            // What HTTP/2 could not hand over it can now.
            Poll::Ready(Ok(())) if was_blocked => cx.waker().wake_by_ref(),
            Poll::Ready(Ok(())) | Poll::Pending => {}
        }
        None
    }

    /// Lets HTTP/2 read and write, and takes new streams.
    fn drive(&mut self) -> Option<Ending> {
        let waker = self.wakers.connection().clone();
        let cx = &mut Context::from_waker(&waker);
        self.has_new_streams = true;
        for _ in 0..ACCEPT_TURN {
            if self.round.turn.is_over() {
                break;
            }
            let clogged = self.is_clogged();
            if !clogged && let Some(slot) = self.postponed.pop_front() {
                let entry = self.slots[slot as usize].entry.take();
                self.free_slot(slot);
                if let Some(Entry::Postponed(postponed)) = entry {
                    self.accept(*postponed);
                }
                continue;
            }
            match self.h2.poll_accept(cx) {
                Poll::Ready(Some(Ok((request, respond)))) => {
                    self.last_stream = respond.stream_id().as_u32();
                    self.link.borrow_mut().headers_known += 1;
                    let held = head::held_by(&request);
                    let head = self.round.account.charge(Kind::Heads, held);
                    let all = self.round.account.held(Kind::Heads);
                    if all > self.round.limits.open_heads_bytes_max {
                        return Some(self.go_away(Limit::OpenHeads, "too_many_headers"));
                    }
                    let (request, stream) = request.into_parts();
                    let unread = self.round.account.charge(Kind::Received, 0);
                    let request = Postponed {
                        request,
                        incoming: Incoming::new(stream, unread),
                        respond,
                        head,
                        arrived: self.round.now,
                    };
                    if clogged {
                        if self.holds_too_much() {
                            Limit::UnsentBytes.count();
                        }
                        self.postpone(request);
                    } else {
                        self.accept(request);
                    }
                }
                Poll::Ready(Some(Err(_)) | None) => return Some(Ending::Over),
                Poll::Pending => {
                    // HTTP/2 has no streams left that the connection does not know.
                    self.has_new_streams = false;
                    let mut link = self.link.borrow_mut();
                    link.active_streams = self.open();
                    if link.active_streams == 0 {
                        link.idle();
                    }
                    let trailers = link.headers_unknown();
                    drop(link);
                    return (trailers > TRAILERS_MAX)
                        .then(|| self.go_away(Limit::OpenHeads, "too_many_headers"));
                }
            }
        }
        waker.wake();
        None
    }

    /// Whether the client takes no answers, so that no new calls are made.
    fn is_clogged(&self) -> bool {
        self.holds_too_much() || self.link.borrow().is_blocked()
    }

    fn holds_too_much(&self) -> bool {
        self.round.account.held(Kind::Unsent) > self.round.limits.unsent_bytes_max
    }

    /// Wakes streams that waited until HTTP/2 had written more.
    fn wake_waiting(&mut self) {
        for slot in self.round.take_waiting() {
            if let Some(place) = self.slots.get(slot as usize) {
                place.waker.waker().wake_by_ref();
            }
        }
    }

    /// Only clients that reset streams have each of their calls looked at once more. When a stream was
    /// reset says nothing: its call may have waited since.
    fn note_resets(&mut self) {
        self.round.resets_read = self.link.borrow().resets_read() > 0;
    }

    fn postpone(&mut self, mut postponed: Postponed) {
        head::copy_uri(&mut postponed.request);
        let slot = self.take_slot();
        self.slots[slot as usize].entry = Some(Entry::Postponed(Box::new(postponed)));
        self.postponed.push_back(slot);
        self.move_slot(slot);
    }

    fn accept(&mut self, postponed: Postponed) {
        self.note_resets();
        let Postponed {
            request: mut parts,
            incoming,
            mut respond,
            head,
            arrived,
        } = postponed;
        if self.round.resets_read {
            let cx = &mut Context::from_waker(self.wakers.connection());
            if respond.poll_reset(cx).is_ready() {
                return;
            }
        }
        let stream = respond.stream_id().as_u32();
        if self.round.limits.headers_shown {
            header_log::write(&parts);
        }
        let asked = match head::read(&parts, &self.round, self.draining, arrived) {
            Ok(Some(asked)) => asked,
            Ok(None) => {
                let slot = self.take_slot();
                head::copy_uri(&mut parts);
                parts.extensions.insert(self.peer.clone());
                let mut plain = PlainRequest::open(parts, incoming, respond, head, &self.round);
                if self.draining {
                    plain.stop();
                }
                self.mind(plain.deadline());
                self.slots[slot as usize].entry = Some(Entry::Plain(Box::new(plain)));
                self.move_slot(slot);
                return;
            }
            Err((http, status)) => {
                self.round.answered = true;
                // If the peer has reset the stream meanwhile, it does not care.
                drop(respond.send_response(status.to_headers(http), true));
                return;
            }
        };
        let slot = self.take_slot();
        let key = StreamKey { stream, slot };
        let decoder = Decoder::new(
            asked.encoding,
            self.round.limits.message_bytes_max,
            self.round.account.charge(Kind::Assembling, 0),
        );
        let opening = Opening {
            key,
            kind: asked.kind,
            respond,
            incoming,
            decoder,
            call: Call::new(
                asked.method,
                parts.headers,
                self.peer.clone(),
                asked.deadline,
                ReplyTo::Connection(self.round.inbox.clone(), key),
            ),
            head,
        };
        match Stream::open(opening, &mut self.round) {
            Some(stream) => {
                self.mind(stream.deadline());
                self.slots[slot as usize].entry = Some(Entry::Call(Box::new(stream)));
                self.move_slot(slot);
            }
            None => self.free_slot(slot),
        }
    }

    /// Has the clock looked at by this time.
    fn mind(&mut self, deadline: Option<Instant>) {
        self.deadline = [self.deadline, deadline].into_iter().flatten().min();
    }

    /// Streams that are open or wait to be.
    fn open(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    fn take_slot(&mut self) -> u32 {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize].waker.unlist();
                slot
            }
            None => {
                let slot = u32::try_from(self.slots.len()).expect("streams are limited");
                let waker = self.wakers.slot(slot);
                self.slots.push(Slot { waker, entry: None });
                slot
            }
        };
        self.link.borrow_mut().active_streams = self.open();
        slot
    }

    fn free_slot(&mut self, slot: u32) {
        let place = &mut self.slots[slot as usize];
        if let Some(Entry::Call(mut stream)) = place.entry.take() {
            stream.release(&self.round);
        }
        self.free.push(slot);
        let open = self.open();
        self.link.borrow_mut().active_streams = open;
        if open == 0 && self.slots.capacity() > 1024 {
            // A burst of streams is over: its memory is not kept.
            self.slots = Vec::new();
            self.free = Vec::new();
        }
    }

    /// Lets a stream do what it can.
    fn move_slot(&mut self, slot: u32) {
        let Some(place) = self.slots.get_mut(slot as usize) else {
            return;
        };
        place.waker.unlist();
        let mut deadline = None;
        let progress = match &mut place.entry {
            Some(Entry::Call(stream)) => stream.poll(&place.waker, &mut self.round),
            Some(Entry::Plain(request)) => {
                let cx = &mut Context::from_waker(place.waker.waker());
                let progress = request.poll(cx, slot, &mut self.round);
                deadline = request.deadline();
                progress
            }
            Some(Entry::Postponed(request)) => {
                let cx = &mut Context::from_waker(place.waker.waker());
                // A reset shows again once it is its turn.
                let _reset = request.incoming.keep(cx);
                Progress::Open
            }
            // The stream is gone, its waker rang late.
            None => return,
        };
        self.mind(deadline);
        if progress == Progress::Ended {
            self.free_slot(slot);
        }
    }

    fn move_streams(&mut self) {
        self.wakers.take_ready(&mut self.ready);
        // Streams that can move again meanwhile have their turn in the next round.
        for _ in 0..self.ready.len() {
            if self.round.turn.is_over() {
                self.wakers.connection().wake_by_ref();
                return;
            }
            if let Some(slot) = self.ready.pop_front() {
                self.move_slot(slot);
            }
        }
    }

    /// Delivers what other threads, and the services in this round, have to say.
    fn read_inbox(&mut self) -> Option<Ending> {
        self.round.inbox.take(&mut self.messages);
        let (mut abort, mut relieve) = (false, None);
        for _ in 0..INBOX_TURN {
            if self.round.turn.is_over() {
                break;
            }
            let Some(message) = self.messages.pop_front() else {
                break;
            };
            match message {
                Message::Answer(key, answer) => {
                    self.tell(key, |stream, round| stream.answer_later(answer, round));
                }
                Message::Send(key, body, queued) => {
                    self.tell(key, |stream, round| stream.push(body, queued, round))
                }
                Message::Close(key, status) => {
                    self.tell(key, |stream, round| stream.close(status, round))
                }
                Message::Resume(key) => self.tell(key, |_, _| Progress::Open),
                Message::Drain => {
                    if !std::mem::replace(&mut self.draining, true) {
                        self.h2.graceful_shutdown();
                        // It is HTTP/2's turn to say so.
                        self.wakers.connection().wake_by_ref();
                        self.stop_streams();
                    }
                }
                Message::Abort => abort = true,
                Message::Relieve(share) => relieve = Some(share),
            }
        }
        if !self.messages.is_empty() {
            // The round goes on with them.
            self.wakers.connection().wake_by_ref();
        }
        if abort {
            return Some(Ending::Over);
        }
        let share = relieve?;
        (self.round.account.drawn() > share)
            .then(|| self.go_away(Limit::HeldBytes, "too_many_bytes_held"))
    }

    /// Ends what would go on without end. Calls that are on their way are finished.
    fn stop_streams(&mut self) {
        let mut ended = Vec::new();
        for (slot, place) in (0..).zip(&mut self.slots) {
            let progress = match &mut place.entry {
                Some(Entry::Call(stream)) => stream.stop(&mut self.round),
                Some(Entry::Plain(request)) => {
                    request.stop();
                    place.waker.waker().wake_by_ref();
                    continue;
                }
                Some(Entry::Postponed(_)) | None => continue,
            };
            if progress == Progress::Ended {
                ended.push(slot);
            }
        }
        for slot in ended {
            self.free_slot(slot);
        }
    }

    fn tell(&mut self, key: StreamKey, what: impl FnOnce(&mut Stream, &mut Round) -> Progress) {
        let Some(place) = self.slots.get_mut(key.slot as usize) else {
            return;
        };
        let Some(Entry::Call(stream)) = &mut place.entry else {
            return;
        };
        if stream.key() != key {
            // The answer is for a stream that has ended; another one has its place.
            return;
        }
        match what(stream, &mut self.round) {
            Progress::Ended => self.free_slot(key.slot),
            // It may have something to send now.
            Progress::Open => place.waker.waker().wake_by_ref(),
        }
    }

    /// Sends a GOAWAY with a reason, as grpc's clients look for one. HTTP/2's library can send none with
    /// text in it.
    fn go_away(&self, limit: Limit, reason: &'static str) -> Ending {
        limit.count();
        const FRAME_GOAWAY: u8 = 7;
        let mut frame = vec![0, 0, 8 + reason.len() as u8, FRAME_GOAWAY, 0, 0, 0, 0, 0];
        frame.extend(self.last_stream.to_be_bytes());
        frame.extend(u32::from(Reason::ENHANCE_YOUR_CALM).to_be_bytes());
        frame.extend(reason.as_bytes());
        self.link.borrow_mut().add_frame(&frame);
        Ending::GoAway
    }

    /// Tells the services that their streams are gone.
    fn end(&mut self) {
        // HTTP/2 must outlive its streams.
        for slot in &mut self.slots {
            if let Some(Entry::Call(mut stream)) = slot.entry.take() {
                stream.cancel();
                stream.release(&self.round);
            }
        }
        self.round.flush();
        // Last: who sees the connection gone finds its calls cancelled.
        self.round.inbox.close();
    }
}

#[cfg(test)]
mod tests;
