//! Streaming calls of the gateway: the requests are in the body, the answer has a line of JSON for
//! each message.

use super::long_answer::LongAnswer;
use super::{INLINE_BYTES, error, json_response, metadata, peer, read_messages, to_json};
use crate::driver::ReadPool;
use crate::services::Services;
use crate::transport::{
    Call, HttpBodyError, HttpRequest, HttpResponse, LongResponse, MethodId, Status, StreamHandler,
    StreamMessages, StreamSink,
};
use bytes::Bytes;
use http_body::Frame;
use quorate_api::{Code, Method};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

const STREAM_REQUESTS_MAX: usize = 10_000;

pub async fn open_stream(
    services: &Arc<Services>,
    method: Method,
    request: HttpRequest,
) -> Result<HttpResponse, Status> {
    let body = request.body().clone();
    let (mut requests, bad) =
        read_messages(services, method, body, STREAM_REQUESTS_MAX + 1).await?;
    if requests.len() > STREAM_REQUESTS_MAX {
        let what = format!("a body may have {STREAM_REQUESTS_MAX} requests");
        return Err(Status::new(Code::ResourceExhausted, what));
    }
    // In etcd, a malformed request ends the client's side of the stream, and those before it are
    // answered.
    if let Some(status) = bad.filter(|_| requests.is_empty()) {
        return Err(status);
    }
    if requests.is_empty() && !method.client_streaming() {
        requests.push(Bytes::new());
    }
    let (call, _) = Call::within_process(
        MethodId(method as u16),
        Bytes::new(),
        metadata(request.headers()),
        peer(&request),
    );
    let (sink, messages) = StreamSink::within_process();
    let mut handler = services.stream(&call, sink)?;
    for request in requests {
        handler.on_message(request)?;
    }
    handler.on_half_close();
    services.member.flush();
    let long = match method {
        Method::WatchWatch | Method::ElectionObserve => LongResponse::endless(),
        _ => LongResponse::of_stream(),
    };
    let body = StreamBody {
        messages,
        handler,
        output: method.output(),
        pool: services.member.reads.clone(),
        long_message: None,
        long: long.clone(),
        ended: false,
    };
    Ok(json_response(body, long))
}

/// The body of the answer.
struct StreamBody {
    messages: StreamMessages,
    handler: Box<dyn StreamHandler>,
    output: &'static str,
    pool: Arc<ReadPool>,
    /// A long message of which a part was sent.
    long_message: Option<LongAnswer>,
    long: LongResponse,
    ended: bool,
}

impl http_body::Body for StreamBody {
    type Data = Bytes;
    type Error = HttpBodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpBodyError>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if let Some(message) = &mut self.long_message {
            let piece = ready!(http_body::Body::poll_frame(Pin::new(message), cx));
            if piece.is_some() {
                return Poll::Ready(piece);
            }
            self.long_message = None;
            self.long.hold(0);
            return Poll::Ready(Some(Ok(Frame::data("}\n".into()))));
        }
        let message = ready!(self.messages.poll(cx));
        if self.messages.take_writable() {
            self.handler.on_writable();
        }
        let message = match message {
            Ok(body) if body.len() > INLINE_BYTES => {
                self.long.hold(body.held_bytes());
                let message = LongAnswer::new(self.output, body, self.pool.clone());
                self.long_message = Some(message);
                return Poll::Ready(Some(Ok(Frame::data("{\"result\":".into()))));
            }
            message => message,
        };
        let line = match message.and_then(|body| to_json(self.output, body)) {
            Ok(json) => [b"{\"result\":", &json[..], b"}\n"].concat(),
            Err(status) => {
                self.ended = true;
                if status.code == Code::Ok {
                    return Poll::Ready(None);
                }
                format!("{{\"error\":{}}}\n", error(status.code, &status.message)).into_bytes()
            }
        };
        Poll::Ready(Some(Ok(Frame::data(line.into()))))
    }
}
