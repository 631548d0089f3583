//! The calls to file servers over HTTP. Each call creates its own *capability*, a token that authorizes one operation
//! on one server.

mod batches;
mod position;
mod put;
mod read_limiter;
mod response;
mod streams;
mod timeouts;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::{FutureExt, StreamExt};
use reqwest::{Method as HttpMethod, Response, StatusCode, header};

use self::batches::{BatchQueues, CopyDeletion};
use self::read_limiter::UnbatchedReadLimiter;
use self::response::{ExpectedFileServer, error_from_response, read_json, unreachable};
use self::timeouts::{copy_lifetime_ms, with_default_timeout, with_timeout};
use super::{BlobClient, BlobError, BlobStream, OpenCopy, PutCopy, ServerAddress, ServerCopyRequest, StoredCopy};
use crate::request_id;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::batch::{BACKGROUND, BatchReadRange, BatchedCopy, LAST_COPY, MAX_COPY_BYTES};
use ringmaster_protocol::blob::{
    BlobDigests, BlobReceipt, CopyBlobRequest, InventoryPage, InventoryQuery, VerifyQuery,
};
use ringmaster_protocol::capability::{Capability, CapabilityMethod};
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_protocol::safe_mode::LogPosition;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{ConnectionPool, ExpectedPeer, HttpRequest, MemberClients, MemberCredentials, MemberIdentity};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, ClusterId, CopyId, ServerId};

/// The connect timeout of calls that carry no file data. It expires before Linux resends a lost SYN, so one lost packet
/// fails the call. A longer timeout would delay every write that checks its copy on a machine that has just failed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a call that transfers no blob data, and for each chunk of a transfer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Shorter than the file server's own limit on idle connections, so that the client closes first.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of idle connections per file server.
const MAX_IDLE_CONNECTIONS: usize = 64;
/// Disk read rate, in bytes per second, from which a verification's time beyond [`RESPONSE_TIMEOUT`] is computed.
const MIN_VERIFY_RATE: u64 = 20 * 1024 * 1024;
/// Cap on the assumed read rate of a paced verification, which shares the disk with many others.
const MIN_PACED_VERIFY_RATE: u64 = 4 * 1024 * 1024;

/// Returns this node's cluster id, once it is known.
type ClusterSource = Arc<dyn Fn() -> Option<ClusterId> + Send + Sync>;

/// Returns the generation of the calling directory node.
type StampSource = Arc<dyn Fn() -> GenerationStamp + Send + Sync>;

/// Returns a directory node's current signing key.
pub type Signer = Arc<dyn Fn() -> SigningKey + Send + Sync>;

/// File servers reached over HTTP. A clone shares the connections.
#[derive(Clone)]
pub struct HttpBlobs {
    members: MemberClients,
    /// Connections for batched calls.
    pool: ConnectionPool,
    /// Connections for streamed copies. They grow large buffers, so they have their own pool.
    transfers: ConnectionPool,
    /// Signs the capability that one file server presents to another.
    signer: Option<Signer>,
    cluster_id: ClusterSource,
    stamp: Option<StampSource>,
    clock: SharedClock,
    /// Queues of small writes, small reads and deletions that wait to be batched.
    puts: BatchQueues<BatchedCopy, StoredCopy>,
    gets: BatchQueues<BatchReadRange, Option<OpenCopy>>,
    deletions: BatchQueues<CopyDeletion, ()>,
    /// Set for background work. Limits concurrent reads that fall back from a batch to a call of their own.
    background: Option<Arc<UnbatchedReadLimiter>>,
    is_for_last_copies: bool,
    /// The id of the request on whose behalf calls are made.
    request_id: Option<Arc<str>>,
}

impl HttpBlobs {
    /// `cluster_id` is evaluated for each call; calls are refused while it returns `None`.
    ///
    /// Only directory nodes have a `signer`, which is required to request copies between servers.
    pub fn new(
        credentials: MemberCredentials,
        signer: Option<Signer>,
        cluster_id: impl Fn() -> Option<ClusterId> + Send + Sync + 'static,
        clock: SharedClock,
    ) -> Self {
        // One set of connections each for user requests, background work and the repair of last copies.
        let pool = ConnectionPool::new(credentials.clone(), 3 * batches::CONNECTIONS);
        let transfers = ConnectionPool::new(credentials.clone(), MAX_IDLE_CONNECTIONS);
        let members = MemberClients::new(credentials, |client| {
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
            puts: BatchQueues::for_puts(),
            gets: BatchQueues::for_reads_or_deletes(),
            deletions: BatchQueues::for_reads_or_deletes(),
            background: None,
            is_for_last_copies: false,
            request_id: None,
        }
    }

    /// Names the caller's generation in each call. The file servers of a recovered cluster refuse calls without it.
    #[must_use]
    pub fn with_generation(self, stamp: impl Fn() -> GenerationStamp + Send + Sync + 'static) -> Self {
        Self { stamp: Some(Arc::new(stamp)), ..self }
    }

    /// The headers that name the caller's generation. There are none if the cluster has never been through a disaster
    /// recovery.
    fn generation_headers(&self) -> impl Iterator<Item = (&'static str, String)> {
        let stamp = self.stamp.as_ref().map(|stamp| stamp());
        stamp.filter(|stamp| !stamp.generation.is_original()).into_iter().flat_map(GenerationStamp::headers)
    }

    /// Returns a client for background work. Its small writes and reads are batched separately, because hundreds arrive
    /// at once.
    #[must_use]
    pub fn in_background(&self) -> Self {
        let background = Some(Arc::default());
        Self { puts: BatchQueues::for_puts(), gets: BatchQueues::for_reads_or_deletes(), background, ..self.clone() }
    }

    /// As [`Self::in_background`], for repairing extents that have only one copy left. While such calls run, a file
    /// server throttles user traffic for half of the time, so that it cannot starve them.
    #[doc(hidden)]
    #[must_use]
    pub fn for_last_copies(&self) -> Self {
        Self { is_for_last_copies: true, ..self.in_background() }
    }

    fn priority_headers(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.background.is_some().then_some(BACKGROUND).into_iter().chain(self.is_for_last_copies.then_some(LAST_COPY))
    }

    /// As [`BlobClient::get`], in a call of its own.
    fn get_unbatched(
        &self,
        from: &ServerAddress,
        blob_id: BlobId,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'static, Result<OpenCopy, BlobError>> {
        match self.mint(from, CapabilityMethod::Get, Some(blob_id), 0) {
            Ok(capability) => self.get_with(from, blob_id, range, &capability),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    /// As [`BlobClient::get`], with a capability that another member minted.
    ///
    /// # Errors
    /// As [`BlobClient::get`].
    pub fn get_with(
        &self,
        from: &ServerAddress,
        blob_id: BlobId,
        range: Option<Range<u64>>,
        capability: &str,
    ) -> BoxFuture<'static, Result<OpenCopy, BlobError>> {
        let this = self.with_current_request_id();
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
            let response =
                with_default_timeout(&from, request.via(&this.transfers, MemberIdentity::FileServer(from.uuid)).send())
                    .await?;
            let expected = ExpectedFileServer::new(cluster_id, &from);
            let length = match (&range, response.status()) {
                (None, StatusCode::OK) => expected.content_length(&response)?,
                (Some(range), StatusCode::PARTIAL_CONTENT) => expected.range_length(&response, range)?,
                _ => return Err(error_from_response(from.server_id, from.server_id, response).await),
            };
            expected.verify_headers(&response)?;
            let sha256 = Some(expected.digest(&response)?);
            Ok(OpenCopy { sha256, body: streams::incoming(from.server_id, length, RESPONSE_TIMEOUT, response) })
        }
        .boxed()
    }

    /// Lists one page of the server's copies, in ascending order of blob ids.
    ///
    /// # Errors
    /// As for the other calls.
    pub async fn inventory(
        &self,
        server: &ServerAddress,
        after: Option<BlobId>,
        limit: usize,
    ) -> Result<InventoryPage, BlobError> {
        let capability = self.mint(server, CapabilityMethod::Inventory, None, 0)?;
        let url = format!("{}/blobs", server.url.trim_end_matches('/'));
        let request = self.request(server, HttpMethod::GET, &url, &capability)?;
        let request = request.query(&InventoryQuery { after, limit: Some(limit) });
        let response = with_default_timeout(server, request.send()).await?;
        if response.status() != StatusCode::OK {
            return Err(error_from_response(server.server_id, server.server_id, response).await);
        }
        let page: InventoryPage = read_json(server.server_id, response).await?;
        ExpectedFileServer::new(self.cluster(server)?, server).verify_identity(page.cluster_id, page.server_id)?;
        Ok(page)
    }

    /// Asks the server to read and verify all its copies. A scrub that is already running continues.
    ///
    /// # Errors
    /// As for the other calls.
    pub async fn scrub(&self, server: &ServerAddress) -> Result<(), BlobError> {
        let capability = self.mint(server, CapabilityMethod::Scrub, None, 0)?;
        let url = format!("{}/scrub", server.url.trim_end_matches('/'));
        let response =
            with_default_timeout(server, self.request(server, HttpMethod::POST, &url, &capability)?.send()).await?;
        match response.status() {
            StatusCode::ACCEPTED => Ok(()),
            _ => Err(error_from_response(server.server_id, server.server_id, response).await),
        }
    }

    fn cluster(&self, server: &ServerAddress) -> Result<ClusterId, BlobError> {
        (self.cluster_id)().ok_or_else(|| BlobError::Refused {
            server_id: server.server_id,
            cause: "this node does not know its cluster id yet".to_owned(),
        })
    }

    fn mint(
        &self,
        server: &ServerAddress,
        method: CapabilityMethod,
        blob_id: Option<BlobId>,
        max_bytes: u64,
    ) -> Result<String, BlobError> {
        Ok(self.capability(server, method, blob_id, max_bytes)?.mint())
    }

    fn capability(
        &self,
        server: &ServerAddress,
        method: CapabilityMethod,
        blob_id: Option<BlobId>,
        max_bytes: u64,
    ) -> Result<Capability, BlobError> {
        let capability = Capability {
            method,
            cluster_id: self.cluster(server)?,
            server_id: server.server_id,
            epoch: method.writes().then_some(server.epoch),
            blob_id,
            max_bytes,
        };
        Ok(capability)
    }

    fn request(
        &self,
        server: &ServerAddress,
        method: HttpMethod,
        url: &str,
        capability: &str,
    ) -> Result<HttpRequest, BlobError> {
        let client = self.members.client(ExpectedPeer::Member(MemberIdentity::FileServer(server.uuid)));
        let client = client
            .map_err(|error| BlobError::Unreachable { server_id: server.server_id, cause: format!("{error:#}") })?;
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
    fn with_current_request_id(&self) -> Self {
        Self { request_id: self.request_id.clone().or_else(request_id::current), ..self.clone() }
    }

    async fn read_receipt(
        &self,
        to: &ServerAddress,
        copy_id: CopyId,
        response: Response,
        data_source: ServerId,
    ) -> Result<StoredCopy, BlobError> {
        if !matches!(response.status(), StatusCode::OK | StatusCode::CREATED) {
            return Err(error_from_response(to.server_id, data_source, response).await);
        }
        let receipt: BlobReceipt = read_json(to.server_id, response).await?;
        ExpectedFileServer::new(self.cluster(to)?, to).verify_receipt(&receipt, copy_id)?;
        Ok(from_receipt(&receipt))
    }

    async fn do_head(&self, server: ServerAddress, blob_id: BlobId) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&server, CapabilityMethod::Head, Some(blob_id), 0)?;
        let request = self.request(&server, HttpMethod::HEAD, &blob_url(&server, blob_id), &capability)?;
        let response = with_default_timeout(&server, request.send()).await?;
        if response.status() != StatusCode::OK {
            return Err(error_from_response(server.server_id, server.server_id, response).await);
        }
        let receipt = ExpectedFileServer::new(self.cluster(&server)?, &server).receipt(&response)?;
        Ok(from_receipt(&receipt))
    }

    async fn do_copy(&self, to: ServerAddress, order: ServerCopyRequest) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&to, CapabilityMethod::Copy, Some(order.blob_id), order.size)?;
        let signer = self.signer.as_ref().ok_or_else(|| BlobError::Refused {
            server_id: to.server_id,
            cause: "only directory nodes can request copies".to_owned(),
        })?;
        let source = self.capability(&order.source, CapabilityMethod::Get, Some(order.blob_id), order.size)?;
        let lifetime_ms = copy_lifetime_ms(order.size, order.bytes_per_second);
        let source_capability = source.sign(&signer(), self.clock.agreed_ms().saturating_add(lifetime_ms));
        let body = CopyBlobRequest {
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
        let stored = self.read_receipt(&to, order.copy_id, response, order.source.server_id).await?;
        if stored.size != order.size || stored.sha256 != order.sha256 {
            let cause = "its receipt does not match the data to be copied".to_owned();
            return Err(BlobError::Unreachable { server_id: to.server_id, cause });
        }
        Ok(stored)
    }

    async fn do_verify(
        &self,
        server: ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
        size: u64,
        bytes_per_second: Option<u64>,
    ) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&server, CapabilityMethod::Verify, Some(blob_id), 0)?;
        let request = self
            .request(&server, HttpMethod::POST, &format!("{}/verify", blob_url(&server, blob_id)), &capability)?
            .query(&VerifyQuery { copy_id, bytes_per_second });
        let min_rate = bytes_per_second.map_or(MIN_VERIFY_RATE, |pace| (pace / 2).clamp(1, MIN_PACED_VERIFY_RATE));
        let timeout = RESPONSE_TIMEOUT + Duration::from_secs(size / min_rate);
        let response = with_timeout(timeout, &server, request.send()).await?;
        let stored = self.read_receipt(&server, copy_id, response, server.server_id).await?;
        if stored.size == size { Ok(stored) } else { Err(BlobError::Corrupt { server_id: server.server_id }) }
    }
}

impl BlobClient for HttpBlobs {
    fn put(
        &self,
        to: &ServerAddress,
        copy: PutCopy,
        body: BlobStream,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        self.with_current_request_id().do_put(to.clone(), copy, body, None).boxed()
    }

    fn put_hashed(
        &self,
        to: &ServerAddress,
        copy: PutCopy,
        body: BlobStream,
        digests: BoxFuture<'static, Option<BlobDigests>>,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        self.with_current_request_id().do_put(to.clone(), copy, body, Some(digests)).boxed()
    }

    fn put_small(&self, to: &ServerAddress, copy: BatchedCopy) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        self.with_current_request_id().do_put_small(to.clone(), copy).boxed()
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
            let (this, from) = (self.with_current_request_id(), from.clone());
            let small = async move {
                match this.clone().do_get_small(from.clone(), BatchReadRange { blob_id, start, end }).await? {
                    Some(copy) => Ok(copy),
                    None => {
                        let _permit =
                            OptionFuture::from(this.background.as_ref().map(|limiter| limiter.acquire(from.server_id)))
                                .await;
                        this.get_unbatched(&from, blob_id, Some(start..end)).await
                    }
                }
            };
            return small.boxed();
        }
        self.get_unbatched(from, blob_id, range)
    }

    fn head(&self, server: &ServerAddress, blob_id: BlobId) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let (this, server) = (self.with_current_request_id(), server.clone());
        async move { this.do_head(server, blob_id).await }.boxed()
    }

    fn copy(&self, to: &ServerAddress, order: ServerCopyRequest) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let (this, to) = (self.with_current_request_id(), to.clone());
        async move { this.do_copy(to, order).await }.boxed()
    }

    fn verify(
        &self,
        server: &ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
        size: u64,
        bytes_per_second: Option<u64>,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let (this, server) = (self.with_current_request_id(), server.clone());
        async move { this.do_verify(server, blob_id, copy_id, size, bytes_per_second).await }.boxed()
    }

    fn delete(
        &self,
        server: &ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
    ) -> BoxFuture<'static, Result<(), BlobError>> {
        self.with_current_request_id()
            .do_delete(server.clone(), CopyDeletion { copy: (blob_id, copy_id), position: None })
            .boxed()
    }

    fn erase(
        &self,
        server: &ServerAddress,
        copy: (BlobId, CopyId),
        position: LogPosition,
    ) -> BoxFuture<'static, Result<(), BlobError>> {
        self.with_current_request_id()
            .do_delete(server.clone(), CopyDeletion { copy, position: Some(position) })
            .boxed()
    }

    fn scrub(&self, server: &ServerAddress) -> BoxFuture<'static, Result<(), BlobError>> {
        let (this, server) = (self.with_current_request_id(), server.clone());
        async move { Self::scrub(&this, &server).await }.boxed()
    }

    fn exchange_position(
        &self,
        server: &ServerAddress,
        position: LogPosition,
    ) -> BoxFuture<'static, Result<Option<LogPosition>, BlobError>> {
        position::exchange(self.clone(), server.clone(), position).boxed()
    }
}

fn blob_url(server: &ServerAddress, blob_id: BlobId) -> String {
    format!("{}/blobs/{blob_id}", server.url.trim_end_matches('/'))
}

fn from_receipt(receipt: &BlobReceipt) -> StoredCopy {
    let BlobReceipt { cluster_id, server_id, epoch, copy_id, size, sha256 } = *receipt;
    StoredCopy { cluster_id, server_id, epoch, copy_id, size, sha256 }
}
