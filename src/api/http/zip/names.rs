//! Entry names that are safe to extract on Windows.
//!
//! Anybody who may write to a shared folder chooses its names, and an extractor that trusts `..\a` or `C:a` writes
//! outside its folder.

use std::collections::HashSet;

/// Names of devices, with any extension. `COM` and `LPT` followed by a digit are devices too.
const DEVICES: [&str; 6] = ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"];

/// The names in the archive for the entries of one directory, in the same order. A safe name never changes, and a
/// changed one is numbered if it would collide with another.
pub(super) fn portable(names: &[&str]) -> Vec<String> {
    let mut safe: Vec<String> = names.iter().map(|name| sanitize(name)).collect();
    let unchanged = safe.iter().zip(names).filter(|(safe, name)| safe.as_str() == **name);
    let mut taken: HashSet<String> = unchanged.map(|(safe, _)| safe.to_lowercase()).collect();
    // One counter for the whole directory keeps the work linear, however many names collide.
    let mut number = 1;
    for (safe, _) in safe.iter_mut().zip(names).filter(|(safe, name)| safe.as_str() != **name) {
        let wanted = safe.clone();
        let (stem, extension) = wanted.split_at(wanted.rfind('.').filter(|at| *at > 0).unwrap_or(wanted.len()));
        while !taken.insert(safe.to_lowercase()) {
            number += 1;
            *safe = format!("{stem} ({number}){extension}");
        }
    }
    safe
}

fn sanitize(name: &str) -> String {
    let replace = |letter: char| if letter < ' ' || r#"\/:*?"<>|"#.contains(letter) { '_' } else { letter };
    let mut safe: String = name.chars().map(replace).collect();
    // Windows drops trailing dots and spaces, which turns `.. ` into `..`.
    if safe.is_empty() || safe.ends_with(['.', ' ']) {
        safe.push('_');
    }
    if is_device(&safe) {
        safe.insert(0, '_');
    }
    safe
}

fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end_matches(' ').to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT"));
    let is_digit = |rest: &str| rest.chars().count() == 1 && "0123456789¹²³".contains(rest);
    DEVICES.contains(&stem.as_str()) || port.is_some_and(is_digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_only_what_windows_misreads() {
        for (name, safe) in [
            (r"..\..\up.txt", ".._.._up.txt"),
            (r"C:\x.txt", "C__x.txt"),
            ("a.txt:stream", "a.txt_stream"),
            (".. ", ".. _"),
            ("end.", "end._"),
            ("nul.tar.gz", "_nul.tar.gz"),
            ("Com1 .txt", "_Com1 .txt"),
            ("what?", "what_"),
            ("", "_"),
            ("Größe & 1", "Größe & 1"),
            ("com10", "com10"),
            (".profile", ".profile"),
        ] {
            assert_eq!(portable(&[name]), [safe]);
        }
    }

    #[test]
    fn a_changed_name_never_replaces_another_entry() {
        let names = ["a:b.txt", "A_B.txt", "a?b.txt", "a_b (2).txt"];
        assert_eq!(portable(&names), ["a_b (3).txt", "A_B.txt", "a_b (4).txt", "a_b (2).txt"]);
    }
}
