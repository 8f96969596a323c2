//! Prints what a Keelson log holds.

use std::error::Error as _;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use keelson_wal::disk::RealDisk;
use keelson_wal::dump::{Detail, DumpError, dump};

/// Print and verify the contents of a Keelson write-ahead log (WAL).
///
/// The WAL is neither changed nor locked, so the member may be running. A frame that is being
/// written can then appear torn.
#[derive(Debug, Parser)]
#[command(
    name = "wal-dump",
    version,
    after_long_help = "\
Reading the output:
  segment   one file; 'next index', 'purged' and 'last' are the log's state at its creation
  frame     the records of one fdatasync; 'durable up to' is the synced position before it
  record    entry TERM/INDEX, vote, committed mark, truncation, purge, or clean shutdown
  @N        the byte offset in the segment file

Exit status:
  0   the log would open; a torn tail (a write that a crash interrupted before it was
      acknowledged) is reported but is not corruption
  1   the log would be refused: corrupt, of another version, or unreadable; the message names
      the segment and the offset, and everything before that place was printed
  2   the command line is wrong

Examples:
  wal-dump /var/lib/keelson/data/member/wal     a summary of each segment and of the whole log
  wal-dump --records --payload 64 DIR | less    every record with the start of its payload"
)]
struct Args {
    /// WAL directory, which contains the .wal files.
    dir: PathBuf,

    /// Print a line for each frame.
    #[arg(long)]
    frames: bool,

    /// Print a line for each record (and each frame).
    #[arg(long)]
    records: bool,

    /// With --records, show up to this many bytes of each payload, escaping binary data.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    payload: usize,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let detail = Detail {
        frames: args.frames || args.records,
        records: args.records,
        payload_bytes: args.payload,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    let dumped = dump(&RealDisk, &args.dir, detail, &mut out);
    let flushed = out.flush();
    match dumped.and_then(|()| flushed.map_err(DumpError::from)) {
        Ok(()) => ExitCode::SUCCESS,
        // Whoever reads the output has seen enough.
        Err(DumpError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            let cause = match &error {
                DumpError::Log(log) => log.source().map(|cause| format!(": {cause}")),
                DumpError::Output(cause) => Some(format!(": {cause}")),
            };
            let text = format!("wal-dump: {error}{}\n", cause.unwrap_or_default());
            drop(io::stderr().write_all(text.as_bytes()));
            ExitCode::FAILURE
        }
    }
}
