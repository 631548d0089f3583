//! Parsers for the HTTP headers that several APIs share: conditions, dates, ranges and basic authentication.

pub(crate) mod basic;
pub(crate) mod condition;
pub(crate) mod dates;
pub(crate) mod range;
