//! The metrics of all disks as one page, in which each sample has a `disk` label.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, oneshot, watch};

use super::table::{DiskTable, MetricsPageRequest};
use crate::metrics::{connection_registry, render};
use ringmaster_listener::ListenerMetrics;

/// A disk that takes longer is reported as down. Well below the scrape timeout of Prometheus.
const DEADLINE: Duration = Duration::from_secs(2);

pub(super) async fn page(table: watch::Receiver<DiskTable>, connections: ListenerMetrics) -> Result<Bytes, String> {
    let disks: Vec<_> = table
        .borrow()
        .listed()
        .map(|entry| (entry.path.display().to_string(), entry.open.as_ref().map(|open| open.pages.clone())))
        .collect();
    let pages = join_all(disks.iter().map(|(_, pages)| page_of(pages.as_ref())).collect::<Vec<_>>()).await;
    let mut families = MergedMetricFamilies::default();
    families.add(&render(&connection_registry(&connections)).map_err(|error| error.to_string())?, None);
    for ((disk, _), page) in disks.iter().zip(pages) {
        let (mut registry, up): (Registry, Gauge) = Default::default();
        up.set(i64::from(page.is_some()));
        registry.register("ringmaster_fileserver_disk_up", "1 while the disk is open and responds, otherwise 0", up);
        families.add(&render(&registry).map_err(|error| error.to_string())?, Some(disk));
        families.add(&String::from_utf8_lossy(&page.unwrap_or_default()), Some(disk));
    }
    Ok(families.finish().into())
}

async fn page_of(pages: Option<&mpsc::Sender<MetricsPageRequest>>) -> Option<Bytes> {
    let (request, response) = oneshot::channel();
    pages?.try_send(request).ok()?;
    tokio::time::timeout(DEADLINE, response).await.ok()?.ok()?.ok()
}

/// The format allows each metric family once, with all its samples together.
#[derive(Default)]
struct MergedMetricFamilies(Vec<MergedMetricFamily>);

struct MergedMetricFamily {
    name: String,
    comments: Vec<String>,
    samples: String,
}

impl MergedMetricFamilies {
    fn add(&mut self, page: &str, disk: Option<&str>) {
        let escaped = |disk: &str| disk.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let label = disk.map(|disk| format!("disk=\"{}\"", escaped(disk)));
        let mut current = None;
        for line in page.lines() {
            if let Some(comment) = line.strip_prefix("# ") {
                current = comment.split(' ').nth(1).map(|name| self.describe(name, line));
            } else if let Some(family) = current.and_then(|at| self.0.get_mut(at)) {
                let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap_or(0));
                _ = match (&label, rest.strip_prefix('{')) {
                    (None, _) => writeln!(family.samples, "{line}"),
                    (Some(label), Some(labels)) => writeln!(family.samples, "{name}{{{label},{labels}"),
                    (Some(label), None) => writeln!(family.samples, "{name}{{{label}}}{rest}"),
                };
            }
        }
    }

    /// Adds a `HELP` or `TYPE` line to its family, and returns the family's position.
    fn describe(&mut self, name: &str, line: &str) -> usize {
        let at = self.0.iter().position(|family| family.name == name).unwrap_or_else(|| {
            self.0.push(MergedMetricFamily { name: name.to_owned(), comments: Vec::new(), samples: String::new() });
            self.0.len() - 1
        });
        let comments = &mut self.0[at].comments;
        if !comments.iter().any(|known| known == line) {
            comments.push(line.to_owned());
        }
        at
    }

    fn finish(self) -> String {
        let families = self.0.into_iter().map(|family| family.comments.join("\n") + "\n" + &family.samples);
        families.collect::<String>() + "# EOF\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_pages_by_family_and_escapes_the_path() {
        let page = "# TYPE a counter\na_total 1\n# TYPE b gauge\nb{call=\"GET /x\"} 2\n# EOF\n";
        let mut families = MergedMetricFamilies::default();
        families.add(page, Some("/1"));
        families.add(page, Some("/\"2"));
        let expected = [
            "# TYPE a counter",
            r#"a_total{disk="/1"} 1"#,
            r#"a_total{disk="/\"2"} 1"#,
            "# TYPE b gauge",
            r#"b{disk="/1",call="GET /x"} 2"#,
            r#"b{disk="/\"2",call="GET /x"} 2"#,
            "# EOF\n",
        ];
        assert_eq!(families.finish(), expected.join("\n"));
    }
}
