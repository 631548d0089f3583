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
pub fn issue_pass(cluster: &ClusterSecret, access_key: AccessKey, now_ms: u64) -> String {
    let expires_ms = now_ms.saturating_add(LIFETIME_MS);
    let mac = cluster.mac(PURPOSE, &[&access_key.0.to_be_bytes(), &expires_ms.to_be_bytes()]);
    format!("{expires_ms}.{}", hex::encode(mac))
}

/// Whether a pass is for this link and has not expired.
pub fn verify_pass(cluster: &ClusterSecret, access_key: AccessKey, cookie: &str, now_ms: u64) -> bool {
    let Some((expires_ms, mac)) = cookie.split_once('.') else { return false };
    let (Ok(expires_ms), Ok(mac)) = (expires_ms.parse::<u64>(), hex::decode(mac)) else { return false };
    now_ms < expires_ms && cluster.verify(PURPOSE, &[&access_key.0.to_be_bytes(), &expires_ms.to_be_bytes()], &mac)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_is_for_one_link_and_one_hour() {
        let (cluster, key) = (ClusterSecret::from_bytes([1; 32]), AccessKey(7));
        let cookie = issue_pass(&cluster, key, 1000);
        assert!(verify_pass(&cluster, key, &cookie, 1000) && verify_pass(&cluster, key, &cookie, 999 + LIFETIME_MS));
        assert!(!verify_pass(&cluster, key, &cookie, 1000 + LIFETIME_MS));
        assert!(!verify_pass(&cluster, AccessKey(8), &cookie, 1000));
        assert!(!verify_pass(&ClusterSecret::from_bytes([2; 32]), key, &cookie, 1000));
        let (_, mac) = cookie.split_once('.').expect("it has two parts");
        for other in ["", ".", "9.", &format!("9999999999999.{mac}"), &format!("x.{mac}")] {
            assert!(!verify_pass(&cluster, key, other, 1000), "{other}");
        }
    }
}
