//! Copies and deletes the files of a stopped server.

use std::path::Path;
use std::process::Command;

/// Replaces `to` with a copy of a file or directory.
pub fn copy(from: &Path, to: &Path) {
    remove(to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Deletes a file or directory, if it exists.
pub fn remove(path: &Path) {
    if path.is_dir() {
        std::fs::remove_dir_all(path).unwrap();
    } else if path.exists() {
        std::fs::remove_file(path).unwrap();
    }
}
