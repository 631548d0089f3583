//! The one service type that connections call, so that hyper is compiled once instead of once per router.

use std::convert::Infallible;
use std::sync::Arc;

use axum::BoxError;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use http::Request;
use http_body::Body;
use hyper::service::Service;

use super::body::TimedRequestBody;

pub(super) type RequestHandler =
    Arc<dyn Fn(Request<TimedRequestBody>) -> BoxFuture<'static, Result<Response, Infallible>> + Send + Sync>;

pub(super) fn boxed<S, B>(service: S) -> RequestHandler
where
    S: Service<Request<TimedRequestBody>, Response = Response<B>, Error = Infallible> + Send + Sync + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    Arc::new(move |request| service.call(request).map_ok(|response| response.map(axum::body::Body::new)).boxed())
}
