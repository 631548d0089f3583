//! The *pass* is a signed cookie that admits a visitor to a link with a password or a download limit.
//!
//! It does not identify the visitor and is not stored; any node can verify it. It is valid for an hour, during which
//! the visitor is neither asked for the password nor counted again.

use super::secret::ClusterSecret;
use ringmaster_types::AccessKey;

/// The name of the cookie.
pub const COOKIE: &str = "ringmaster-link";
/// The lifetime of a pass, in milliseconds.
pub const LIFETIME_MS: u64 = 60 * 60 * 1000;

const PURPOSE: &str = "pass of a link";

/// Creates a pass for a link. `now_ms` is the cluster's agreed time.
pub fn pass(cluster: &ClusterSecret, access_key: AccessKey, now_ms: u64) -> String {
    let ends_ms = now_ms.saturating_add(LIFETIME_MS);
    let mac = cluster.mac(PURPOSE, &[&access_key.0.to_be_bytes(), &ends_ms.to_be_bytes()]);
    format!("{ends_ms}.{}", hex::encode(mac))
}

/// Whether a pass is for this link and has not expired.
pub fn is_pass(cluster: &ClusterSecret, access_key: AccessKey, shown: &str, now_ms: u64) -> bool {
    let Some((ends_ms, mac)) = shown.split_once('.') else { return false };
    let (Ok(ends_ms), Ok(mac)) = (ends_ms.parse::<u64>(), hex::decode(mac)) else { return false };
    now_ms < ends_ms && cluster.verify(PURPOSE, &[&access_key.0.to_be_bytes(), &ends_ms.to_be_bytes()], &mac)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_is_for_one_link_and_one_hour() {
        let (cluster, key) = (ClusterSecret::from_bytes([1; 32]), AccessKey(7));
        let shown = pass(&cluster, key, 1000);
        assert!(is_pass(&cluster, key, &shown, 1000) && is_pass(&cluster, key, &shown, 999 + LIFETIME_MS));
        assert!(!is_pass(&cluster, key, &shown, 1000 + LIFETIME_MS));
        assert!(!is_pass(&cluster, AccessKey(8), &shown, 1000));
        assert!(!is_pass(&ClusterSecret::from_bytes([2; 32]), key, &shown, 1000));
        let (_, mac) = shown.split_once('.').expect("it has two parts");
        for other in ["", ".", "9.", &format!("9999999999999.{mac}"), &format!("x.{mac}")] {
            assert!(!is_pass(&cluster, key, other, 1000), "{other}");
        }
    }
}
