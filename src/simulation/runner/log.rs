//! Adds the servers' log to the timeline, and turns their panics and reports of bugs into failures.

use std::fmt::{self, Write as _};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::{checks, machine, world};

/// How the servers mark an error that no fault can explain.
const BUG: &str = "this is a bug";

pub(super) fn install(filter: Targets) {
    // Errors are always examined, so that a filter cannot change the verdict.
    let filter = if filter.default_level().is_some() { filter } else { filter.with_default(Level::ERROR) };
    tracing_subscriber::registry().with(filter).with(TimelineLayer).init();
    std::panic::set_hook(Box::new(|panic| {
        if let Some(who) = running() {
            let place = panic.location().map(ToString::to_string).unwrap_or_default();
            world::fail(
                &format!("panic at {place}"),
                format_args!("{who}: {}", panic.payload_as_str().unwrap_or_default()),
            );
        }
    }));
}

/// The name of the executing machine, or "run" outside any process. `None` for a process that has ended, whose last
/// task runs on without a disk or a network.
fn running() -> Option<String> {
    match machine::executing() {
        Some(machine) => machine.process().map(|_| machine.name.clone()),
        None => Some("run".to_owned()),
    }
}

struct TimelineLayer;

impl<S: Subscriber> Layer<S> for TimelineLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // The checks run production code, too.
        let Some(who) = running().filter(|_| !checks::is_checking()) else { return };
        let (level, mut line) = (*event.metadata().level(), TimelineLine::default());
        event.record(&mut line);
        note!(who, "{level} {}{}", line.message, line.fields);
        if level == Level::ERROR && (line.message.contains(BUG) || line.fields.contains(BUG)) {
            world::fail("reported bug", format_args!("{who}: {}{}", line.message, line.fields));
        }
    }
}

#[derive(Default)]
struct TimelineLine {
    message: String,
    fields: String,
}

impl Visit for TimelineLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
