//! Progress bars for large uploads and downloads. Each file has a line on standard error until its transfer ends. Bars
//! are hidden if standard error is not a terminal, and with `--json` or `--quiet`.

use std::fmt::Display;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::output::Output;
use ringmaster_client::ProgressCallback;
use ringmaster_protocol::escape::escape_name;

/// Smaller files get no bar, because they finish before it can be read.
const MIN_BYTES: u64 = 8 << 20;
const TEMPLATE: &str =
    "{msg}  {bar:24}  {percent:>3} %  {binary_bytes} of {binary_total_bytes}  {binary_bytes_per_sec}  {eta} left";

pub(super) struct TransferProgressBars(Option<MultiProgress>);

impl TransferProgressBars {
    pub(super) fn new(out: &Output) -> Self {
        Self((out.shows_progress() && io::stderr().is_terminal()).then(MultiProgress::new))
    }

    pub(super) const fn are_shown(&self) -> bool {
        self.0.is_some()
    }

    /// Adds a bar for a file of `bytes` bytes. The bar is hidden if the file is small or bars are disabled.
    pub(super) fn begin(&self, name: impl Display, bytes: u64) -> ProgressBar {
        let Some(bars) = self.0.as_ref().filter(|_| bytes >= MIN_BYTES) else { return ProgressBar::hidden() };
        let style = ProgressStyle::with_template(TEMPLATE).expect("the line is well formed").progress_chars("━━ ");
        bars.add(ProgressBar::new(bytes).with_style(style).with_message(escape_name(&name.to_string()).into_owned()))
    }

    /// Hides the bars while `print` runs.
    pub(super) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.0 {
            Some(bars) => bars.suspend(print),
            None => print(),
        }
    }
}

/// Returns a callback that sets the bar to the number of bytes sent.
pub(super) fn progress_callback(bar: &ProgressBar) -> ProgressCallback {
    let bar = bar.clone();
    Arc::new(move |sent| bar.set_position(sent))
}
