//! `snapshot`: save, and what is left of status and restore.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal as _, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use keelson_api::etcdserverpb::SnapshotRequest;
use ring::digest::{Context as Digest, SHA256, SHA256_OUTPUT_LEN};
use tokio_stream::StreamExt as _;

use super::{Context, Done, one};
use crate::connect::Session;
use crate::failure::{Failure, code};
use crate::output::human_bytes;
use crate::show::{say, tell};

/// Databases come in whole pages of this, so that what is over is the hash.
const PAGE: u64 = 512;

/// Cells of the bar.
const CELLS: u64 = 40;

/// Bytes between two looks at the bar.
const STEP: u64 = 1 << 20;

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Snapshot {
    Save(Save),
    Status(Status),
    Restore(Restore),
}

/// Save a backup of a running member to a file
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  --endpoints 10.0.0.1:2379 snapshot save backup.db

Pass exactly one endpoint. The file appears once it is complete and synced. Restore it with
`keelson utl snapshot restore`.")]
pub(crate) struct Save {
    #[arg(value_name = "FILE")]
    args: Vec<OsString>,
}

/// Verify and describe a snapshot (deprecated: use keelson utl)
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  snapshot status backup.db -w table")]
pub(crate) struct Status {
    #[arg(value_name = "FILE")]
    args: Vec<OsString>,
}

/// Create a data directory from a snapshot (deprecated: use keelson utl)
#[derive(Args, Clone, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct Restore {
    /// The arguments of `keelson utl snapshot restore`
    #[arg(value_name = "ARGS", trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

impl Snapshot {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<Done, Failure> {
        match self {
            Self::Save(command) => command.run(ctx).await.map(|()| Done::Exit),
            Self::Status(command) => {
                tell("Deprecated: Use `keelson utl snapshot status` instead.\n");
                let wrong = "snapshot status requires exactly one argument";
                let file = one(&command.args, wrong)?.clone();
                let form = ctx.global.write_out.as_str();
                if form == "protobuf" {
                    let text = "protobuf not supported as output format";
                    return Err(Failure::new(code::UNSUPPORTED, text));
                }
                std::fs::metadata(&file).map_err(|error| {
                    let file = Path::new(&file).display();
                    Failure::new(code::ERROR, format!("stat {file}: {}", crate::os_text(&error)))
                })?;
                let form = OsString::from(form);
                Ok(Done::Utl(vec![
                    "snapshot".into(),
                    "status".into(),
                    "-w".into(),
                    form,
                    "--".into(),
                    file,
                ]))
            }
            Self::Restore(command) => {
                tell("Deprecated: Use `keelson utl snapshot restore` instead.\n");
                let start = ["snapshot".into(), "restore".into()].into_iter();
                Ok(Done::Utl(start.chain(command.args.iter().cloned()).collect()))
            }
        }
    }
}

impl Save {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let path = PathBuf::from(one(&self.args, "snapshot save expects one argument")?);
        let endpoints = ctx.global.endpoints();
        let interrupted = |text| Failure::new(code::INTERRUPTED, text);
        if endpoints.len() > 1 {
            return Err(interrupted(format!(
                "snapshot must be requested to one selected node, not multiple [{}]",
                endpoints.join(" ")
            ))
            .hint("pass exactly one member in --endpoints"));
        }
        let session = ctx.global.connect().await?;
        let part = path.with_file_name(match path.file_name() {
            Some(name) => [name, ".part".as_ref()].into_iter().collect::<OsString>(),
            None => return Err(Failure::bad_args("snapshot save expects a file")),
        });
        let saved = fetch(&session, &part).await;
        let saved = saved.and_then(|size| keep(&part, &path).map(|()| size));
        if saved.is_err() {
            // What is not whole is of no use; that it stays is no reason for another error.
            drop(std::fs::remove_file(&part));
        }
        let size = saved.map_err(|failure| failure.with_code(code::INTERRUPTED))?;
        if ctx.global.debug {
            tell(format!("{} saved, checksum verified", human_bytes(size)));
        }
        say(format!("Snapshot saved at {}", path.display()))
    }
}

fn io_failure(what: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(code::INTERRUPTED, format!("{what} {}: {}", path.display(), crate::os_text(error)))
}

/// Takes the stream into a file that only the user may read, syncs it, and checks its hash.
async fn fetch(session: &Session, part: &Path) -> Result<u64, Failure> {
    let opened = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(part);
    let mut file = opened.map_err(|error| {
        let why = crate::os_text(&error);
        let part = part.display();
        Failure::new(code::INTERRUPTED, format!("could not open {part} (open {part}: {why})"))
    })?;
    let opened = session.stubs().maintenance().snapshot(SnapshotRequest {}).await;
    let mut stream = opened?.into_inner();
    let mut bar = Bar::new();
    let mut size = 0_u64;
    let mut left = 0;
    while let Some(piece) = stream.next().await {
        let piece = piece?;
        file.write_all(&piece.blob).map_err(|error| io_failure("writing", part, &error))?;
        size += u64::try_from(piece.blob.len()).unwrap_or(0);
        left = piece.remaining_bytes;
        bar.tell(size, size.saturating_add(left));
    }
    bar.end();
    if left > 0 {
        let text = format!("the snapshot ended early: {left} bytes are missing");
        return Err(
            Failure::new(code::INTERRUPTED, text).hint("the member disconnected; try again")
        );
    }
    file.sync_all().map_err(|error| io_failure("syncing", part, &error))?;
    check(part, size)?;
    Ok(size)
}

/// Compares the hash at the end of the file with that of what is before it, read back from disk.
fn check(part: &Path, size: u64) -> Result<(), Failure> {
    let trailer = u64::try_from(SHA256_OUTPUT_LEN).expect("32 fits");
    if size % PAGE != trailer {
        let text = format!("the snapshot has no hash [bytes: {size}]");
        return Err(
            Failure::new(code::INTERRUPTED, text).hint("the stream was interrupted; try again")
        );
    }
    let reading = |error: &std::io::Error| io_failure("reading", part, error);
    let file = File::open(part).map_err(|error| reading(&error))?;
    let mut data = std::io::BufReader::with_capacity(1 << 20, file).take(size - trailer);
    let mut digest = Digest::new(&SHA256);
    let mut buffer = vec![0; 1 << 16];
    loop {
        let read = data.read(&mut buffer).map_err(|error| reading(&error))?;
        if read == 0 {
            break;
        }
        digest.update(&buffer[..read]);
    }
    let mut found = Vec::new();
    data.into_inner().read_to_end(&mut found).map_err(|error| reading(&error))?;
    if digest.finish().as_ref() == found.as_slice() {
        return Ok(());
    }
    let text = "snapshot checksum mismatch: the data was corrupted in transit";
    Err(Failure::new(code::INTERRUPTED, text).hint("try again, or use another member"))
}

/// Gives the file its name, for good.
fn keep(part: &Path, path: &Path) -> Result<(), Failure> {
    #[expect(clippy::disallowed_methods, reason = "a client's file, synced before and after")]
    let renamed = std::fs::rename(part, path);
    renamed.map_err(|error| io_failure("naming", path, &error))?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    let synced = File::open(folder).and_then(|folder| folder.sync_all());
    synced.map_err(|error| io_failure("syncing", folder, &error))
}

/// How far it has come, on a terminal.
struct Bar {
    is_terminal: bool,
    told: u64,
}

impl Bar {
    fn new() -> Self {
        Self { is_terminal: std::io::stderr().is_terminal(), told: 0 }
    }

    fn tell(&mut self, done: u64, total: u64) {
        if !self.is_terminal || done < self.told + STEP {
            return;
        }
        self.told = done;
        let full = done.saturating_mul(CELLS) / total.max(1);
        let cells: String = (0..CELLS).map(|cell| if cell < full { '#' } else { '.' }).collect();
        let (done, total) = (human_bytes(done), human_bytes(total));
        show(&format!("\r[{cells}] {done} of {total}\u{1b}[K"));
    }

    fn end(&mut self) {
        if self.told > 0 {
            show("\r\u{1b}[K");
        }
    }
}

/// A bar that cannot be shown is not worth ending the work for.
fn show(text: &str) {
    let mut out = std::io::stderr().lock();
    drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
}
