//! The bodies of a limited caller's call, which apply a guard's checks to each gRPC message.
//!
//! A request's frames are passed on as they arrive, up to the one that completes a rejected message. The service
//! therefore sees each message's length at once, and its own size limit and memory quota also bound the copy kept here.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::Frame;
use tokio::sync::oneshot;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::HeaderMap;

use super::Check;

/// A flag for compression, and the message's length.
const HEADER: usize = 5;

type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

/// Reassembles and checks the messages of one direction.
struct Messages {
    incomplete: BytesMut,
    check: Check,
}

impl Messages {
    fn new(check: Check) -> Self {
        Self { incomplete: BytesMut::new(), check }
    }

    /// Takes the next bytes, and returns the messages that they complete, with their headers.
    fn push(&mut self, data: &[u8]) -> Result<Bytes, Status> {
        self.incomplete.extend_from_slice(data);
        let (mut ranges, mut end) = (Vec::new(), 0);
        while let Some((&[compressed, length @ ..], rest)) = self.incomplete[end..].split_first_chunk::<HEADER>() {
            if compressed != 0 {
                return Err(Status::unimplemented("compressed messages are not supported; turn gRPC compression off"));
            }
            let length = u32::from_be_bytes(length) as usize;
            if rest.len() < length {
                break;
            }
            ranges.push(end + HEADER..end + HEADER + length);
            end += HEADER + length;
        }
        if end == 0 {
            return Ok(Bytes::new());
        }
        // A new buffer, so that an idle stream does not keep the memory of its largest message.
        let rest = BytesMut::from(&self.incomplete[end..]);
        let complete = std::mem::replace(&mut self.incomplete, rest).freeze().slice(..end);
        ranges.into_iter().try_for_each(|range| (self.check)(complete.slice(range)))?;
        Ok(complete)
    }
}

/// A request body that fails at the first rejected message.
pub(super) struct CheckedRequests {
    body: Body,
    messages: Messages,
    deny: Option<oneshot::Sender<Status>>,
}

impl CheckedRequests {
    pub(super) fn new(body: Body, check: Check, deny: oneshot::Sender<Status>) -> Self {
        Self { body, messages: Messages::new(check), deny: Some(deny) }
    }
}

impl http_body::Body for CheckedRequests {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(Err(denial)) = frame.data_ref().map(|data| self.messages.push(data))
        {
            self.body = Body::empty();
            if let Some(deny) = self.deny.take() {
                // The response may have ended already.
                let _ended = deny.send(denial.clone());
            }
            return Poll::Ready(Some(Err(denial)));
        }
        Poll::Ready(frame)
    }
}

/// A response body that ends with the status of the first rejected message of either direction.
pub(super) struct CheckedResponses {
    body: Body,
    messages: Option<Messages>,
    denial: Option<oneshot::Receiver<Status>>,
}

impl CheckedResponses {
    pub(super) fn new(body: Body, check: Option<Check>, denial: Option<oneshot::Receiver<Status>>) -> Self {
        Self { body, messages: check.map(Messages::new), denial }
    }

    fn end_with(&mut self, denial: &Status) -> Polled {
        (self.body, self.denial) = (Body::empty(), None);
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(denial.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

impl http_body::Body for CheckedResponses {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        loop {
            // First the body: a service may read its requests only while its responses are polled.
            let polled = Pin::new(&mut this.body).poll_frame(cx);
            match this.denial.as_mut().map(|denial| Pin::new(denial).poll(cx)) {
                Some(Poll::Ready(Ok(denial))) => return this.end_with(&denial),
                Some(Poll::Ready(Err(_))) => this.denial = None,
                Some(Poll::Pending) | None => {}
            }
            let (Poll::Ready(Some(Ok(frame))), Some(messages)) = (&polled, &mut this.messages) else { return polled };
            match frame.data_ref().map(|data| messages.push(data)) {
                None => return polled,
                Some(Ok(complete)) if complete.is_empty() => {}
                Some(Ok(complete)) => return Poll::Ready(Some(Ok(Frame::data(complete)))),
                Some(Err(denial)) => return this.end_with(&denial),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages() -> Messages {
        let check = |message| if message == "bad" { Err(Status::permission_denied("bad")) } else { Ok(()) };
        Messages::new(Box::new(move |message: Bytes| check(message)))
    }

    #[test]
    fn a_message_is_checked_with_its_last_byte_however_the_frames_are_cut() {
        let stream = b"\0\0\0\0\x02ok\0\0\0\0\0\0\0\0\0\x03bad";
        for size in 1..=stream.len() {
            let (mut messages, mut passed) = (messages(), Vec::new());
            let mut frames = stream.chunks(size);
            let last = frames.next_back().unwrap();
            frames.for_each(|frame| passed.extend(messages.push(frame).unwrap()));
            assert!(stream[..12].starts_with(&passed) && [0, 7, 12].contains(&passed.len()), "{size}: {passed:?}");
            assert_eq!(messages.push(last).unwrap_err().message(), "bad");
        }
        assert!(messages().push(b"\x01\0\0\0\x02ok").unwrap_err().message().contains("compress"));
    }
}
