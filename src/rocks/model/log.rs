//! The format of the write-ahead log: a header, then one record for each batch.
//!
//! A record is a checksum, a length and a payload. The header is a record whose payload says how many bytes of the log
//! are known to be durable. An invalid record beyond that point is an interrupted write and is ignored; one before it
//! is damage.

use std::io::{self, ErrorKind};
use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};

use super::tables::{ModelAction, ModelBatch, ModelChange, ModelSnapshot};

/// The checksum and the length.
const FRAME_BYTES: usize = 8;
const HEADER_BYTES: usize = FRAME_BYTES + size_of::<u64>();

pub(super) fn header(durable_length: u64) -> Vec<u8> {
    framed(|payload| payload.put_u64(durable_length))
}

pub(super) fn record(batch: &ModelBatch) -> Vec<u8> {
    framed(|payload| {
        for change in &batch.0 {
            payload.put_u8(change.action as u8);
            for field in [&change.table, &change.key, &change.operand] {
                payload.put_u32(field.len() as u32);
                payload.put_slice(field);
            }
        }
    })
}

/// A complete log that holds these rows.
pub(super) fn compacted(rows: &ModelSnapshot) -> Vec<u8> {
    let record = record(&rows.to_batch());
    [header((HEADER_BYTES + record.len()) as u64), record].concat()
}

/// Applies all records before the first invalid one.
pub(super) fn replay(mut log: Bytes) -> io::Result<ModelSnapshot> {
    let damaged = || io::Error::new(ErrorKind::InvalidData, "Corruption: the write-ahead log is damaged");
    let length = log.len();
    let durable_length = next_payload(&mut log).and_then(|mut header| header.try_get_u64().ok()).ok_or_else(damaged)?;
    let mut rows = ModelSnapshot::default();
    while let Some(payload) = next_payload(&mut log) {
        rows.apply(decode(payload).ok_or_else(damaged)?);
    }
    if ((length - log.len()) as u64) < durable_length { Err(damaged()) } else { Ok(rows) }
}

/// Returns the log without the batches that `pick` selects. The first batch, which holds the rows from when the
/// database was opened, is always kept and is not counted.
pub(super) fn without(mut log: Bytes, pick: impl FnOnce(usize) -> Range<usize>) -> Vec<u8> {
    let mut payloads: Vec<Bytes> = std::iter::from_fn(|| next_payload(&mut log)).skip(1).collect();
    let lost = pick(payloads.len().saturating_sub(1));
    if !lost.is_empty() {
        payloads.drain(lost.start + 1..=lost.end);
    }
    let records: Vec<u8> = payloads.iter().flat_map(|kept| framed(|payload| payload.put_slice(kept))).collect();
    [header((HEADER_BYTES + records.len()) as u64), records].concat()
}

fn framed(fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut record = Vec::with_capacity(512);
    record.put_bytes(0, FRAME_BYTES);
    fill(&mut record);
    let length = (record.len() - FRAME_BYTES) as u32;
    record[4..FRAME_BYTES].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&record[4..]);
    record[..4].copy_from_slice(&checksum.to_be_bytes());
    record
}

/// Consumes the next record if it is valid.
fn next_payload(log: &mut Bytes) -> Option<Bytes> {
    let mut frame = log.get(..FRAME_BYTES)?;
    let (checksum, end) = (frame.get_u32(), FRAME_BYTES + frame.get_u32() as usize);
    (crc32c::crc32c(log.get(4..end)?) == checksum).then(|| log.split_to(end).slice(FRAME_BYTES..))
}

fn decode(mut payload: Bytes) -> Option<ModelBatch> {
    let mut batch = ModelBatch::default();
    while let Ok(action) = payload.try_get_u8() {
        let action = [ModelAction::Put, ModelAction::Delete, ModelAction::DeleteRange]
            .into_iter()
            .find(|it| *it as u8 == action)?;
        let mut field = || {
            let length = payload.try_get_u32().ok()? as usize;
            (length <= payload.len()).then(|| payload.split_to(length))
        };
        batch.0.push(ModelChange { action, table: field()?, key: field()?, operand: field()? });
    }
    Some(batch)
}
