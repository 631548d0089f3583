//! Searches for entries by name.

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

use super::listing::PageParams;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, StatPage};
use ringmaster_domain::terms::FileRef;

/// Four times the longest name, which leaves room for its decomposed form.
const MAX_TEXT_BYTES: usize = 1024;

/// The form in which names are compared: without case, and in NFC so that a letter never matches a part of another.
fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(text);
    // The round trip through upper case equates "ß" with "ss", and the final sigma with the other one.
    let letters = decomposed.chars().flat_map(char::to_lowercase).flat_map(char::to_uppercase);
    let lower: String = letters.flat_map(char::to_lowercase).collect();
    ComposingNormalizerBorrowed::new_nfc().normalize(&lower).into_owned()
}

impl Caller {
    /// The entries at any depth below `directory` whose names contain `text`, ignoring case and Unicode normalization.
    ///
    /// # Errors
    /// As for [`Self::list`], and when `text` is empty or longer than 1,024 bytes.
    pub async fn search(
        &self,
        directory: FileRef,
        text: &str,
        PageParams { cursor, limit }: PageParams,
    ) -> ApiResult<StatPage> {
        if text.is_empty() || text.len() > MAX_TEXT_BYTES {
            return Err(ApiError::invalid("the search text must be 1 to 1,024 bytes long"));
        }
        let wanted = fold(text);
        let found = self.read_many(move |store, principal| {
            let matches = |name: &str| fold(name).contains(&wanted);
            query::search(store, principal.user, &directory, &matches, cursor.as_deref(), limit)
        });
        Ok(found.await??)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_case_and_normalization_but_not_accents() {
        for (name, text, matches) in [
            ("Report.PDF", "t.pdf", true),
            ("Cafe\u{301}.txt", "CAF\u{c9}", true),
            ("Caf\u{e9}.txt", "cafe\u{301}", true),
            ("Straße", "STRASSE", true),
            ("STRA\u{1e9e}E", "straße", true),
            ("ΟΔΟΣΤΡΩΜΑ", "οδος", true),
            ("\u{1112}\u{1161}\u{11ab}", "\u{d55c}", true),
            ("Cafe\u{301}.txt", "cafe", false),
            ("a.txt", "*.txt", false),
        ] {
            assert_eq!(fold(name).contains(&fold(text)), matches, "{text} in {name}");
        }
    }
}
