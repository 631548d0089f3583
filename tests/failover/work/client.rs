//! A REST client of the workload, which chooses, sends and records random operations.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ringmaster::client::{
    ClientError, Directory, ErrorKind, Page, ReadOptions, Source, UpdateOptions, WriteOptions, etag,
};
use ringmaster::protocol::api::{Delete, FileName, Locked, Move, Stat};
use ringmaster::protocol::problem::Code;
use ringmaster::protocol::versions::Copy;

use crate::history::{Act, Moment, NAMES, Op, Outcome, Refusal, SLOTS, Seen, Tag};
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{noise, sha256};

use super::{CLIENTS_PER_GROUP, EXTENT, MAX_PLACES, WorkloadState};

/// Lock lifetimes in milliseconds, short enough that some locks expire.
const TTLS: [u64; 4] = [1_000, 1_000, 1_500, 3_000];
/// Maximum retries when an impatient client repeats a change of unknown outcome with the same idempotency key.
const MAX_RETRIES: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Part of the client's error message for a rejection that follows an attempt of unknown outcome.
const REJECTED_AFTER_UNKNOWN: &str = "may have made the change; the last attempt failed:";
const MAX_SMALL_BYTES: usize = 3_000;
/// One file in this many is large: its body is streamed through followers, and withheld on a retry.
const LARGE_ONE_IN: u64 = 20;
const MIN_LARGE_BYTES: usize = 200_000;
const MAX_LARGE_BYTES: usize = 400_000;
/// One large file in this many has several extents.
const MULTI_EXTENT_ONE_IN: u64 = 10;

pub(super) struct WorkloadClient {
    number: usize,
    group: usize,
    shared: Arc<WorkloadState>,
    /// A patient client has one handle for all nodes, and an impatient client one per node.
    directories: Vec<Directory>,
    patient: bool,
    dice: TestRng,
    sequence: u64,
    /// The last observed state of each file, by place and slot.
    seen: HashMap<(u32, usize), Seen>,
    /// The locks that this client has taken. They may have expired.
    held: HashMap<(u32, usize), HeldLock>,
}

#[derive(Clone)]
struct HeldLock {
    fence: u64,
    text: String,
}

/// The parts of a request that the history does not record.
#[derive(Clone, Default)]
pub(super) struct RequestPayload {
    bytes: Bytes,
    token: Option<String>,
}

pub(super) struct RequestResult {
    pub(super) outcome: Outcome,
    /// The token of a granted lock.
    token: Option<String>,
    /// The error message, unless the request succeeded or got an expected rejection.
    pub(super) failure: Option<String>,
}

impl WorkloadClient {
    pub(super) fn new(number: usize, shared: &Arc<WorkloadState>, directories: Vec<Directory>) -> Self {
        let patient = number < shared.patient.len();
        let group = if patient { number / CLIENTS_PER_GROUP } else { number - shared.patient.len() };
        Self {
            number,
            group: group % shared.groups.len(),
            shared: Arc::clone(shared),
            directories,
            patient,
            dice: TestRng::new(shared.seed ^ (number as u64) << 40),
            sequence: 0,
            seen: HashMap::new(),
            held: HashMap::new(),
        }
    }

    pub(super) async fn run(mut self) {
        self.succeeded();
        while !self.shared.stop.load(Ordering::Relaxed) {
            self.one_request().await;
            tokio::time::sleep(Duration::from_micros(self.dice.below(self.shared.max_pause_us))).await;
        }
    }

    async fn one_request(&mut self) {
        let place = self.place();
        let (act, payload) = self.choose(place);
        let invoked = self.shared.record.now();
        let result = self.send_with_retries(place, &act, &payload).await;
        let returned = self.shared.record.now();
        self.observe(place, &act, &result);
        let outcome = result.outcome;
        let client = u32::try_from(self.number).expect("few clients");
        self.shared.record.add(Op { client, place, act, invoked, returned, outcome });
    }

    /// The group's current place, or occasionally a recent one, to check that it has lost nothing.
    fn place(&mut self) -> u32 {
        let place = self.shared.place(self.group);
        let number = place % MAX_PLACES;
        if number > 0 && self.dice.below(40) == 0 {
            return place - 1 - self.dice.below(u64::from(number.min(5))) as u32;
        }
        place
    }

    /// Sends a request with the retry policy of this kind of client.
    async fn send_with_retries(&mut self, place: u32, act: &Act, payload: &RequestPayload) -> RequestResult {
        if self.patient {
            return send(&self.shared, &self.directories[0], place, act, Some(payload)).await;
        }
        let key = format!("{}-{}-{}", self.shared.root, self.number, self.sequence);
        let mut result = self.send_to_random_node(place, act, payload, &key).await;
        if result.outcome == Outcome::Unknown && act.changes() && self.dice.below(2) == 0 {
            for _ in 0..MAX_RETRIES {
                tokio::time::sleep(RETRY_INTERVAL).await;
                let retry = self.send_to_random_node(place, act, payload, &key).await;
                // A retry without effect does not prove that the first attempt had none.
                if !matches!(retry.outcome, Outcome::Unknown | Outcome::NotDone) {
                    result = retry;
                    break;
                }
            }
        } else if matches!(result.outcome, Outcome::File(_)) && act.changes() && self.dice.below(10) == 0 {
            let retry = self.send_to_random_node(place, act, payload, &key).await;
            if !matches!(retry.outcome, Outcome::Unknown | Outcome::NotDone) && retry.outcome != result.outcome {
                self.shared.violations.lock().push(format!(
                    "the same Idempotency-Key {key} got another answer: {act:?} in place {place} had {:?} and then {:?}",
                    result.outcome, retry.outcome
                ));
            }
        }
        result
    }

    async fn send_to_random_node(
        &mut self,
        place: u32,
        act: &Act,
        payload: &RequestPayload,
        key: &str,
    ) -> RequestResult {
        let node = self.dice.pick(self.directories.len());
        let directory = self.directories[node].clone().with_key(key);
        send(&self.shared, &directory, place, act, Some(payload)).await
    }

    /// Updates the counters and the client's view of files and locks. The caller records the history.
    fn observe(&mut self, place: u32, act: &Act, result: &RequestResult) {
        let shared = Arc::clone(&self.shared);
        match &result.outcome {
            Outcome::Unknown if act.changes() => {
                shared.groups[self.group].unknown.fetch_add(1, Ordering::Relaxed);
            }
            Outcome::Unknown | Outcome::NotDone => {}
            _ => self.succeeded(),
        }
        if let Some(failure) = &result.failure
            && self.patient
        {
            shared.failed.lock().push(format!("client {}: {act:?} in place {place}: {failure}", self.number));
        }
        match (act, &result.outcome) {
            (
                Act::Write { slot, .. } | Act::Update { slot, .. } | Act::Read { slot } | Act::Stat { slot },
                Outcome::File(seen) | Outcome::Stat(seen, _),
            ) => {
                self.seen.insert((place, *slot), *seen);
            }
            (Act::Write { slot, .. }, Outcome::Refused(Refusal::Exists)) => {
                // The file exists, in an unknown version.
                self.seen.entry((place, *slot)).or_insert(Seen { id: 0, version: 0, tag: 0 });
            }
            (
                Act::Update { slot, .. } | Act::Read { slot } | Act::Stat { slot } | Act::Delete { slot, .. },
                Outcome::Refused(Refusal::NotFound) | Outcome::Done,
            ) => {
                self.seen.remove(&(place, *slot));
            }
            (Act::Lock { slot, .. }, Outcome::Fence(fence)) => {
                let text = result.token.clone().expect("a lock has a token");
                self.held.insert((place, *slot), HeldLock { fence: *fence, text });
            }
            _ => {}
        }
        let spent = |token: &HeldLock| match act {
            Act::Unlock { token: fence } => *fence == token.fence,
            Act::Renew { token: fence, .. } => *fence == token.fence && !result.outcome.is_success(),
            _ => false,
        };
        self.held.retain(|_, token| !spent(token));
        // Bounds the memory used for old places.
        if self.seen.len() > 200 {
            self.seen.clear();
            self.held.clear();
        }
    }

    fn succeeded(&self) {
        if let Some(patient) = self.shared.patient.get(self.number) {
            patient.successes.fetch_add(1, Ordering::Relaxed);
            patient.success_times.lock().push(self.shared.record.now());
        }
    }

    fn choose(&mut self, place: u32) -> (Act, RequestPayload) {
        self.sequence += 1;
        let mut slot = self.dice.pick(SLOTS);
        if self.dice.below(2) == 0
            && let Some((_, locked)) = self.held.keys().find(|(at, _)| *at == place)
        {
            slot = *locked;
        }
        let seen = self.seen.get(&(place, slot)).copied();
        let held = self.held.get(&(place, slot)).cloned();
        let kind = self.dice.below(100);
        let act = match (kind, &held) {
            (0..22, _) => Act::Read { slot },
            (22..34, _) => Act::Stat { slot },
            (34..42, _) => Act::List,
            (42..80, _) => return self.store(slot, seen, held),
            (80..85, _) => Act::Delete { slot, token: held.as_ref().map(|token| token.fence) },
            (85 | 86, _) => Act::Copy { from: slot, to: (slot + 1) % SLOTS },
            (87..89, _) => {
                let to = (slot + 1) % SLOTS;
                Act::Move { from: slot, to, token: held.as_ref().map(|token| token.fence) }
            }
            (89..91, Some(token)) => Act::Renew { token: token.fence, ttl: self.ttl() },
            // Some locks are left to expire.
            (91..98, Some(token)) => Act::Unlock { token: token.fence },
            (89..93, None) => Act::Lock { slot, ttl: self.ttl() },
            _ => Act::Read { slot },
        };
        (act, RequestPayload { bytes: Bytes::new(), token: held.map(|token| token.text) })
    }

    fn ttl(&mut self) -> Moment {
        TTLS[self.dice.pick(TTLS.len())] * 1_000
    }

    /// Creates the file if it was last seen absent, and otherwise updates it. One time in eight it does the opposite.
    fn store(&mut self, slot: usize, seen: Option<Seen>, held: Option<HeldLock>) -> (Act, RequestPayload) {
        let (bytes, tag) = content(&mut self.dice, &self.shared, self.number, self.sequence);
        let surprise = self.dice.below(8) == 0;
        if seen.is_none() != surprise {
            return (Act::Write { slot, tag }, RequestPayload { bytes, token: None });
        }
        let named = seen.filter(|seen| seen.id > 0 && self.dice.below(3) == 0);
        let held = held.filter(|_| self.dice.below(10) > 0);
        let if_match = named.map(|seen| (seen.id, seen.version));
        let token = held.as_ref().map(|token| token.fence);
        (Act::Update { slot, tag, if_match, token }, RequestPayload { bytes, token: held.map(|token| token.text) })
    }
}

/// Generates content that is unique to this change, and its tag.
pub(super) fn content(dice: &mut TestRng, shared: &WorkloadState, number: usize, sequence: u64) -> (Bytes, Tag) {
    let mut bytes = format!("{} {number} {sequence}\n", shared.root).into_bytes();
    let length = match dice.below(LARGE_ONE_IN) {
        0 if dice.below(MULTI_EXTENT_ONE_IN) == 0 => EXTENT + dice.pick(EXTENT + EXTENT / 2),
        0 => MIN_LARGE_BYTES + dice.pick(MAX_LARGE_BYTES - MIN_LARGE_BYTES),
        _ => dice.pick(MAX_SMALL_BYTES),
    };
    bytes.extend(noise(sequence, length));
    let tag = tag_of(&sha256(&bytes));
    (bytes.into(), tag)
}

/// Sends one request with the CLI's client library.
pub(super) async fn send(
    shared: &WorkloadState,
    directory: &Directory,
    place: u32,
    act: &Act,
    payload: Option<&RequestPayload>,
) -> RequestResult {
    let payload = payload.cloned().unwrap_or_default();
    let mut token = None;
    let result = perform(shared, directory, place, act, payload, &mut token).await;
    let (outcome, failure) = match result {
        Ok(outcome) => (outcome, None),
        Err(error) => classify_error(shared, place, act, &error),
    };
    RequestResult { outcome, token, failure }
}

async fn perform(
    shared: &WorkloadState,
    directory: &Directory,
    place: u32,
    act: &Act,
    payload: RequestPayload,
    granted_token: &mut Option<String>,
) -> Result<Outcome, ClientError> {
    let path = |slot: &usize| shared.path(place, *slot);
    let file = |slot: &usize| name(path(slot));
    let milliseconds = |ttl: &Moment| Some(Duration::from_micros(*ttl));
    let mut fence = |locked: Locked| {
        *granted_token = Some(locked.lock_token);
        Outcome::Fence(locked.fence)
    };
    let token = payload.token;
    Ok(match act {
        Act::Write { slot, .. } => {
            let stat = directory.write(&file(slot), Source::bytes(payload.bytes), WriteOptions::default()).await?;
            Outcome::File(seen(&stat))
        }
        Act::Update { slot, if_match, .. } => {
            let if_match = if_match.map(|(id, version)| etag(id, version));
            let options = UpdateOptions { lock_token: token, if_match, ..UpdateOptions::default() };
            Outcome::File(seen(&directory.update(&file(slot), Source::bytes(payload.bytes), options).await?))
        }
        Act::Put { .. } => unreachable!("it comes by other doors alone"),
        Act::Delete { slot, .. } => {
            directory
                .delete(&Delete {
                    file: file(slot),
                    recursive: false,
                    permanently: false,
                    break_locks: false,
                    lock_token: token,
                })
                .await?;
            Outcome::Done
        }
        Act::Move { from, to, .. } => {
            let (from, to) = (path(from), path(to));
            Outcome::File(seen(
                &directory.rename(&Move { from, to, owner: None, lock_token: token, break_locks: false }).await?,
            ))
        }
        Act::Copy { from, to } => {
            let copy = Copy { file: file(from), to: path(to), to_owner: None, replace: false };
            Outcome::File(seen(&directory.copy(&copy).await?))
        }
        Act::Lock { slot, ttl } => fence(directory.lock(&file(slot), milliseconds(ttl)).await?),
        Act::Renew { ttl, .. } => fence(directory.renew(&token.unwrap_or_default(), milliseconds(ttl)).await?),
        Act::Unlock { .. } => {
            directory.unlock(&token.unwrap_or_default()).await?;
            Outcome::Done
        }
        Act::Read { slot } => {
            let mut bytes = Vec::new();
            let read = directory.read(&file(slot), &ReadOptions::default(), &mut bytes).await?;
            let etag = read.head.etag.unwrap_or_default();
            let (id, version) = parse_etag(&etag).unwrap_or_else(|| panic!("{etag} is no etag"));
            Outcome::File(Seen { id, version, tag: tag_of(&sha256(&bytes)) })
        }
        Act::Stat { slot } => {
            let stat = directory.stat(&file(slot)).await?;
            Outcome::Stat(seen(&stat), stat.lock.map(|lock| lock.fence))
        }
        Act::List => {
            let page = directory.list(&name(shared.directory(place)), &Page::default()).await?;
            let mut rows = [None; SLOTS];
            for stat in page.files {
                let slot = NAMES.iter().position(|name| stat.path.ends_with(&format!("/{name}")));
                match slot.and_then(|slot| rows.get_mut(slot)) {
                    Some(row @ None) => *row = Some((seen(&stat), stat.lock.as_ref().map(|lock| lock.fence))),
                    _ => shared.violations.lock().push(format!("a listing of place {place} has {} in it", stat.path)),
                }
            }
            Outcome::Listing(rows)
        }
    })
}

/// Maps an error to an outcome, with a message unless the error is expected.
fn classify_error(shared: &WorkloadState, place: u32, act: &Act, error: &ClientError) -> (Outcome, Option<String>) {
    let message = Some(error.to_string());
    let report_unexpected = |why: &str| shared.violations.lock().push(format!("{act:?} in place {place} got {why}"));
    match error.kind() {
        ErrorKind::Refused(problem) => match error.code() {
            Some(Code::NotFound) => (Outcome::Refused(Refusal::NotFound), None),
            Some(Code::AlreadyExists) => (Outcome::Refused(Refusal::Exists), None),
            Some(Code::Locked) => (Outcome::Refused(Refusal::Locked), None),
            // For a read, a conflict means that the file was replaced meanwhile.
            Some(Code::VersionConflict) if act.changes() => (Outcome::Refused(Refusal::Conflict), None),
            Some(Code::VersionConflict) => (Outcome::NotDone, None),
            // Any other rejection is a violation, regardless of faults.
            _ => {
                report_unexpected(&format!("{} {}: {error}", problem.status, problem.code));
                (if problem.status >= 500 { Outcome::Unknown } else { Outcome::NotDone }, message)
            }
        },
        ErrorKind::Unavailable => (Outcome::NotDone, message),
        ErrorKind::OutcomeUnknown { .. } => {
            // An unexpected rejection after an attempt of unknown outcome.
            if error.to_string().contains(REJECTED_AFTER_UNKNOWN) {
                report_unexpected(&error.to_string());
            }
            (Outcome::Unknown, message)
        }
        ErrorKind::Local(_) if error.to_string().contains("replaced during the download") => (Outcome::NotDone, None),
        ErrorKind::Usage | ErrorKind::Local(_) => {
            report_unexpected(&error.to_string());
            (Outcome::Unknown, message)
        }
    }
}

fn name(path: String) -> FileName {
    FileName { path: Some(path), ..FileName::default() }
}

fn seen(stat: &Stat) -> Seen {
    let tag = stat.sha256.as_deref().map(tag_of).expect("a file has a digest");
    Seen { id: stat.file_id, version: stat.version.expect("a file has a version"), tag }
}

/// Parses a REST or WebDAV ETag into the file's id and version.
pub(super) fn parse_etag(etag: &str) -> Option<(u64, u64)> {
    let (id, version) = etag.trim_matches('"').split_once('-')?;
    // The MD5 in an S3 ETag is longer than any id.
    Some((id.parse().ok().filter(|_| id.len() < 32)?, version.parse().ok()?))
}

/// The first eight bytes of a hexadecimal digest.
pub(super) fn tag_of(sha256: &str) -> Tag {
    sha256.get(..16).and_then(|digits| Tag::from_str_radix(digits, 16).ok()).expect("64 hexadecimal digits")
}
