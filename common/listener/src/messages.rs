//! Where gRPC's messages begin in the frames of a request.
//!
//! Each message says how long it is before it comes, and whoever reads it sets that much memory aside at once. So that is what has to be counted.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http_body::{Body, Frame};
use hyper::body::Bytes;

/// gRPC's head of a message: whether it is compressed, and its length.
const HEAD: usize = 5;

/// The body of a request. Whenever a message begins in it, somebody is told its length first, and may end the request.
pub struct Counted<B, F> {
    body: B,
    begin: F,
    /// What has come of the next message's head.
    head: Vec<u8>,
    /// Bytes of the present message that have not come yet.
    missing: usize,
}

impl<B, F> Counted<B, F> {
    /// `begin` is told the length of each message.
    pub fn new(body: B, begin: F) -> Self {
        Self { body, begin, head: Vec::new(), missing: 0 }
    }
}

impl<B, F, E> Counted<B, F>
where
    F: FnMut(usize) -> Result<(), E>,
{
    /// Takes the next bytes of the request.
    fn pass(&mut self, mut data: &[u8]) -> Result<(), E> {
        while !data.is_empty() {
            let wanted = if self.missing > 0 { self.missing } else { HEAD - self.head.len() };
            let (now, later) = data.split_at(wanted.min(data.len()));
            data = later;
            if self.missing > 0 {
                self.missing -= now.len();
                continue;
            }
            self.head.extend_from_slice(now);
            if let [_, a, b, c, d] = self.head[..] {
                self.missing = u32::from_be_bytes([a, b, c, d]) as usize;
                self.head.clear();
                (self.begin)(self.missing)?;
            }
        }
        Ok(())
    }
}

impl<B, F> Body for Counted<B, F>
where
    B: Body<Data = Bytes> + Unpin,
    F: FnMut(usize) -> Result<(), B::Error> + Unpin,
{
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(refusal) = self.pass(data)
        {
            return Poll::Ready(Some(Err(refusal)));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_is_announced_wherever_its_frames_are_cut() {
        let head = |length: u32| [&[0][..], &length.to_be_bytes()].concat();
        let request = [head(3), vec![9; 3], head(0), head(700), vec![9; 700], head(5)].concat();
        for size in [1, 2, 7, 5000] {
            let mut lengths = Vec::new();
            let mut body = Counted::new((), |length| -> Result<(), ()> {
                lengths.push(length);
                Ok(())
            });
            request.chunks(size).for_each(|piece| body.pass(piece).unwrap());
            assert_eq!(lengths, [3, 0, 700, 5], "frames of {size} bytes");
        }
        assert_eq!(Counted::new((), Err).pass(&head(8)), Err(8), "the request ends");
    }
}
