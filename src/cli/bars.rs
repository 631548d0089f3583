//! How far the large files are that are being sent or fetched: a line each on standard error, gone when the file is done. There
//! are none where standard error is no terminal, and none with `--json` or `--quiet`.

use std::fmt::Display;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::output::Output;
use ringmaster_client::Progress;
use ringmaster_protocol::shown::shown;

/// Smaller ones are done before anybody has read the line.
const LEAST_BYTES: u64 = 8 << 20;
const LINE: &str =
    "{msg}  {bar:24}  {percent:>3} %  {binary_bytes} of {binary_total_bytes}  {binary_bytes_per_sec}  {eta} left";

pub(super) struct Bars(Option<MultiProgress>);

impl Bars {
    pub(super) fn new(out: &Output) -> Self {
        Self((out.shows_progress() && io::stderr().is_terminal()).then(MultiProgress::new))
    }

    pub(super) const fn are_shown(&self) -> bool {
        self.0.is_some()
    }

    /// One for a file of so many bytes, which shows nothing where that is not worth it.
    pub(super) fn begin(&self, name: impl Display, bytes: u64) -> ProgressBar {
        let Some(bars) = self.0.as_ref().filter(|_| bytes >= LEAST_BYTES) else { return ProgressBar::hidden() };
        let style = ProgressStyle::with_template(LINE).expect("the line is well formed").progress_chars("━━ ");
        bars.add(ProgressBar::new(bytes).with_style(style).with_message(shown(&name.to_string()).into_owned()))
    }

    /// Prints something between the lines.
    pub(super) fn beside<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.0 {
            Some(bars) => bars.suspend(print),
            None => print(),
        }
    }
}

/// Has a client tell a bar how many bytes were sent.
pub(super) fn follows(bar: &ProgressBar) -> Progress {
    let bar = bar.clone();
    Arc::new(move |sent| bar.set_position(sent))
}
