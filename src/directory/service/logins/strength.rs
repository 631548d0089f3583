//! Password rules according to NIST SP 800-63B: length limits and a blocklist, but no composition rules.
//!
//! The blocklist has the most common leaked passwords that are long enough. It can be short because `guesses` allows
//! only a few attempts.

use crate::error::{ApiError, ApiResult};

const MIN_CHARS: usize = 8;
/// Bounds the cost of hashing.
const MAX_BYTES: usize = 1024;
/// Lowercase and sorted.
const COMMON: &str = include_str!("common_passwords.txt");

/// # Errors
/// When the password is easy to guess, too short or too long.
pub fn check_password(password: &str, username: &str) -> ApiResult<()> {
    if password.chars().count() < MIN_CHARS || password.len() > MAX_BYTES {
        return Err(ApiError::invalid(
            "the password must have at least 8 characters and at most 1,024 bytes: choose another",
        ));
    }
    let lower = password.to_lowercase();
    let first = lower.chars().next();
    let is_repeated_char = lower.chars().all(|letter| Some(letter) == first);
    let is_username = !username.is_empty() && lower.trim_matches(|letter: char| letter.is_ascii_digit()) == username;
    if is_repeated_char || is_username || lower == username || COMMON.lines().any(|common| common == lower) {
        return Err(ApiError::invalid(
            "this password is too easy to guess: choose another, such as several unrelated words",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_weak_passwords_and_accepts_passphrases() {
        let long = "x y".repeat(400);
        for wrong in [
            "",
            "short",
            "1234567",
            "password",
            "PassWord",
            "12345678",
            "P@ssw0rd",
            "zzzzzzzz",
            "benjamin7",
            "Benjamin",
            &long,
        ] {
            assert!(check_password(wrong, "benjamin").is_err(), "{wrong}");
        }
        for right in
            ["correct horse battery", "correct horse", "pass word", "\u{fc}\u{fc}\u{fc}\u{fc}\u{fc}\u{fc}\u{fc}a"]
        {
            assert!(check_password(right, "benjamin").is_ok(), "{right}");
        }
    }

    #[test]
    fn common_list_is_sorted_and_lowercase() {
        let lines: Vec<&str> = COMMON.lines().collect();
        assert!(lines.len() > 300 && lines.is_sorted());
        assert!(lines.iter().all(|line| line.chars().count() >= MIN_CHARS && line.to_lowercase() == *line));
    }
}
