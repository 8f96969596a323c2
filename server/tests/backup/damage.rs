//! Files that are not whole are refused with a reason, and nothing is made of them.

use std::path::Path;

use ring::digest::{SHA256, digest};

use super::tools::{Tool, fill, save, stderr};
use crate::common::{Kind, Server};

fn refused(file: &Path, server: &Server, flags: &[&str]) -> String {
    let output = Tool::Keelson.restore(file, server, flags);
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(!server.data_dir.exists(), "something was made");
    let text = stderr(&output);
    assert!(text.starts_with("Error: ") && !text.contains("panicked"), "{text}");
    text
}

fn with_hash(mut database: Vec<u8>) -> Vec<u8> {
    let hash = digest(&SHA256, &database);
    database.extend_from_slice(hash.as_ref());
    database
}

#[tokio::test]
async fn what_is_not_whole_is_refused() {
    let source = Server::start(Kind::Keelson);
    fill(&source.client().await, 400, false).await;
    let sound = std::fs::read(save(&source, "backup.db")).unwrap();
    let server = Server::prepare(Kind::Keelson, &[]);
    let file = server.folder().join("damaged.db");
    let (len, skip) = (sound.len(), ["--skip-hash-check"]);
    for cut in [0, 1, 31, 32, 33, 4096, len / 2, len - 4096, len - 512, len - 32, len - 1] {
        std::fs::write(&file, &sound[..cut]).unwrap();
        refused(&file, &server, &[]);
        if cut < len - 32 {
            let text = refused(&file, &server, &skip);
            assert!(
                text.contains("truncated") || text.contains("not a bbolt database"),
                "{cut}: {text}"
            );
        }
    }
    for at in (0..len).step_by(len / 40) {
        let mut flipped = sound.clone();
        flipped[at] ^= 0x10;
        std::fs::write(&file, &flipped).unwrap();
        let text = refused(&file, &server, &[]);
        assert!(text.contains("is corrupt: its SHA-256 is"), "{at}: {text}");
    }
    // A hash that is right over pages that are wrong.
    let mut wrong = sound[..len - 32].to_vec();
    wrong[3 * 4096 + 8] = 0x55;
    std::fs::write(&file, with_hash(wrong)).unwrap();
    let text = refused(&file, &server, &[]);
    assert!(text.contains("page 3 at offset 12288: neither leaf nor branch"), "{text}");
    let status = Tool::Keelson.run(["snapshot", "status", file.to_str().unwrap()]);
    assert!(!status.status.success() && stderr(&status).contains("page 3 at offset 12288"));
    for garbage in [vec![0; 100_000], vec![0xff; 4096 * 3], with_hash(vec![7; 4096 * 4])] {
        std::fs::write(&file, &garbage).unwrap();
        refused(&file, &server, &[]);
        let text = refused(&file, &server, &skip);
        assert!(text.contains("not a bbolt database"), "{text}");
    }
    let text = refused(Path::new("/nonexistent/backup.db"), &server, &[]);
    assert!(text.contains("cannot read /nonexistent/backup.db: No such file"), "{text}");
}

#[test]
fn flags_that_do_not_fit_are_refused() {
    let server = Server::prepare(Kind::Keelson, &[]);
    let file = server.folder().join("none.db");
    for (flags, wanted) in [
        (&["--bump-revision=0", "--mark-compacted"][..], "--mark-compacted needs --bump-revision"),
        (&["--mark-compacted=false"], "needs --bump-revision 0"),
        (
            &["--name=other", "--initial-cluster=default=http://localhost:2380"],
            "does not name this member, \"other\"",
        ),
        (&["--initial-cluster=default=nowhere"], "is not a URL"),
    ] {
        let text = refused_flags(&file, &server, flags);
        assert!(text.contains(wanted), "{flags:?}: {text}");
    }
    let output = Tool::Keelson.run(["snapshot", "restore", "--bump-revision=-1", "file"]);
    assert_eq!(output.status.code(), Some(1));
    let help = Tool::Keelson.run(["snapshot", "restore", "--help"]);
    let text = String::from_utf8(help.stdout).unwrap();
    assert!(help.status.success() && text.contains("Examples:"), "{text}");
}

/// These take the place of the test's own.
fn refused_flags(file: &Path, server: &Server, flags: &[&str]) -> String {
    let data_dir = format!("--data-dir={}", server.data_dir.display());
    let own = ["snapshot", "restore", file.to_str().unwrap(), &data_dir];
    let output = Tool::Keelson.run(own.iter().chain(flags));
    assert!(!output.status.success() && !server.data_dir.exists());
    stderr(&output)
}

#[test]
fn a_directory_is_not_reported_as_a_corrupt_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let refused = Tool::Keelson.run(["hashkv", dir.path().to_str().unwrap()]);
    assert!(
        !refused.status.success() && stderr(&refused).contains("is a directory"),
        "{refused:?}"
    );
}
