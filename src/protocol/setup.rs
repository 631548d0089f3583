//! The setup code, which proves ownership of a new cluster and creates its first account.
//!
//! It is derived from the cluster secret, so every node shows the same code, nothing is stored, and any holder of the
//! secret can compute it. Its twenty symbols of Crockford's alphabet have 100 bits, too many to guess.

use std::fmt;

use subtle::ConstantTimeEq as _;

use super::secret::ClusterSecret;

const LABEL: &str = "setup code";
/// Omits the easily confused letters I, L, O and U.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const LENGTH: usize = 20;
const GROUP: usize = 5;

/// The code that a cluster prints at its first start. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct SetupCode([u8; LENGTH]);

impl SetupCode {
    pub fn of(secret: &ClusterSecret) -> Self {
        Self::from_mac(&secret.mac(LABEL, &[]))
    }

    /// Builds a code in the same format from any MAC.
    pub fn from_mac(mac: &[u8; 32]) -> Self {
        Self(std::array::from_fn(|at| ALPHABET[usize::from(mac[at] & 31)]))
    }

    /// Parses a code as a person types it; `None` if it is malformed.
    pub fn read(text: &str) -> Option<Self> {
        normalize(text)
            .as_slice()
            .try_into()
            .ok()
            .filter(|code: &[u8; LENGTH]| code.iter().all(|byte| ALPHABET.contains(byte)))
            .map(Self)
    }

    /// Compares typed text with this code in constant time. Case, spaces and dashes are ignored; O reads as 0, and I
    /// and L as 1.
    pub fn is(&self, text: &str) -> bool {
        let read = normalize(text);
        read.len() == LENGTH && bool::from(self.0.as_slice().ct_eq(&read))
    }
}

fn normalize(text: &str) -> Vec<u8> {
    let read = text.bytes().filter(|byte| !matches!(byte, b'-' | b' ')).take(LENGTH + 1);
    read.map(|byte| byte.to_ascii_uppercase()).map(canonical_symbol).collect()
}

fn canonical_symbol(byte: u8) -> u8 {
    match byte {
        b'O' => b'0',
        b'I' | b'L' => b'1',
        other => other,
    }
}

/// In groups of five.
impl fmt::Display for SetupCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, byte) in self.0.iter().enumerate() {
            let dash = if at > 0 && at % GROUP == 0 { "-" } else { "" };
            write!(f, "{dash}{}", char::from(*byte))?;
        }
        Ok(())
    }
}

impl fmt::Debug for SetupCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SetupCode(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_deterministic_and_parsed_leniently() {
        let secret = ClusterSecret::from_bytes([7; 32]);
        let code = SetupCode::of(&secret);
        let text = code.to_string();
        assert_eq!(text, SetupCode::of(&secret).to_string());
        assert_eq!((text.len(), text.matches('-').count()), (23, 3), "{text}");
        for written in [text.clone(), text.to_lowercase(), text.replace('-', ""), text.replace('0', "o")] {
            assert!(code.is(&written), "{written}");
        }
        let other = SetupCode::of(&ClusterSecret::from_bytes([8; 32])).to_string();
        let long = format!("{text}0");
        assert_eq!(SetupCode::read(&text.to_lowercase()), Some(code.clone()));
        assert_eq!(SetupCode::read("correct horse battery"), None);
        for wrong in [&other, &long, &text[1..], "", "ä", &"0".repeat(20)] {
            assert!(!code.is(wrong), "{wrong}");
        }
    }
}
