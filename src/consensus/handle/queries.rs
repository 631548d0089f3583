//! Runs read-only queries against this node's state.
//!
//! There are hundreds of query types. The public methods therefore only box the query and its result, and the work is
//! done by functions that are not generic.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::cancellation::CancellableStore;
use super::{ConsensusHandle, ObservedIndex, QueryKind, ReadError};
use crate::state::StateDb;
use ringmaster_domain::{Fault, ReadStore};
use ringmaster_platform::erased::ErasedValue;

type ErasedQuery = Box<dyn Fn(&dyn ReadStore) -> Result<ErasedValue, Fault> + Send>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadConsistency {
    Linearizable,
    /// One consistent state that this node has applied.
    Local,
    /// Rows may come from different states.
    Hint,
}

fn erase<T: Send + 'static>(
    query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
) -> ErasedQuery {
    Box::new(move |store| query.clone()(store).map(ErasedValue::new))
}

async fn typed<T: 'static>(read: BoxFuture<'_, Result<ErasedValue, ReadError>>) -> Result<T, ReadError> {
    read.await.map(ErasedValue::into_inner)
}

impl ConsensusHandle {
    /// A linearizable read: the query sees one consistent state that includes every write acknowledged before the call.
    ///
    /// # Errors
    /// `NoLeader` after `ConsensusTuning::read_deadline`, or sooner if this node has known no leader for longer than an
    /// election takes. Otherwise the query's own fault.
    pub async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> Result<T, ReadError> {
        typed(self.run_query(ReadConsistency::Linearizable, QueryKind::Point, erase(query))).await
    }

    /// Like [`Self::read`], for a query of the given kind.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn read_as<T: Send + 'static>(
        &self,
        kind: QueryKind,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> BoxFuture<'_, Result<T, ReadError>> {
        typed(self.run_query(ReadConsistency::Linearizable, kind, erase(query))).boxed()
    }

    /// Runs a query immediately on this node's state, if all rows that it needs are in memory. The caller can start
    /// work with the result while [`Self::read_since`] checks that it was current.
    pub fn glance<T>(&self, query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault>) -> Option<(T, ObservedIndex)> {
        // The index is read first, so the query sees this state or a later one.
        let seen = ObservedIndex(self.node.storage.state.applied().index);
        Some((self.run_inline(|db| query(&db.view_cached()))?, seen))
    }

    /// Like [`Self::read`], but returns `None` if the state at `seen` already included every write acknowledged before
    /// the call.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn read_since<T: Send + 'static>(
        &self,
        seen: ObservedIndex,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> BoxFuture<'_, Result<Option<T>, ReadError>> {
        async move {
            let index = self.catch_up().await?;
            if seen.0 >= Some(index) && !self.node.storage.state.is_damaged() {
                return Ok(None);
            }
            self.read_local(query).await.map(Some)
        }
        .boxed()
    }

    /// Reads the state that this node has applied, which may be stale.
    ///
    /// # Errors
    /// The query's own fault.
    pub async fn read_local<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> Result<T, ReadError> {
        typed(self.run_query(ReadConsistency::Local, QueryKind::Point, erase(query))).await
    }

    /// Like [`Self::read_local`], but rows may come from different states, because it uses the row cache instead of a
    /// snapshot. Use it for a single row, or for a check that `apply` repeats.
    ///
    /// # Errors
    /// The query's own fault.
    pub async fn read_hint<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> Result<T, ReadError> {
        typed(self.run_query(ReadConsistency::Hint, QueryKind::Point, erase(query))).await
    }

    /// Like [`Self::read_local`], for a query of the given kind. Dropping the future stops the query at its next read.
    ///
    /// # Errors
    /// The query's own fault.
    pub fn read_local_as<T: Send + 'static>(
        &self,
        kind: QueryKind,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> BoxFuture<'_, Result<T, ReadError>> {
        typed(self.run_query(ReadConsistency::Local, kind, erase(query))).boxed()
    }

    /// Like [`Self::read`], for a long query such as an export of the entire state. It takes no query slot, so the
    /// caller must limit how many run at once. The query receives the index of the last log entry in the state that it
    /// sees.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub async fn read_whole<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore, u64) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, ReadError> {
        self.catch_up().await?;
        let db = self.undamaged_state()?;
        self.run_blocking(move || {
            // The query reads each row once, so it must not evict frequently read rows from the cache.
            let view = db.view_for_scan();
            let index = StateDb::applied_index(&view)?;
            query(&view, index.unwrap_or(0))
        })
        .await
    }

    #[inline(never)]
    fn catch_up(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        self.node.catch_up().boxed()
    }

    #[inline(never)]
    fn run_query(
        &self,
        consistency: ReadConsistency,
        kind: QueryKind,
        query: ErasedQuery,
    ) -> BoxFuture<'_, Result<ErasedValue, ReadError>> {
        async move {
            if consistency == ReadConsistency::Linearizable {
                self.catch_up().await?;
            }
            if consistency == ReadConsistency::Hint
                && let Some(result) = self.run_inline(|db| query(&db.latest_cached()))
            {
                return Ok(result);
            }
            if kind == QueryKind::Point
                && let Some(result) = self.run_inline(|db| query(&db.view_cached()))
            {
                return Ok(result);
            }
            let slot = self.slots.acquire(kind).await;
            let db = self.undamaged_state()?;
            let awaited = Arc::new(());
            let request = Arc::downgrade(&awaited);
            self.run_blocking(move || {
                let _slot = slot;
                let result = query(&CancellableStore { view: &db.view(), request });
                drop(db);
                result
            })
            .await
        }
        .boxed()
    }

    /// Runs a query on the calling thread, which is several times faster than passing it to another. Returns `None` if
    /// the query fails or needs a row that is not in memory.
    fn run_inline<T>(&self, query: impl FnOnce(&StateDb) -> Result<T, Fault>) -> Option<T> {
        let db = self.undamaged_state().ok()?;
        let result = query(&db).ok();
        if Arc::strong_count(&db) == 1 {
            // A snapshot replaced this database during the query, and closing it blocks.
            drop(self.node.environment.tasks.query(move || drop(db)));
        }
        result
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        query: impl FnOnce() -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, ReadError> {
        match self.node.environment.tasks.query(query).await {
            Ok(result) => Ok(result?),
            Err(error) => Err(ReadError::Stopped(format!("the query did not complete: {error}"))),
        }
    }
}
