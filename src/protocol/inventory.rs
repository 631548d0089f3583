//! The inventory reports that a file server sends to any directory node.
//!
//! The server reports its copies in ranges of about a thousand. For each range it first sends a checksum
//! (`POST /inventory/sum`), and lists the copies (`POST /inventory`) only if that differs from the index.
//!
//! A report states that the server holds exactly the listed items in a *range* of blob ids. The same type therefore
//! reports single copies: in the range of one blob, an item without `copy` means that the copy is damaged, and no item
//! means that it is missing.

use serde::{Deserialize, Serialize};

use super::blob::InventoryItem;
use ringmaster_types::{BlobId, Epoch, ServerId};

/// Body of `POST /inventory`. A server whose epoch differs from the directory's is refused, and registers again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryReport {
    pub server_id: ServerId,
    pub epoch: Epoch,
    /// The exclusive start of the range; unbounded if absent.
    #[serde(default)]
    pub after: Option<BlobId>,
    /// The inclusive end of the range; unbounded if absent.
    #[serde(default)]
    pub through: Option<BlobId>,
    /// The file server's wall clock when it listed the items, in milliseconds since the Unix epoch. Their ages are thus
    /// measured by one clock.
    pub now_wall_ms: u64,
    /// In ascending order of blob ids, at most [`super::blob::MAX_INVENTORY_ITEMS`].
    pub items: Vec<InventoryItem>,
}

impl InventoryReport {
    /// The `after` of the range that contains only `blob_id`.
    pub const fn before(blob_id: BlobId) -> Option<BlobId> {
        match blob_id.0.checked_sub(1) {
            Some(before) => Some(BlobId(before)),
            None => None,
        }
    }
}

/// Body of `POST /inventory/sum`: the count and checksum of the server's copies in a range. Like [`InventoryReport`],
/// it is refused if its epoch differs from the directory's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventorySum {
    pub server_id: ServerId,
    pub epoch: Epoch,
    /// As in [`InventoryReport`].
    #[serde(default)]
    pub after: Option<BlobId>,
    #[serde(default)]
    pub through: Option<BlobId>,
    pub copies: u64,
    /// The checksum of the copies, as `CopySum` computes it. It is sent as 32 hexadecimal digits.
    #[serde(with = "hexadecimal")]
    pub sum: u128,
}

/// Encodes a `u128` as a string, because it is too large for a JSON number.
mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(sum: &u128, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{sum:032x}"))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
        let text = String::deserialize(deserializer)?;
        u128::from_str_radix(&text, 16).map_err(de::Error::custom)
    }
}

/// The response of `POST /inventory/sum`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventorySumResponse {
    /// The sum matches the index, so the range need not be listed.
    pub agrees: bool,
}

/// The response of `POST /inventory`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryResponse {
    /// The number of unreferenced copies that were listed as garbage.
    #[serde(default)]
    pub orphans: u32,
    /// The number of repairs that this report caused.
    #[serde(default)]
    pub owed: u32,
    /// The comparison stopped at this blob, and the server must report the rest at once. `None` if the whole report was
    /// compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<BlobId>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_one_blob_has_a_range_of_one() {
        assert_eq!(InventoryReport::before(BlobId(8)), Some(BlobId(7)));
        assert_eq!(InventoryReport::before(BlobId(0)), None);
    }

    #[test]
    fn sum_round_trips() {
        let (server_id, epoch) = (ServerId(2), Epoch(4));
        for sum in [0, 7, u128::MAX] {
            let sent = InventorySum { server_id, epoch, after: None, through: Some(BlobId(1)), copies: 3, sum };
            let text = serde_json::to_string(&sent).expect("serializes");
            assert_eq!(serde_json::from_str::<InventorySum>(&text).expect("parses"), sent, "{text}");
        }
    }

    #[test]
    fn ids_use_their_standard_format() {
        let item = InventoryItem { blob_id: BlobId(8), size: 3, copy: None };
        let report = InventoryReport {
            server_id: ServerId(2),
            epoch: Epoch(4),
            after: InventoryReport::before(BlobId(8)),
            through: Some(BlobId(8)),
            now_wall_ms: 5,
            items: vec![item],
        };
        let text = serde_json::to_string(&report).expect("serializes");
        assert!(
            text.starts_with("{\"server_id\":2,\"epoch\":4,\"after\":\"00000000000000000000000000000007\""),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<InventoryReport>(&text).expect("parses"), report);
    }
}
