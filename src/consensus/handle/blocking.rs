//! Runs a query on a blocking thread. Nothing here is generic, so it is compiled once and not once per query.

use std::any::Any;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::cancellation::CancellableStore;
use super::{Handle, QueryKind, ReadError};
use ringmaster_domain::{Fault, ReadStore};

type ErasedResult = Box<dyn Any + Send>;
type ErasedQuery = Box<dyn FnOnce(&dyn ReadStore) -> Result<ErasedResult, Fault> + Send>;

impl Handle {
    #[inline(never)]
    pub(super) fn run_blocking(
        &self,
        kind: QueryKind,
        query: ErasedQuery,
    ) -> BoxFuture<'_, Result<ErasedResult, ReadError>> {
        async move {
            let slot = self.slots.take(kind).await;
            let db = self.sound_state()?;
            let awaited = Arc::new(());
            let request = Arc::downgrade(&awaited);
            let run = move || {
                let _slot = slot;
                let result = query(&CancellableStore { view: &db.view(), request });
                drop(db);
                result
            };
            match self.node.environment.tasks.query(run).await {
                Ok(result) => Ok(result?),
                Err(error) => Err(ReadError::Stopped(format!("the query did not complete: {error}"))),
            }
        }
        .boxed()
    }

    #[inline(never)]
    pub(super) fn catch_up(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        self.node.catch_up().boxed()
    }
}
