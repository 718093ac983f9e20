//! A request over HTTP/2 that is not gRPC.

use crate::account::{Charge, Kind};
use crate::body::Piece;
use crate::incoming::{Incoming, Reset};
use crate::limits::Limit;
use crate::round::{Progress, Round};
use crate::service::{HttpBodyError, HttpReply, LongResponse};
use crate::sink::SINK_LIMIT_BYTES;
use bytes::{BufMut, Bytes, BytesMut};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::header::{CONTENT_LENGTH, DATE, EXPECT};
use http::{HeaderMap, Method, Response, StatusCode, request};
use http_body::Body as _;
use http_body_util::combinators::UnsyncBoxBody;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

enum State {
    /// The request's body comes in, until this time.
    Collecting(Option<request::Parts>, BytesMut, Instant),
    /// The service works on it.
    Waiting(HttpReply),
    /// The response's body goes out: a part of it waits for flow control.
    Sending(
        SendStream<Piece>,
        UnsyncBoxBody<Bytes, HttpBodyError>,
        Bytes,
    ),
}

pub(crate) struct PlainRequest {
    respond: SendResponse<Piece>,
    incoming: Incoming,
    state: State,
    _head: Charge,
    /// For the request's body, then for what is at hand of the response's.
    body: Charge,
    long: LongResponse,
    /// For what the response's body holds.
    held: Charge,
    /// When the client last took something of the response, or there was something to take again.
    taken: Instant,
    stalled_time_max: Duration,
    /// The method is HEAD: the response goes without its body.
    is_head: bool,
    is_stopping: bool,
}

impl PlainRequest {
    pub fn open(
        parts: request::Parts,
        incoming: Incoming,
        mut respond: SendResponse<Piece>,
        head: Charge,
        round: &Round,
    ) -> PlainRequest {
        if parts
            .headers
            .get(EXPECT)
            .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"))
        {
            // If the client has reset the stream, reading the body will show it.
            drop(respond.send_informational(without_body(StatusCode::CONTINUE)));
        }
        let until = round.now + round.limits.http_body_time_max;
        PlainRequest {
            respond,
            incoming,
            is_head: parts.method == Method::HEAD,
            is_stopping: false,
            state: State::Collecting(Some(parts), BytesMut::new(), until),
            _head: head,
            body: round.account.charge(Kind::Assembling, 0),
            long: LongResponse::default(),
            held: round.account.charge(Kind::Responses, 0),
            taken: round.now,
            stalled_time_max: round.limits.http_stalled_time_max,
        }
    }

    /// Until when the request must be complete, or the client must take something of a response that holds
    /// memory.
    pub fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Collecting(_, _, until) => Some(until),
            State::Sending(_, _, ref pending)
                if !pending.is_empty() && self.long.held_bytes() > 0 =>
            {
                Some(self.taken + self.stalled_time_max)
            }
            State::Waiting(_) | State::Sending(..) => None,
        }
    }

    /// The deadline has passed.
    pub fn expire(&mut self) -> Progress {
        if let State::Sending(send, ..) = &mut self.state {
            Limit::HttpStalledTime.count();
            send.send_reset(Reason::CANCEL);
            return Progress::Ended;
        }
        Limit::HttpBodyTime.count();
        self.refuse(StatusCode::REQUEST_TIMEOUT)
    }

    /// The server stops. An endless response ends once the part that is at hand was sent.
    pub fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// Does all that can be done now.
    pub fn poll(&mut self, cx: &mut Context<'_>, slot: u32, round: &mut Round) -> Progress {
        let progress = self.advance(cx, slot, round);
        // The body is not asked while the client takes nothing, so its sink counts as full.
        let is_blocked =
            matches!(&self.state, State::Sending(_, _, pending) if !pending.is_empty());
        let queued = if is_blocked && self.long.has_sink() {
            SINK_LIMIT_BYTES
        } else {
            0
        };
        self.held.resize(self.long.held_bytes() + queued);
        progress
    }

    fn advance(&mut self, cx: &mut Context<'_>, slot: u32, round: &mut Round) -> Progress {
        loop {
            match &mut self.state {
                State::Collecting(parts, body, _) => {
                    let room = round.limits.http_body_bytes_max - body.len();
                    let read = self.incoming.poll_read(cx, |input| {
                        let fits = input.remaining() <= room;
                        if fits {
                            body.put(input);
                        }
                        fits
                    });
                    match read {
                        Poll::Pending => return Progress::Open,
                        Poll::Ready(Some(Ok(true))) => self.body.resize(body.capacity()),
                        Poll::Ready(Some(Ok(false))) => {
                            Limit::HttpBodyBytes.count();
                            return self.refuse(StatusCode::PAYLOAD_TOO_LARGE);
                        }
                        Poll::Ready(Some(Err(Reset))) => return Progress::Ended,
                        Poll::Ready(None) => {
                            round.turn.worked(body.len());
                            let parts = parts.take().expect("a request is handed over once");
                            let request =
                                http::Request::from_parts(parts, std::mem::take(body).freeze());
                            self.state = State::Waiting(round.service.http(request));
                        }
                    }
                }
                State::Waiting(reply) => {
                    if self.respond.poll_reset(cx).is_ready() {
                        return Progress::Ended;
                    }
                    let Poll::Ready(response) = reply.as_mut().poll(cx) else {
                        return Progress::Open;
                    };
                    let (mut parts, body) = response.into_parts();
                    self.long = parts.extensions.remove().unwrap_or_default();
                    complete_headers(&mut parts.headers, body.size_hint().exact());
                    let ended = body.is_end_stream() || self.is_head;
                    match self
                        .respond
                        .send_response(Response::from_parts(parts, ()), ended)
                    {
                        Ok(send) if !ended => self.state = State::Sending(send, body, Bytes::new()),
                        _ => return Progress::Ended,
                    }
                }
                State::Sending(send, body, pending) => {
                    if pending.is_empty() {
                        let frame = match self.is_stopping && self.long.ends_at_stop() {
                            true => Poll::Ready(None),
                            false => Pin::new(body).poll_frame(cx),
                        };
                        self.taken = round.now;
                        match frame {
                            Poll::Pending => {
                                return if send.poll_reset(cx).is_ready() {
                                    Progress::Ended
                                } else {
                                    Progress::Open
                                };
                            }
                            Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                                Ok(data) => {
                                    self.body.resize(data.len());
                                    *pending = data;
                                }
                                Err(frame) => {
                                    let trailers = frame.into_trailers().unwrap_or_default();
                                    drop(send.send_trailers(trailers));
                                    return Progress::Ended;
                                }
                            },
                            Poll::Ready(Some(Err(_))) => {
                                send.send_reset(Reason::INTERNAL_ERROR);
                                return Progress::Ended;
                            }
                            Poll::Ready(None) => {
                                drop(send.send_data(Piece::default(), true));
                                return Progress::Ended;
                            }
                        }
                        continue;
                    }
                    if !round.has_room() {
                        round.waiting_for_room.insert(slot);
                        return Progress::Open;
                    }
                    send.reserve_capacity(pending.len().min(64 << 10));
                    let capacity = send.capacity();
                    if capacity == 0 {
                        match send.poll_capacity(cx) {
                            Poll::Ready(Some(Ok(_))) => continue,
                            Poll::Pending => return Progress::Open,
                            Poll::Ready(None | Some(Err(_))) => return Progress::Ended,
                        }
                    }
                    self.taken = round.now;
                    let part = pending.split_to(capacity.min(pending.len()));
                    if send
                        .send_data(Piece::plain(part).charged(&round.account), false)
                        .is_err()
                    {
                        return Progress::Ended;
                    }
                }
            }
        }
    }

    fn refuse(&mut self, status: StatusCode) -> Progress {
        drop(self.respond.send_response(without_body(status), true));
        Progress::Ended
    }
}

fn without_body(status: StatusCode) -> Response<()> {
    let mut response = Response::new(());
    *response.status_mut() = status;
    response
}

/// Adds the headers that hyper adds in HTTP/1, and removes those that HTTP/2 forbids.
fn complete_headers(headers: &mut HeaderMap, body_len: Option<u64>) {
    for name in ["connection", "transfer-encoding", "keep-alive", "upgrade"] {
        headers.remove(name);
    }
    if let Some(len) = body_len {
        headers.insert(CONTENT_LENGTH, len.into());
    }
    let date = httpdate::fmt_http_date(SystemTime::now());
    headers.insert(DATE, date.try_into().expect("a date is ASCII"));
}
