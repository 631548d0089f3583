//! Writes a zip archive as a stream (PKWARE's APPNOTE 6.3).
//!
//! The CRC of an entry is known only after its bytes, so it goes into a data descriptor. Streaming readers such as
//! Java's `ZipInputStream` accept a descriptor only after deflated data, which marks its own end. Files are therefore
//! deflate streams of stored blocks (RFC 1951, section 3.2.4): five extra bytes per 64 KiB, and no time spent on
//! compression.

use bytes::{BufMut, Bytes};
use crc_fast::{CrcAlgorithm, Digest};

use ringmaster_domain::WallTime;

/// The most bytes in a stored deflate block, and the length of its header.
const MAX_BLOCK_BYTES: u64 = 0xffff;
const BLOCK_HEADER: u64 = 5;
/// In a 32-bit field, this value refers to the ZIP64 record.
const ZIP64_MARK: u64 = 0xffff_ffff;

const UTF8_NAME: u16 = 1 << 11;
const HAS_DESCRIPTOR: u16 = 1 << 3;
/// Unix, and version 4.5 of the format.
const MADE_BY: u16 = (3 << 8) | 45;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ZipError {
    #[error("the name of an entry is longer than 65,535 bytes")]
    LongName,
    #[error("a file's size differs from its declared size")]
    WrongSize,
}

/// An archive that is being written.
#[derive(Default)]
pub(super) struct ZipWriter {
    /// Buffered output. `taken` counts the bytes that precede it.
    pending: Vec<u8>,
    taken: u64,
    central_directory: Vec<u8>,
    entries: u64,
    open: Option<OpenZipFile>,
}

struct OpenZipFile {
    entry: ZipEntryHeader,
    crc: Digest,
    /// The bytes still to be written to the file, and to its current block.
    left: u64,
    left_in_block: u64,
}

struct ZipEntryHeader {
    name: String,
    modified_at: WallTime,
    /// `None` for a directory.
    size: Option<u64>,
    offset: u64,
}

impl ZipEntryHeader {
    /// The data blocks are followed by an empty final block.
    fn compressed_size(&self) -> u64 {
        self.size.map_or(0, |size| size + (size.div_ceil(MAX_BLOCK_BYTES) + 1) * BLOCK_HEADER)
    }

    /// Whether the data descriptor has 64-bit sizes. Java expects them only if the sizes do not fit into 32 bits.
    fn is_large(&self) -> bool {
        self.compressed_size() > ZIP64_MARK
    }

    /// Writes the fields that the local and the central header share. `zip64` holds the values of the ZIP64 extra
    /// field. Returns the extra fields, which follow the name.
    fn put_shared_fields(&self, out: &mut Vec<u8>, crc: u32, sizes: [u64; 2], zip64: &[u64]) -> Vec<u8> {
        let mut extra = Vec::new();
        if !zip64.is_empty() {
            extra.put_u16_le(0x0001);
            extra.put_u16_le(8 * zip64.len() as u16);
            zip64.iter().for_each(|value| extra.put_u64_le(*value));
        }
        if let Ok(seconds) = u32::try_from(self.modified_at.0 / 1000) {
            // The extended timestamp, with the modification time only.
            extra.put_u16_le(0x5455);
            extra.put_u16_le(5);
            extra.put_u8(1);
            extra.put_u32_le(seconds);
        }
        let (flags, method) = if self.size.is_some() { (UTF8_NAME | HAS_DESCRIPTOR, 8) } else { (UTF8_NAME, 0) };
        out.put_u16_le(if zip64.is_empty() { 20 } else { 45 });
        out.put_u16_le(flags);
        out.put_u16_le(method);
        out.put_u32_le(dos_time(self.modified_at));
        out.put_u32_le(crc);
        sizes.iter().for_each(|size| out.put_u32_le(narrow(*size)));
        out.put_u16_le(self.name.len() as u16);
        out.put_u16_le(extra.len() as u16);
        extra
    }
}

impl ZipWriter {
    /// Adds a directory, whose name ends with `/`.
    pub(super) fn add_directory(&mut self, name: &str, modified_at: WallTime) -> Result<(), ZipError> {
        let entry = self.begin(name, modified_at, None)?;
        self.list(&entry, 0);
        Ok(())
    }

    /// Starts a file. Exactly `size` bytes have to be written before [`Self::end_file`].
    pub(super) fn start_file(&mut self, name: &str, modified_at: WallTime, size: u64) -> Result<(), ZipError> {
        let entry = self.begin(name, modified_at, Some(size))?;
        self.open =
            Some(OpenZipFile { entry, crc: Digest::new(CrcAlgorithm::Crc32IsoHdlc), left: size, left_in_block: 0 });
        Ok(())
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<(), ZipError> {
        let file = self.open.as_mut().filter(|file| bytes.len() as u64 <= file.left).ok_or(ZipError::WrongSize)?;
        file.crc.update(bytes);
        while !bytes.is_empty() {
            if file.left_in_block == 0 {
                file.left_in_block = file.left.min(MAX_BLOCK_BYTES);
                put_block_header(&mut self.pending, false, file.left_in_block as u16);
            }
            let (piece, rest) = bytes.split_at(bytes.len().min(file.left_in_block as usize));
            self.pending.extend_from_slice(piece);
            file.left -= piece.len() as u64;
            file.left_in_block -= piece.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    pub(super) fn end_file(&mut self) -> Result<(), ZipError> {
        let OpenZipFile { entry, crc, .. } =
            self.open.take().filter(|file| file.left == 0).ok_or(ZipError::WrongSize)?;
        let (out, crc) = (&mut self.pending, crc.finalize() as u32);
        put_block_header(out, true, 0);
        out.put_slice(b"PK\x07\x08");
        out.put_u32_le(crc);
        for size in [entry.compressed_size(), entry.size.unwrap_or(0)] {
            if entry.is_large() { out.put_u64_le(size) } else { out.put_u32_le(narrow(size)) }
        }
        self.list(&entry, crc);
        Ok(())
    }

    /// Writes the central directory and the end records, and returns the rest of the output.
    pub(super) fn finish(mut self) -> Bytes {
        let (start, length, entries) = (self.offset(), self.central_directory.len() as u64, self.entries);
        let out = &mut self.pending;
        out.append(&mut self.central_directory);
        if start + length >= ZIP64_MARK || entries >= 0xffff {
            out.put_slice(b"PK\x06\x06");
            out.put_u64_le(44); // The length of the rest of this record.
            out.put_u16_le(MADE_BY);
            out.put_u16_le(45);
            out.put_u64_le(0); // Two disk numbers.
            [entries, entries, length, start].iter().for_each(|value| out.put_u64_le(*value));
            out.put_slice(b"PK\x06\x07");
            out.put_u32_le(0); // The disk of the record above.
            out.put_u64_le(start + length);
            out.put_u32_le(1); // The number of disks.
        }
        out.put_slice(b"PK\x05\x06");
        out.put_u32_le(0); // Two disk numbers.
        [entries; 2].iter().for_each(|count| out.put_u16_le(u16::try_from(*count).unwrap_or(u16::MAX)));
        out.put_u32_le(narrow(length));
        out.put_u32_le(narrow(start));
        out.put_u16_le(0); // No comment.
        self.take()
    }

    /// The number of bytes that [`Self::take`] would return.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn take(&mut self) -> Bytes {
        self.taken = self.offset();
        std::mem::take(&mut self.pending).into()
    }

    fn offset(&self) -> u64 {
        self.taken + self.pending.len() as u64
    }

    /// Writes the local header of an entry.
    fn begin(&mut self, name: &str, modified_at: WallTime, size: Option<u64>) -> Result<ZipEntryHeader, ZipError> {
        u16::try_from(name.len()).map_err(|_| ZipError::LongName)?;
        let entry = ZipEntryHeader { name: name.to_owned(), modified_at, size, offset: self.offset() };
        let (sizes, zip64): (_, &[u64]) = if entry.is_large() { ([ZIP64_MARK; 2], &[0, 0]) } else { ([0; 2], &[]) };
        self.pending.put_slice(b"PK\x03\x04");
        let extra = entry.put_shared_fields(&mut self.pending, 0, sizes, zip64);
        self.pending.put_slice(name.as_bytes());
        self.pending.put_slice(&extra);
        Ok(entry)
    }

    /// Adds a finished entry to the central directory.
    fn list(&mut self, entry: &ZipEntryHeader, crc: u32) {
        let (size, compressed) = (entry.size.unwrap_or(0), entry.compressed_size());
        let zip64: Vec<u64> = [size, compressed, entry.offset].into_iter().filter(|it| *it >= ZIP64_MARK).collect();
        let out = &mut self.central_directory;
        out.put_slice(b"PK\x01\x02");
        out.put_u16_le(MADE_BY);
        let extra = entry.put_shared_fields(out, crc, [compressed, size], &zip64);
        out.put_bytes(0, 6); // No comment, the first disk, no internal attributes.
        // The Unix mode, and the MS-DOS flag of a directory.
        out.put_u32_le(if entry.size.is_some() { 0o100_644 << 16 } else { (0o040_755 << 16) | 0x10 });
        out.put_u32_le(narrow(entry.offset));
        out.put_slice(entry.name.as_bytes());
        out.put_slice(&extra);
        self.entries += 1;
    }
}

fn put_block_header(out: &mut Vec<u8>, is_final: bool, length: u16) {
    out.put_u8(u8::from(is_final));
    out.put_u16_le(length);
    out.put_u16_le(!length);
}

/// A value for a 32-bit field, or the reference to the ZIP64 record.
fn narrow(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// The MS-DOS date and time, in UTC. The format covers 1980 to 2107; other times become its first day.
fn dos_time(at: WallTime) -> u32 {
    let at = i64::try_from(at.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    let at = at.map(|at| jiff::tz::Offset::UTC.to_datetime(at)).filter(|at| (1980..=2107).contains(&at.year()));
    let Some(at) = at else { return (1 << 21) | (1 << 16) };
    let fields = [(at.month(), 21), (at.day(), 16), (at.hour(), 11), (at.minute(), 5), (at.second() / 2, 0)];
    fields.iter().fold(((at.year() - 1980) as u32) << 25, |time, (value, shift)| time | ((*value as u32) << shift))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::process::Command;

    use super::*;

    const AT: WallTime = WallTime(1_700_000_000_000);

    #[test]
    fn refuses_a_file_of_another_size() {
        let mut writer = ZipWriter::default();
        writer.start_file("a", AT, 2).expect("it starts");
        assert_eq!(writer.write(b"abc"), Err(ZipError::WrongSize));
        writer.write(b"a").expect("it fits");
        assert_eq!(writer.end_file(), Err(ZipError::WrongSize));
    }

    /// The entries lie behind a hole of 5 GiB, so that their offsets need ZIP64.
    #[test]
    fn python_reads_entries_of_any_block_count_beyond_4_gib() {
        const HOLE: u64 = 5 << 30;
        let mut writer = ZipWriter { taken: HOLE, ..ZipWriter::default() };
        writer.add_directory("ä/", AT).expect("it is added");
        for size in [0, 1, MAX_BLOCK_BYTES - 1, MAX_BLOCK_BYTES, MAX_BLOCK_BYTES + 1, 3 * MAX_BLOCK_BYTES] {
            writer.start_file(&format!("ä/{size}"), AT, size).expect("it starts");
            let bytes: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            bytes.chunks(50_000).for_each(|piece| writer.write(piece).expect("it fits"));
            writer.end_file().expect("it is complete");
        }
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().write_all_at(&writer.finish(), HOLE).expect("it is written");
        let script = "import sys, zipfile\n\
                      archive = zipfile.ZipFile(sys.argv[1])\n\
                      folder, *files = archive.infolist()\n\
                      assert folder.is_dir() and len(files) == 6 and folder.date_time == (2023, 11, 14, 22, 13, 20)\n\
                      for it in files: assert archive.read(it) == bytes(at % 251 for at in range(int(it.filename[2:])))";
        let output = Command::new("python3").args(["-c", script]).arg(file.path()).output().expect("python3 runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
