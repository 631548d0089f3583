use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use serde::Serialize;

use crate::error::CliError;
use crate::output::Output;
use crate::session::{CLEANUP_TIMEOUT, CliSession, parse_duration};
use crate::table::{TextTable, human_size};
use ringmaster_client::{ClientError, DirectoryClient, ReadOptions, UploadSource, WriteOptions};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{DeleteRequest, FileSelector, MkdirRequest};
use ringmaster_protocol::problem::Code;

/// Measure the cluster's throughput and latency
///
/// Creates directories, writes, stats and reads small files, then writes and reads one large file. It works in a new
/// directory under your root, which it deletes permanently at the end. Run it outside the cluster's machines: it uses
/// as much CPU as a node.
#[derive(Debug, clap::Args)]
pub(crate) struct BenchArgs {
    /// Concurrency levels; each is measured separately
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "1,16,64", value_parser = clap::value_parser!(u32).range(1..=1024))]
    at_once: Vec<u32>,
    /// How long to measure each operation
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    time: Duration,
    /// Size of a small file, such as 4096 or 64K
    #[arg(long, value_name = "BYTES", default_value_t = 4096, value_parser = small_size)]
    size: u32,
    /// Size of the large file in MiB; 0 skips it
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    large: u32,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum BenchOperation {
    Mkdir,
    Write,
    Stat,
    Read,
}

const OPERATIONS: [BenchOperation; 4] =
    [BenchOperation::Mkdir, BenchOperation::Write, BenchOperation::Stat, BenchOperation::Read];

#[derive(Debug, Serialize)]
struct BenchMeasurement {
    work: BenchOperation,
    at_once: u32,
    /// Requests per second.
    rate: f64,
    p50_ms: f64,
    p99_ms: f64,
}

#[derive(Debug, Serialize)]
struct LargeFileThroughput {
    bytes: u64,
    written_per_second: u64,
    read_per_second: u64,
}

#[derive(Debug, Serialize)]
struct BenchReport {
    size: u32,
    measured: Vec<BenchMeasurement>,
    large: Option<LargeFileThroughput>,
}

pub(super) async fn run(args: BenchArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let root = format!("/bench-{:08x}", SharedClock::system().random_u128() as u32);
    session.on_interrupt(remove(directory.clone(), root.clone(), CLEANUP_TIMEOUT));
    let report = measure_all(&args, &directory, &root).await;
    remove(directory, root, args.time.max(CLEANUP_TIMEOUT)).await;
    session.out.result(&report?, describe);
    Ok(())
}

fn small_size(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(ringmaster_config::parse_size(text)?).ok();
    bytes.filter(|bytes| *bytes <= 1 << 20).ok_or_else(|| "the maximum size is 1MiB".to_owned())
}

async fn remove(directory: DirectoryClient, root: String, timeout: Duration) {
    let delete = DeleteRequest {
        file: by_path(&root),
        recursive: true,
        permanently: true,
        break_locks: false,
        lock_token: None,
    };
    match tokio::time::timeout(timeout, directory.delete(&delete)).await {
        Ok(Ok(())) => {}
        // The directory was never created.
        Ok(Err(error)) if error.code() == Some(Code::NotFound) => {}
        _ => Output::note(format_args!("note: could not delete {root}; run `ringmaster rm -r --permanently {root}`")),
    }
}

fn by_path(path: &str) -> FileSelector {
    FileSelector { path: Some(path.to_owned()), ..FileSelector::default() }
}

async fn measure_all(args: &BenchArgs, directory: &DirectoryClient, root: &str) -> Result<BenchReport, ClientError> {
    let mut measured = Vec::new();
    for concurrency in &args.at_once {
        let round = Arc::new(BenchRound {
            directory: directory.clone(),
            root: format!("{root}/{}", measured.len()),
            bytes: Bytes::from(vec![7; args.size as usize]),
            written: AtomicU64::new(0),
        });
        for work in OPERATIONS {
            measured.push(round.measure(work, *concurrency, args.time).await?);
        }
    }
    let large = match args.large {
        0 => None,
        mib => Some(measure_large_file(directory, &by_path(&format!("{root}/large")), u64::from(mib) << 20).await?),
    };
    Ok(BenchReport { size: args.size, measured, large })
}

/// State shared by the measurements of one concurrency level.
struct BenchRound {
    directory: DirectoryClient,
    root: String,
    bytes: Bytes,
    /// Number of files that the write phase has created.
    written: AtomicU64,
}

impl BenchRound {
    async fn measure(
        self: &Arc<Self>,
        work: BenchOperation,
        concurrency: u32,
        time: Duration,
    ) -> Result<BenchMeasurement, ClientError> {
        let (next, started) = (Arc::new(AtomicU64::new(0)), Instant::now());
        let clients = (0..concurrency).map(|_| {
            let (round, next) = (Arc::clone(self), Arc::clone(&next));
            tokio::spawn(async move {
                let mut times = Vec::new();
                // Send at least one request, however short the duration.
                loop {
                    let sent = Instant::now();
                    round.send(work, next.fetch_add(1, Ordering::Relaxed)).await?;
                    times.push(sent.elapsed());
                    if started.elapsed() >= time {
                        return Ok::<_, ClientError>(times);
                    }
                }
            })
        });
        let results = try_join_all(clients).await.expect("a task that does not panic");
        let elapsed = started.elapsed();
        let mut times = results.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        times.sort_unstable();
        if let BenchOperation::Write = work {
            self.written.store(times.len() as u64, Ordering::Relaxed);
        }
        let percentile_ms = |percent: usize| times[(times.len() - 1) * percent / 100].as_secs_f64() * 1000.0;
        Ok(BenchMeasurement {
            work,
            at_once: concurrency,
            rate: times.len() as f64 / elapsed.as_secs_f64(),
            p50_ms: percentile_ms(50),
            p99_ms: percentile_ms(99),
        })
    }

    async fn send(&self, work: BenchOperation, number: u64) -> Result<(), ClientError> {
        let file = |number: u64| by_path(&format!("{}/file-{number}", self.root));
        let written = self.written.load(Ordering::Relaxed).max(1);
        match work {
            BenchOperation::Mkdir => {
                let mkdir = MkdirRequest { path: format!("{}/directory-{number}", self.root), owner: None };
                self.directory.mkdir(&mkdir).await.map(drop)
            }
            BenchOperation::Write => {
                let source = UploadSource::bytes(self.bytes.clone());
                self.directory.write(&file(number), source, WriteOptions::default()).await.map(drop)
            }
            BenchOperation::Stat => self.directory.stat(&file(number % written)).await.map(drop),
            BenchOperation::Read => {
                let (file, options) = (file(number % written), ReadOptions::default());
                self.directory.read(&file, &options, &mut tokio::io::sink()).await.map(drop)
            }
        }
    }
}

async fn measure_large_file(
    directory: &DirectoryClient,
    file: &FileSelector,
    bytes: u64,
) -> Result<LargeFileThroughput, ClientError> {
    let rate = |started: Instant| (bytes as f64 / started.elapsed().as_secs_f64()) as u64;
    let source =
        UploadSource::reader("the large file", bytes, || async { Ok(Box::new(tokio::io::repeat(7)) as _) }.boxed());
    let started = Instant::now();
    directory.write(file, source, WriteOptions::default()).await?;
    let written_per_second = rate(started);
    let started = Instant::now();
    directory.read(file, &ReadOptions::default(), &mut tokio::io::sink()).await?;
    Ok(LargeFileThroughput { bytes, written_per_second, read_per_second: rate(started) })
}

fn describe(report: &BenchReport) -> String {
    let titles = ["OPERATION", "CONCURRENCY", "REQUESTS/S", "P50 MS", "P99 MS"];
    let mut table = TextTable::with_titles(&[false, true, true, true, true], &titles);
    for row in &report.measured {
        let label = match row.work {
            BenchOperation::Mkdir => "mkdir".to_owned(),
            BenchOperation::Write => format!("write {}", human_size(report.size.into())),
            BenchOperation::Stat => "stat".to_owned(),
            BenchOperation::Read => "read".to_owned(),
        };
        let (rate, p50, p99) = (row.rate, row.p50_ms, row.p99_ms);
        table.row(vec![label, row.at_once.to_string(), format!("{rate:.0}"), format!("{p50:.1}"), format!("{p99:.1}")]);
    }
    let mut text = table.render();
    if let Some(large) = &report.large {
        let [bytes, written, read] = [large.bytes, large.written_per_second, large.read_per_second].map(human_size);
        text.push_str(&format!("one file of {bytes}: write {written}/s, read {read}/s\n"));
    }
    text
}
