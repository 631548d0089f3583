//! Translates the identity provider's user and group names into names of this cluster.
//!
//! A username is only a label, because an account belongs to an issuer and a subject, so its translation may lose
//! information. A group name grants access, so characters are never replaced in it: an operator maps such names
//! explicitly.

use ringmaster_config::GroupMapping;
use ringmaster_platform::hashing::sha256;

/// The longest username that the directory accepts.
const MAX_NAME_BYTES: usize = 64;
/// Bytes of the subject's hash in a suffix: enough to tell apart the users who share one name.
const SUFFIX_BYTES: usize = 4;

/// Lowercase Latin letters, and how each is written in ASCII.
const TRANSLITERATIONS: [(&str, &str); 23] = [
    ("àáâãäåāăąạảấầẩẫậắằẳẵặ", "a"),
    ("æ", "ae"),
    ("çćĉċč", "c"),
    ("ðďđ", "d"),
    ("èéêëēĕėęěẹẻẽếềểễệ", "e"),
    ("ĝğġģ", "g"),
    ("ĥħ", "h"),
    ("ìíîïĩīĭįıỉị", "i"),
    ("ĵ", "j"),
    ("ķ", "k"),
    ("ĺļľŀł", "l"),
    ("ñńņň", "n"),
    ("òóôõöøōŏőơọỏốồổỗộớờởỡợ", "o"),
    ("œ", "oe"),
    ("ŕŗř", "r"),
    ("śŝşšș", "s"),
    ("ß", "ss"),
    ("ţťŧț", "t"),
    ("þ", "th"),
    ("ùúûüũūŭůűųưụủứừửữự", "u"),
    ("ŵ", "w"),
    ("ýÿŷỳỵỷỹ", "y"),
    ("źżž", "z"),
];

/// A valid username for a claimed name: lowercase, without a domain and accents, and with a dash for other characters.
/// A name that is already valid stays as it is.
pub(super) fn username(claimed: &str, subject: &str) -> String {
    let local_part = claimed.split('@').next().unwrap_or(claimed);
    let (mut name, mut is_after_gap) = (String::new(), false);
    for character in local_part.to_lowercase().chars() {
        let mut buffer = [0; 4];
        let ascii = match character {
            // Apostrophes and combining accents do not separate words.
            '\'' | '’' | '\u{300}'..='\u{36f}' => continue,
            '.' | '_' | '-' if name.is_empty() => continue,
            'a'..='z' | '0'..='9' | '.' | '_' | '-' => Some(&*character.encode_utf8(&mut buffer)),
            _ => TRANSLITERATIONS.iter().find(|(letters, _)| letters.contains(character)).map(|(_, ascii)| *ascii),
        };
        if let Some(ascii) = ascii {
            if is_after_gap && !name.is_empty() {
                name.push('-');
            }
            name.push_str(ascii);
        }
        is_after_gap = ascii.is_none();
    }
    name.truncate(MAX_NAME_BYTES);
    if name.is_empty() { with_suffix("user", subject) } else { name }
}

/// A variant of a valid username that is specific to one subject.
pub(crate) fn with_suffix(name: &str, subject: &str) -> String {
    let suffix = hex::encode(&sha256(subject).0[..SUFFIX_BYTES]);
    let kept = MAX_NAME_BYTES - suffix.len() - 1;
    format!("{name:.kept$}-{suffix}")
}

/// The local names of the claimed groups, which need not exist.
///
/// A group in `map` is matched exactly, and no other claimed group can reach its target. Any other name is compared
/// without ASCII case and without the slash that Keycloak puts before it.
pub(super) fn groups(claimed: &[&str], map: &[GroupMapping]) -> Vec<String> {
    let mapped = map.iter().filter(|entry| claimed.contains(&entry.provider.as_str())).map(|entry| entry.local.clone());
    let by_name = claimed
        .iter()
        .filter(|name| !map.iter().any(|entry| entry.provider == **name))
        .map(|name| name.strip_prefix('/').unwrap_or(name).to_ascii_lowercase())
        .filter(|name| !map.iter().any(|entry| entry.local == *name));
    mapped.chain(by_name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_valid_usernames_from_ordinary_names() {
        for (claimed, expected) in [
            ("Ann@example.org", "ann"),
            ("a--b_.", "a--b_."),
            ("sean.o'brien@example.org", "sean.obrien"),
            ("ann+files@example.org", "ann-files"),
            ("Jörg Weiß", "jorg-weiss"),
            ("Jo\u{308}rg", "jorg"),
            (" Ann  Lee (ext) ", "ann-lee-ext"),
            ("CORP\\ann", "corp-ann"),
            ("_svc", "svc"),
        ] {
            assert_eq!(username(claimed, "1"), expected);
        }
        for claimed in ["李雷", "", "@example.org", "..."] {
            assert!(username(claimed, "1").starts_with("user-"), "{claimed}");
            assert_ne!(username(claimed, "1"), username(claimed, "2"));
        }
        let long = username(&"é".repeat(100), "1");
        assert_eq!((long.len(), with_suffix(&long, "1").len()), (MAX_NAME_BYTES, MAX_NAME_BYTES));
        assert_ne!(with_suffix(&long, "1"), with_suffix(&long, "2"));
    }

    #[test]
    fn only_the_mapped_group_reaches_its_target() {
        let map = ["Domain Users=staff", "/eng/backend=backend", "ops=operators"]
            .map(|entry| GroupMapping::try_from(entry.to_owned()).expect("a mapping"));
        assert_eq!(groups(&["/Editors", "Domain Users", "ops"], &map), ["staff", "operators", "editors"]);
        assert_eq!(groups(&["staff", "/Staff", "/backend"], &map), Vec::<String>::new());
        // These stay invalid names, so they match no group. U+212A is the Kelvin sign, whose lowercase form is `k`.
        let similar = ["domain users", "/ops/backend", "\u{212a}eys"];
        assert_eq!(groups(&similar, &map), ["domain users", "ops/backend", "\u{212a}eys"]);
    }
}
