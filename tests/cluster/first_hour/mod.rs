//! What a new user does first: start `serve`, check it, and store, find, open and share files.

mod browse;
mod commands;
mod guide;
mod links;
mod serve;
