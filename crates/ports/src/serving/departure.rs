//! Tells the handler of a Set that its caller has left, so that it only invalidates the key.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use axum::body::Body;
use futures::future::BoxFuture;
use http::Extensions;
use http_body_util::BodyExt;

use crate::client_queue::has_current_left;
use crate::serving::finish_on_drop::FinishOnDrop;
use crate::serving::removal_body::RemovalBody;

/// Whether the caller of a request has left. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Departure(Arc<AtomicBool>);

/// A call that continues in the background, and knows that, if its connection drops it.
struct Watched<T: Send + 'static> {
    call: FinishOnDrop<T>,
    departure: Departure,
}

impl<T: Send> Future for Watched<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.call).poll(cx)
    }
}

impl<T: Send> Drop for Watched<T> {
    fn drop(&mut self) {
        // Before the fields are dropped, and so before the call continues.
        self.departure.note();
    }
}

impl Departure {
    /// That of a request. Only a Set has one of its own; its connection drops any other write.
    #[must_use]
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Runs a write, but not a step further once its caller has left. Then the result is `None`.
    pub async fn until<F: Future>(&self, mut write: Pin<&mut F>) -> Option<F::Output> {
        poll_fn(|cx| {
            if self.0.load(Ordering::Relaxed) || has_current_left() {
                return Poll::Ready(None);
            }
            write.as_mut().poll(cx).map(Some)
        })
        .await
    }

    /// Lets a call continue when its caller has left.
    pub(super) fn watch_call<T: Send + 'static>(self, call: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        Box::pin(Watched { call: FinishOnDrop::new(call), departure: self })
    }

    /// Lets a gRPC call read its message, and so its key, when its caller has left.
    pub(super) fn watch_message(&self, body: Body) -> Body {
        let departure = self.clone();
        let noted = body.map_err(move |error| {
            departure.note();
            error
        });
        Body::new(RemovalBody(Body::new(noted)))
    }

    fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
