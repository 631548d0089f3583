//! Reads small copies from a file server's packs without using its index. This is an independent parser of the format
//! in `src/fileserver/store/packs`.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::{files_below, sha256, trailer};

const HEADER_BYTES: usize = 92;

/// A packed copy and its position in a segment file.
pub struct ScannedPackCopy {
    pub file: PathBuf,
    pub content: Range<usize>,
    pub bytes: Vec<u8>,
    copy_id: [u8; 16],
}

/// The copies that are stored and not deleted, by the id of their blob.
pub fn packed_below(data_dir: &Path) -> BTreeMap<String, ScannedPackCopy> {
    let mut segments = files_below(&data_dir.join("packs"));
    segments.retain(|file| file.parent().is_some_and(|dir| !dir.ends_with("index")));
    segments.sort();
    let mut copies: BTreeMap<String, ScannedPackCopy> = BTreeMap::new();
    for file in segments {
        // A segment that was removed meanwhile counts as empty.
        let segment = fs::read(&file).unwrap_or_default();
        let mut at = 0;
        while segment.get(at..at + 4) == Some(b"RMpk") && at + HEADER_BYTES <= segment.len() {
            let number = |from| u32::from_be_bytes(segment[at + from..at + from + 4].try_into().expect("four bytes"));
            let (kind, content) = (number(4), at + HEADER_BYTES..at + HEADER_BYTES + number(8) as usize);
            let blob_id = hex::encode(&segment[at + 12..at + 28]);
            let copy_id: [u8; 16] = segment[at + 28..at + 44].try_into().expect("sixteen bytes");
            let Some(bytes) = segment.get(content.clone()) else { break };
            at = content.end;
            let same = copies.get(&blob_id).is_none_or(|existing| existing.copy_id == copy_id);
            match kind {
                3 if same => _ = copies.remove(&blob_id),
                1 | 2 if same || kind == 1 => {
                    _ = copies.insert(
                        blob_id,
                        ScannedPackCopy { file: file.clone(), content, bytes: bytes.to_vec(), copy_id },
                    );
                }
                _ => {}
            }
        }
    }
    copies
}

impl super::Cluster {
    /// Every blob on the disks: server position, blob id, SHA-256 of its bytes.
    pub fn blobs_on_disks(&self) -> Vec<(usize, String, String)> {
        let mut found = Vec::new();
        for (at, server) in self.servers.iter().enumerate() {
            for file in files_below(&server.data.join("blobs")) {
                let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
                // Skip files that are deleted during the scan.
                if name.len() == 32
                    && let Ok(bytes) = fs::read(&file)
                {
                    // A file without a trailer gets an empty digest, which matches no blob.
                    found.push((at, name, trailer::blob_in(&bytes).map(sha256).unwrap_or_default()));
                }
            }
            let packed = packed_below(&server.data);
            found.extend(packed.into_iter().map(|(blob_id, copy)| (at, blob_id, sha256(&copy.bytes))));
        }
        found
    }
}
