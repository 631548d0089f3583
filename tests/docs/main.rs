//! Checks that the manual and the OpenAPI document agree with the code.

mod api_reference;
mod pages;
mod wording;
