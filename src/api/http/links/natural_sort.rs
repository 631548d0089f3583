//! The order in which people expect names: `IMG_9` before `img_10`.

/// The sort key of a name of at most 255 bytes. Case and leading zeros are ignored.
pub(super) fn key(mut name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len());
    while !name.is_empty() {
        let digits = name.bytes().take_while(u8::is_ascii_digit).count();
        let (run, rest) = name.split_at(if digits > 0 { digits } else { text_length(name) });
        if digits > 0 {
            // With its length first, a number of any size compares by value.
            let number = run.trim_start_matches('0');
            key.extend([b'0', u8::try_from(number.len()).unwrap_or(u8::MAX)]);
            key.extend(number.bytes());
        } else {
            key.extend(run.to_lowercase().bytes());
        }
        name = rest;
    }
    key
}

fn text_length(name: &str) -> usize {
    name.find(|character: char| character.is_ascii_digit()).unwrap_or(name.len())
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_sort_by_value_and_case_is_ignored() {
        let sorted = ["007", "201", "202", "2010", "99999999999999999999999", "a", "B2", "b10", "b10.txt", "É1", "é2"];
        let mut names = sorted;
        names.reverse();
        names.sort_by_key(|name| super::key(name));
        assert_eq!(names, sorted);
    }
}
