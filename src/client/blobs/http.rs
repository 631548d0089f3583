//! The blob calls over HTTP. Each call mints its own capability.

mod batches;
mod position;
mod put;
mod response;
mod streams;
mod timeouts;
mod turns;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::{FutureExt, StreamExt};
use reqwest::{Method as HttpMethod, Response, StatusCode, header};

use self::batches::{Batches, Deletion};
use self::response::{Receiver, failure, read_json, unreachable};
use self::timeouts::{in_time, within};
use self::turns::Turns;
use super::{BlobError, Blobs, Body, CopyOrder, OpenCopy, PutCopy, ServerAddress, StoredCopy};
use crate::request_id;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::batch::{BACKGROUND, BatchedCopy, LAST_COPY, MAX_COPY_BYTES, Part};
use ringmaster_protocol::blob::{CopyRequest, Digests, InventoryPage, InventoryQuery, Receipt, VerifyQuery};
use ringmaster_protocol::capability::{Capability, Method};
use ringmaster_protocol::generation::Stamp;
use ringmaster_protocol::safe_mode::LogPosition;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{Credentials, Expected, HttpRequest, Identity, Members, Pool};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, ClusterId, CopyId, ServerId};

/// For calls that carry no file data. It ends before Linux repeats a lost SYN, so one lost packet fails the call. A longer one
/// would delay every write that checks its copy on a machine that has just died.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a call that transfers no blob data, and for each chunk of a transfer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Shorter than the file server's own limit on idle connections, so that the client closes first.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of idle connections per file server.
const MAX_IDLE_CONNECTIONS: usize = 64;
/// Lifetime of the capability to read the source of a copy, in addition to the transfer time.
const COPY_LIFETIME_MS: u64 = 60_000;
/// Bytes per second assumed when computing the lifetime of a copy's read capability, unless the copy is paced slower.
const SLOWEST_COPY: u64 = 1024 * 1024;
/// Disk read rate, in bytes per second, from which a verification's time beyond [`RESPONSE_TIMEOUT`] is computed.
const SLOWEST_VERIFY: u64 = 20 * 1024 * 1024;
/// Cap on the assumed read rate of a paced verification, which shares the disk with many others.
const SLOWEST_PACED_VERIFY: u64 = 4 * 1024 * 1024;

/// Returns this node's cluster id, once it is known.
type ClusterSource = Arc<dyn Fn() -> Option<ClusterId> + Send + Sync>;

/// Returns the generation of the calling directory node.
type StampSource = Arc<dyn Fn() -> Stamp + Send + Sync>;

/// Returns a directory node's current signing key.
pub type Signer = Arc<dyn Fn() -> SigningKey + Send + Sync>;

/// File servers reached over HTTP. A clone shares the connections.
#[derive(Clone)]
pub struct HttpBlobs {
    members: Members,
    /// Connections for batched calls.
    pool: Pool,
    /// Connections for streamed copies. They grow large buffers, so they have their own pool.
    transfers: Pool,
    /// Signs the capability that one file server presents to another.
    signer: Option<Signer>,
    cluster_id: ClusterSource,
    stamp: Option<StampSource>,
    clock: SharedClock,
    /// Queues of small writes, small reads and deletions that wait to be batched.
    puts: Batches<BatchedCopy, StoredCopy>,
    gets: Batches<Part, Option<OpenCopy>>,
    deletions: Batches<Deletion, ()>,
    /// Set for background work. Limits concurrent reads that fall back from a batch to a call of their own.
    background: Option<Arc<Turns>>,
    is_for_last_copies: bool,
    /// The id of the request on whose behalf calls are made.
    request_id: Option<Arc<str>>,
}

impl HttpBlobs {
    /// `cluster_id` is evaluated for each call; calls are refused while it returns `None`.
    ///
    /// Only directory nodes have a `signer`, which is required to request copies between servers.
    pub fn new(
        credentials: Credentials,
        signer: Option<Signer>,
        cluster_id: impl Fn() -> Option<ClusterId> + Send + Sync + 'static,
        clock: SharedClock,
    ) -> Self {
        // One set of connections each for user requests, background work and the repair of last copies.
        let pool = Pool::new(credentials.clone(), 3 * batches::CONNECTIONS);
        let transfers = Pool::new(credentials.clone(), MAX_IDLE_CONNECTIONS);
        let members = Members::new(credentials, |client| {
            client
                .tcp_nodelay(true)
                .retry(reqwest::retry::never())
                .connect_timeout(CONNECT_TIMEOUT)
                .pool_idle_timeout(POOL_IDLE_TIMEOUT)
                .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
        });
        Self {
            members,
            pool,
            transfers,
            signer,
            cluster_id: Arc::new(cluster_id),
            stamp: None,
            clock,
            puts: Batches::bringing(),
            gets: Batches::asking(),
            deletions: Batches::asking(),
            background: None,
            is_for_last_copies: false,
            request_id: None,
        }
    }

    /// Names the caller's generation in each call. The file servers of a recovered cluster refuse calls without it.
    #[must_use]
    pub fn with_generation(self, stamp: impl Fn() -> Stamp + Send + Sync + 'static) -> Self {
        Self { stamp: Some(Arc::new(stamp)), ..self }
    }

    /// The original generation needs no headers.
    fn generation_headers(&self) -> impl Iterator<Item = (&'static str, String)> {
        let stamp = self.stamp.as_ref().map(|stamp| stamp());
        stamp.filter(|stamp| !stamp.generation.is_original()).into_iter().flat_map(Stamp::headers)
    }

    /// Returns a client for background work. Its small writes and reads are batched separately, because hundreds arrive
    /// at once.
    #[must_use]
    pub fn in_background(&self) -> Self {
        let background = Some(Arc::default());
        Self { puts: Batches::bringing(), gets: Batches::asking(), background, ..self.clone() }
    }

    /// As [`Self::in_background`], for the repair of last copies, for which file servers reserve time.
    #[doc(hidden)]
    #[must_use]
    pub fn for_last_copies(&self) -> Self {
        Self { is_for_last_copies: true, ..self.in_background() }
    }

    fn priority_headers(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.background.is_some().then_some(BACKGROUND).into_iter().chain(self.is_for_last_copies.then_some(LAST_COPY))
    }

    /// As [`Blobs::get`], in a call of its own.
    fn get_alone(
        &self,
        from: &ServerAddress,
        blob_id: BlobId,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'static, Result<OpenCopy, BlobError>> {
        match self.mint(from, Method::Get, Some(blob_id), 0) {
            Ok(capability) => self.get_with(from, blob_id, range, &capability),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    /// As [`Blobs::get`], with a capability that another member minted.
    ///
    /// # Errors
    /// As [`Blobs::get`].
    pub fn get_with(
        &self,
        from: &ServerAddress,
        blob_id: BlobId,
        range: Option<Range<u64>>,
        capability: &str,
    ) -> BoxFuture<'static, Result<OpenCopy, BlobError>> {
        let this = self.on_behalf();
        let from = from.clone();
        let capability = capability.to_owned();
        async move {
            let cluster_id = this.cluster(&from)?;
            if range.as_ref().is_some_and(Range::is_empty) {
                return Ok(OpenCopy { sha256: None, body: futures_util::stream::empty().boxed() });
            }
            let mut request = this.request(&from, HttpMethod::GET, &blob_url(&from, blob_id), &capability)?;
            if let Some(range) = &range {
                request = request.header(header::RANGE, format!("bytes={}-{}", range.start, range.end - 1));
            }
            let response = in_time(&from, request.via(&this.transfers, Identity::FileServer(from.uuid)).send()).await?;
            let receiver = Receiver::new(cluster_id, &from);
            let length = match (&range, response.status()) {
                (None, StatusCode::OK) => receiver.whole_length(&response)?,
                (Some(range), StatusCode::PARTIAL_CONTENT) => receiver.range_length(&response, range)?,
                _ => return Err(failure(from.server_id, from.server_id, response).await),
            };
            receiver.verify_headers(&response)?;
            let sha256 = Some(receiver.digest(&response)?);
            Ok(OpenCopy { sha256, body: streams::complete(from.server_id, length, ANSWER_TIMEOUT, response) })
        }
        .boxed()
    }

    /// Lists one page of the server's copies, in ascending order of blob ids.
    ///
    /// # Errors
    /// As for the other calls.
    pub async fn inventory(
        &self,
        at: &ServerAddress,
        after: Option<BlobId>,
        limit: usize,
    ) -> Result<InventoryPage, BlobError> {
        let capability = self.mint(at, Method::Inventory, None, 0)?;
        let url = format!("{}/blobs", at.url.trim_end_matches('/'));
        let request = self.request(at, HttpMethod::GET, &url, &capability)?;
        let request = request.query(&InventoryQuery { after, limit: Some(limit) });
        let response = in_time(at, request.send()).await?;
        if response.status() != StatusCode::OK {
            return Err(failure(at.server_id, at.server_id, response).await);
        }
        let page: InventoryPage = read_json(at.server_id, response).await?;
        Receiver::new(self.cluster(at)?, at).verify_identity(page.cluster_id, page.server_id)?;
        Ok(page)
    }

    /// Asks the server to read and verify all its copies. A scrub that is already running continues.
    ///
    /// # Errors
    /// As for the other calls.
    pub async fn scrub(&self, at: &ServerAddress) -> Result<(), BlobError> {
        let capability = self.mint(at, Method::Scrub, None, 0)?;
        let url = format!("{}/scrub", at.url.trim_end_matches('/'));
        let response = in_time(at, self.request(at, HttpMethod::POST, &url, &capability)?.send()).await?;
        match response.status() {
            StatusCode::ACCEPTED => Ok(()),
            _ => Err(failure(at.server_id, at.server_id, response).await),
        }
    }

    fn cluster(&self, at: &ServerAddress) -> Result<ClusterId, BlobError> {
        (self.cluster_id)().ok_or_else(|| BlobError::Refused {
            server_id: at.server_id,
            cause: "this node does not know its cluster id yet".to_owned(),
        })
    }

    fn mint(
        &self,
        at: &ServerAddress,
        method: Method,
        blob_id: Option<BlobId>,
        max_bytes: u64,
    ) -> Result<String, BlobError> {
        Ok(self.capability(at, method, blob_id, max_bytes)?.mint())
    }

    fn capability(
        &self,
        at: &ServerAddress,
        method: Method,
        blob_id: Option<BlobId>,
        max_bytes: u64,
    ) -> Result<Capability, BlobError> {
        let capability = Capability {
            method,
            cluster_id: self.cluster(at)?,
            server_id: at.server_id,
            epoch: method.writes().then_some(at.epoch),
            blob_id,
            max_bytes,
        };
        Ok(capability)
    }

    fn request(
        &self,
        at: &ServerAddress,
        method: HttpMethod,
        url: &str,
        capability: &str,
    ) -> Result<HttpRequest, BlobError> {
        let client = self.members.client(Expected::Member(Identity::FileServer(at.uuid)));
        let client =
            client.map_err(|error| BlobError::Unreachable { server_id: at.server_id, cause: format!("{error:#}") })?;
        let request = client.request(method, url).bearer_auth(capability);
        let mut request = self.generation_headers().fold(request, |request, (name, value)| request.header(name, value));
        for (name, value) in self.priority_headers() {
            request = request.header(name, value);
        }
        Ok(match self.request_id.clone().or_else(request_id::current) {
            Some(id) => request.header(REQUEST_ID, id.as_ref()),
            None => request,
        })
    }

    /// Clones the client and captures the current request id, for a call that may run in another task.
    fn on_behalf(&self) -> Self {
        Self { request_id: self.request_id.clone().or_else(request_id::current), ..self.clone() }
    }

    async fn stored(
        &self,
        to: &ServerAddress,
        copy_id: CopyId,
        response: Response,
        blamed: ServerId,
    ) -> Result<StoredCopy, BlobError> {
        if !matches!(response.status(), StatusCode::OK | StatusCode::CREATED) {
            return Err(failure(to.server_id, blamed, response).await);
        }
        let receipt: Receipt = read_json(to.server_id, response).await?;
        Receiver::new(self.cluster(to)?, to).verify_receipt(&receipt, copy_id)?;
        Ok(from_receipt(&receipt))
    }

    async fn do_head(&self, at: ServerAddress, blob_id: BlobId) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&at, Method::Head, Some(blob_id), 0)?;
        let request = self.request(&at, HttpMethod::HEAD, &blob_url(&at, blob_id), &capability)?;
        let response = in_time(&at, request.send()).await?;
        if response.status() != StatusCode::OK {
            return Err(failure(at.server_id, at.server_id, response).await);
        }
        let receipt = Receiver::new(self.cluster(&at)?, &at).receipt(&response)?;
        Ok(from_receipt(&receipt))
    }

    async fn do_copy(&self, to: ServerAddress, order: CopyOrder) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&to, Method::Copy, Some(order.blob_id), order.size)?;
        let signer = self.signer.as_ref().ok_or_else(|| BlobError::Refused {
            server_id: to.server_id,
            cause: "only directory nodes can request copies".to_owned(),
        })?;
        let source = self.capability(&order.source, Method::Get, Some(order.blob_id), order.size)?;
        let lifetime_ms = copy_lifetime_ms(order.size, order.bytes_per_second);
        let source_capability = source.sign(&signer(), self.clock.agreed_ms().saturating_add(lifetime_ms));
        let body = CopyRequest {
            source_server_id: order.source.server_id,
            source_capability,
            copy_id: order.copy_id,
            size: order.size,
            sha256: order.sha256,
            bytes_per_second: order.bytes_per_second,
            replaces: order.replaces,
        };
        let url = format!("{}/copy", blob_url(&to, order.blob_id));
        let request = self.request(&to, HttpMethod::POST, &url, &capability)?.json(&body);
        let response = request.send().await.map_err(|error| unreachable(to.server_id, &error))?;
        let stored = self.stored(&to, order.copy_id, response, order.source.server_id).await?;
        if stored.size != order.size || stored.sha256 != order.sha256 {
            let cause = "its receipt does not match the data to be copied".to_owned();
            return Err(BlobError::Unreachable { server_id: to.server_id, cause });
        }
        Ok(stored)
    }

    async fn do_verify(
        &self,
        at: ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
        size: u64,
        bytes_per_second: Option<u64>,
    ) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&at, Method::Verify, Some(blob_id), 0)?;
        let request = self
            .request(&at, HttpMethod::POST, &format!("{}/verify", blob_url(&at, blob_id)), &capability)?
            .query(&VerifyQuery { copy_id, bytes_per_second });
        let slowest = bytes_per_second.map_or(SLOWEST_VERIFY, |pace| (pace / 2).clamp(1, SLOWEST_PACED_VERIFY));
        let patience = ANSWER_TIMEOUT + Duration::from_secs(size / slowest);
        let response = within(patience, &at, request.send()).await?;
        let stored = self.stored(&at, copy_id, response, at.server_id).await?;
        if stored.size == size { Ok(stored) } else { Err(BlobError::Corrupt { server_id: at.server_id }) }
    }
}

impl Blobs for HttpBlobs {
    fn put(&self, to: &ServerAddress, copy: PutCopy, body: Body) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        self.on_behalf().do_put(to.clone(), copy, body, None).boxed()
    }

    fn put_hashed(
        &self,
        to: &ServerAddress,
        copy: PutCopy,
        body: Body,
        digests: BoxFuture<'static, Option<Digests>>,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        self.on_behalf().do_put(to.clone(), copy, body, Some(digests)).boxed()
    }

    fn put_small(&self, to: &ServerAddress, copy: BatchedCopy) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        self.on_behalf().do_put_small(to.clone(), copy).boxed()
    }

    fn get(
        &self,
        from: &ServerAddress,
        blob_id: BlobId,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'static, Result<OpenCopy, BlobError>> {
        if let Some(Range { start, end }) = range
            && (1..=tuned("bytes in a batched read", MAX_COPY_BYTES, 1..=MAX_COPY_BYTES))
                .contains(&end.saturating_sub(start))
        {
            let (this, from) = (self.on_behalf(), from.clone());
            let small = async move {
                match this.clone().do_get_small(from.clone(), Part { blob_id, start, end }).await? {
                    Some(copy) => Ok(copy),
                    None => {
                        let _turn =
                            OptionFuture::from(this.background.as_ref().map(|turns| turns.wait(from.server_id))).await;
                        this.get_alone(&from, blob_id, Some(start..end)).await
                    }
                }
            };
            return small.boxed();
        }
        self.get_alone(from, blob_id, range)
    }

    fn head(&self, at: &ServerAddress, blob_id: BlobId) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let (this, at) = (self.on_behalf(), at.clone());
        async move { this.do_head(at, blob_id).await }.boxed()
    }

    fn copy(&self, to: &ServerAddress, order: CopyOrder) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let (this, to) = (self.on_behalf(), to.clone());
        async move { this.do_copy(to, order).await }.boxed()
    }

    fn verify(
        &self,
        at: &ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
        size: u64,
        bytes_per_second: Option<u64>,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let (this, at) = (self.on_behalf(), at.clone());
        async move { this.do_verify(at, blob_id, copy_id, size, bytes_per_second).await }.boxed()
    }

    fn delete(
        &self,
        at: &ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
    ) -> BoxFuture<'static, Result<(), BlobError>> {
        self.on_behalf().do_delete(at.clone(), Deletion { copy: (blob_id, copy_id), position: None }).boxed()
    }

    fn erase(
        &self,
        at: &ServerAddress,
        copy: (BlobId, CopyId),
        position: LogPosition,
    ) -> BoxFuture<'static, Result<(), BlobError>> {
        self.on_behalf().do_delete(at.clone(), Deletion { copy, position: Some(position) }).boxed()
    }

    fn scrub(&self, at: &ServerAddress) -> BoxFuture<'static, Result<(), BlobError>> {
        let (this, at) = (self.on_behalf(), at.clone());
        async move { Self::scrub(&this, &at).await }.boxed()
    }

    fn exchange_position(
        &self,
        at: &ServerAddress,
        position: LogPosition,
    ) -> BoxFuture<'static, Result<Option<LogPosition>, BlobError>> {
        position::exchange(self.clone(), at.clone(), position).boxed()
    }
}

fn blob_url(at: &ServerAddress, blob_id: BlobId) -> String {
    format!("{}/blobs/{blob_id}", at.url.trim_end_matches('/'))
}

fn from_receipt(receipt: &Receipt) -> StoredCopy {
    let Receipt { cluster_id, server_id, epoch, copy_id, size, sha256 } = *receipt;
    StoredCopy { cluster_id, server_id, epoch, copy_id, size, sha256 }
}

/// How long the target of a copy may keep reading from the source, in milliseconds.
fn copy_lifetime_ms(size: u64, bytes_per_second: Option<u64>) -> u64 {
    let slowest = bytes_per_second.unwrap_or(SLOWEST_COPY).clamp(1, SLOWEST_COPY);
    COPY_LIFETIME_MS.saturating_add((size / slowest).saturating_mul(1000))
}
