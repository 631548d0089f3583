use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use serde::Serialize;

use crate::error::CliError;
use crate::output::Output;
use crate::session::{LEAVE_TIMEOUT, Session, parse_duration};
use crate::table::{Table, human_size};
use ringmaster_client::{ClientError, Directory, ReadOptions, Source, WriteOptions};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{Delete, FileName, Mkdir};
use ringmaster_protocol::problem::Code;

/// Measure the cluster's throughput and latency
///
/// Creates directories, writes, stats and reads small files, then writes and reads one large file. It works in a new
/// directory under your root, which it deletes permanently at the end. Run it outside the cluster's machines: it uses
/// as much CPU as a node.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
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
enum Work {
    Mkdir,
    Write,
    Stat,
    Read,
}

const ALL: [Work; 4] = [Work::Mkdir, Work::Write, Work::Stat, Work::Read];

#[derive(Debug, Serialize)]
struct Measured {
    work: Work,
    at_once: u32,
    /// Requests per second.
    rate: f64,
    p50_ms: f64,
    p99_ms: f64,
}

#[derive(Debug, Serialize)]
struct Large {
    bytes: u64,
    written_per_second: u64,
    read_per_second: u64,
}

#[derive(Debug, Serialize)]
struct Report {
    size: u32,
    measured: Vec<Measured>,
    large: Option<Large>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let root = format!("/bench-{:08x}", SharedClock::system().random_u128() as u32);
    session.on_interrupt(remove(directory.clone(), root.clone(), LEAVE_TIMEOUT));
    let report = measure_all(&args, &directory, &root).await;
    remove(directory, root, args.time.max(LEAVE_TIMEOUT)).await;
    session.out.answer(&report?, describe);
    Ok(())
}

fn small_size(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(ringmaster_config::parse_size(text)?).ok();
    bytes.filter(|bytes| *bytes <= 1 << 20).ok_or_else(|| "the maximum size is 1MiB".to_owned())
}

async fn remove(directory: Directory, root: String, within: Duration) {
    let delete = Delete { file: at(&root), recursive: true, permanently: true, break_locks: false, lock_token: None };
    match tokio::time::timeout(within, directory.delete(&delete)).await {
        Ok(Ok(())) => {}
        // The directory was never created.
        Ok(Err(error)) if error.code() == Some(Code::NotFound) => {}
        _ => Output::note(format_args!("note: could not delete {root}; run `ringmaster rm -r --permanently {root}`")),
    }
}

fn at(path: &str) -> FileName {
    FileName { path: Some(path.to_owned()), ..FileName::default() }
}

async fn measure_all(args: &Args, directory: &Directory, root: &str) -> Result<Report, ClientError> {
    let mut measured = Vec::new();
    for at_once in &args.at_once {
        let round = Arc::new(Round {
            directory: directory.clone(),
            root: format!("{root}/{}", measured.len()),
            bytes: Bytes::from(vec![7; args.size as usize]),
            written: AtomicU64::new(0),
        });
        for work in ALL {
            measured.push(round.measure(work, *at_once, args.time).await?);
        }
    }
    let large = match args.large {
        0 => None,
        mib => Some(large(directory, &at(&format!("{root}/large")), u64::from(mib) << 20).await?),
    };
    Ok(Report { size: args.size, measured, large })
}

/// State shared by the measurements of one concurrency level.
struct Round {
    directory: Directory,
    root: String,
    bytes: Bytes,
    /// Number of files that the write phase has created.
    written: AtomicU64,
}

impl Round {
    async fn measure(self: &Arc<Self>, work: Work, at_once: u32, time: Duration) -> Result<Measured, ClientError> {
        let (next, begun) = (Arc::new(AtomicU64::new(0)), Instant::now());
        let clients = (0..at_once).map(|_| {
            let (round, next) = (Arc::clone(self), Arc::clone(&next));
            tokio::spawn(async move {
                let mut times = Vec::new();
                // Send at least one request, however short the duration.
                loop {
                    let sent = Instant::now();
                    round.send(work, next.fetch_add(1, Ordering::Relaxed)).await?;
                    times.push(sent.elapsed());
                    if begun.elapsed() >= time {
                        return Ok::<_, ClientError>(times);
                    }
                }
            })
        });
        let answered = try_join_all(clients).await.expect("a task that does not panic");
        let took = begun.elapsed();
        let mut times = answered.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        times.sort_unstable();
        if let Work::Write = work {
            self.written.store(times.len() as u64, Ordering::Relaxed);
        }
        let of_hundred = |share: usize| times[(times.len() - 1) * share / 100].as_secs_f64() * 1000.0;
        Ok(Measured {
            work,
            at_once,
            rate: times.len() as f64 / took.as_secs_f64(),
            p50_ms: of_hundred(50),
            p99_ms: of_hundred(99),
        })
    }

    async fn send(&self, work: Work, number: u64) -> Result<(), ClientError> {
        let file = |number: u64| at(&format!("{}/file-{number}", self.root));
        let written = self.written.load(Ordering::Relaxed).max(1);
        match work {
            Work::Mkdir => {
                let mkdir = Mkdir { path: format!("{}/directory-{number}", self.root), owner: None };
                self.directory.mkdir(&mkdir).await.map(drop)
            }
            Work::Write => {
                let source = Source::bytes(self.bytes.clone());
                self.directory.write(&file(number), source, WriteOptions::default()).await.map(drop)
            }
            Work::Stat => self.directory.stat(&file(number % written)).await.map(drop),
            Work::Read => {
                let (file, options) = (file(number % written), ReadOptions::default());
                self.directory.read(&file, &options, &mut tokio::io::sink()).await.map(drop)
            }
        }
    }
}

async fn large(directory: &Directory, file: &FileName, bytes: u64) -> Result<Large, ClientError> {
    let rate = |begun: Instant| (bytes as f64 / begun.elapsed().as_secs_f64()) as u64;
    let source = Source::reader("the large file", bytes, || async { Ok(Box::new(tokio::io::repeat(7)) as _) }.boxed());
    let begun = Instant::now();
    directory.write(file, source, WriteOptions::default()).await?;
    let written_per_second = rate(begun);
    let begun = Instant::now();
    directory.read(file, &ReadOptions::default(), &mut tokio::io::sink()).await?;
    Ok(Large { bytes, written_per_second, read_per_second: rate(begun) })
}

fn describe(report: &Report) -> String {
    let titles = ["OPERATION", "CONCURRENCY", "REQUESTS/S", "P50 MS", "P99 MS"];
    let mut table = Table::with_titles(&[false, true, true, true, true], &titles);
    for row in &report.measured {
        let what = match row.work {
            Work::Mkdir => "mkdir".to_owned(),
            Work::Write => format!("write {}", human_size(report.size.into())),
            Work::Stat => "stat".to_owned(),
            Work::Read => "read".to_owned(),
        };
        let (rate, p50, p99) = (row.rate, row.p50_ms, row.p99_ms);
        table.row(vec![what, row.at_once.to_string(), format!("{rate:.0}"), format!("{p50:.1}"), format!("{p99:.1}")]);
    }
    let mut text = table.render();
    if let Some(large) = &report.large {
        let [bytes, written, read] = [large.bytes, large.written_per_second, large.read_per_second].map(human_size);
        text.push_str(&format!("one file of {bytes}: write {written}/s, read {read}/s\n"));
    }
    text
}
