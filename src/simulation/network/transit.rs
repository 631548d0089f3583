//! A body on its way across a link.

use std::collections::VecDeque;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as _, Frame, SizeHint};

use super::link::{BODY, MessageFate, NetworkLink};
use crate::world;
use ringmaster_platform::network::HostNetworkBody;
use ringmaster_platform::task::BoxedTask;

/// The sender is blocked while this many pieces are in flight.
const WINDOW: usize = 8;

/// The receiver's end of a body. It needs no task, because the sender's end wakes the receiver.
pub(super) struct InFlightBody {
    link: NetworkLink,
    /// `None` after its end, or after a fault that breaks the connection.
    source: Option<HostNetworkBody>,
    /// In order. An empty piece stands for the end of the body or for an error.
    in_flight: VecDeque<(Bytes, MessageFate)>,
    /// The trailers arrive with the end of the body.
    trailers: Option<HeaderMap>,
    /// Waits for the first piece in flight.
    crossing: Option<BoxedTask<Result<(), ErrorKind>>>,
    /// Bytes that the receiver has yet to get, if the length is known.
    left: Option<u64>,
    /// After a fault, the source stays open until the sender learns of it.
    broken_source: Option<HostNetworkBody>,
}

impl InFlightBody {
    /// The data that the sender has ready travels with the head.
    pub(super) fn new(link: NetworkLink, source: HostNetworkBody) -> Self {
        let left = source.size_hint().exact();
        let source = (left != Some(0)).then_some(source);
        let mut this = Self {
            link,
            source,
            in_flight: VecDeque::new(),
            trailers: None,
            crossing: None,
            left,
            broken_source: None,
        };
        this.take_from_sender(&mut Context::from_waker(Waker::noop()), true);
        this
    }

    /// A copy of the whole body, if all of it is in flight and it has at most `max_bytes`.
    pub(super) fn copy(&self, max_bytes: u64) -> Option<Bytes> {
        let is_complete = self.source.is_none() && self.in_flight.iter().all(|(_, fate)| fate.error.is_none());
        let pieces = self.in_flight.iter().map(|(bytes, _)| &bytes[..]);
        (is_complete && self.left? <= max_bytes).then(|| pieces.collect::<Vec<_>>().concat().into())
    }

    fn take_from_sender(&mut self, context: &mut Context<'_>, mut is_with_head: bool) {
        while self.in_flight.len() < WINDOW
            && let Some(source) = &mut self.source
            && let Poll::Ready(frame) = Pin::new(&mut *source).poll_frame(context)
        {
            // A process that has ended may run on until it yields, but nothing that it produces may leave.
            match frame.transpose().ok().filter(|_| !self.link.from.is_closed()) {
                Some(Some(frame)) if frame.is_trailers() => self.trailers = frame.into_trailers().ok(),
                Some(Some(frame)) => {
                    if source.is_end_stream() {
                        self.source = None;
                    }
                    self.send(frame.into_data().unwrap_or_default(), std::mem::take(&mut is_with_head));
                }
                Some(None) => {
                    self.source = None;
                    self.push(Bytes::new(), self.link.fate(&BODY));
                }
                None => {
                    self.source = None;
                    self.push(Bytes::new(), self.link.closing());
                }
            }
        }
    }

    fn send(&mut self, mut bytes: Bytes, mut is_with_head: bool) {
        world::trace(bytes.len() as u64);
        while !bytes.is_empty() {
            let mut length = bytes.len();
            if length > 1 && self.link.state().happens(|conditions| conditions.split) {
                length = self.link.state().random.usize(1..length);
                world::count(world::CounterGroup::Fault, "body split");
            }
            let fate = if std::mem::take(&mut is_with_head) { MessageFate::IMMEDIATE } else { self.link.fate(&BODY) };
            self.push(bytes.split_to(length), fate);
            if fate.error.is_some() {
                return;
            }
        }
    }

    fn push(&mut self, bytes: Bytes, fate: MessageFate) {
        if fate.error.is_some() {
            self.broken_source = self.source.take();
        }
        self.in_flight.push_back((bytes, fate));
    }
}

impl http_body::Body for InFlightBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        if this.is_end_stream() {
            return Poll::Ready(None);
        }
        this.take_from_sender(context, false);
        let Some(&(_, fate)) = this.in_flight.front() else { return Poll::Pending };
        let crossed = if this.crossing.is_none() && this.link.is_due(fate) {
            fate.error.map_or(Ok(()), Err)
        } else {
            let link = &this.link;
            let crossing = this.crossing.get_or_insert_with(|| {
                let link = link.clone();
                Box::pin(async move { link.cross(fate).await })
            });
            ready!(crossing.as_mut().poll(context))
        };
        this.crossing = None;
        if let Err(kind) = crossed {
            // Every later poll fails too.
            this.in_flight.clear();
            this.broken_source = this.broken_source.take().or(this.source.take());
            this.in_flight.push_back((Bytes::new(), MessageFate::after(std::time::Duration::ZERO, Some(kind))));
            return Poll::Ready(Some(Err(io::Error::from(kind).into())));
        }
        let bytes = this.in_flight.pop_front().map(|(bytes, _)| bytes).filter(|bytes| !bytes.is_empty());
        this.left = bytes.as_ref().map_or(Some(0), |bytes| this.left.map(|left| left - bytes.len() as u64));
        Poll::Ready(bytes.map(Frame::data).or_else(|| this.trailers.take().map(Frame::trailers)).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.left == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}

impl Drop for InFlightBody {
    /// The sender continues until the receiver's close has crossed the network.
    fn drop(&mut self) {
        let Some(source) = self.source.take().or(self.broken_source.take()) else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let back = self.link.reversed();
        let fate = back.closing();
        if !back.is_due(fate) {
            runtime.spawn(async move {
                _ = back.cross(fate).await;
                drop(source);
            });
        }
    }
}
