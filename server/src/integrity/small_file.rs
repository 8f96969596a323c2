//! Small text files that end with a checksum, replaced as a whole.

use std::io;
use std::path::Path;

use keelson_wal::disk::Disk;

/// Puts `text` in the place of the file, durably. Its last line is a checksum of the others.
pub(crate) fn write(disk: &dyn Disk, dir: &Path, name: &str, text: &str) -> io::Result<()> {
    assert!(text.is_empty() || text.ends_with('\n'), "whole lines");
    let temporary = dir.join(format!("{name}.tmp"));
    remove(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    file.write_at(sealed(text).as_bytes(), 0)?;
    file.sync()?;
    disk.rename(&temporary, &dir.join(name))?;
    disk.sync_dir(dir)
}

/// The text of the file, without its checksum; none if there is no file.
///
/// # Errors
/// It cannot be read, or is not whole.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    let file = match disk.open_read(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    let mut at = 0;
    while at < len {
        let read = file.read_at(bytes.get_mut(at..).unwrap_or_default(), at as u64)?;
        if read == 0 {
            break;
        }
        at += read;
    }
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the checksum does not match");
    let text = String::from_utf8(bytes).map_err(|_| damaged())?;
    let body = text.trim_end_matches('\n').rfind('\n').map_or(0, |end| end + 1);
    let body = text.get(..body).unwrap_or_default();
    if sealed(body) == text { Ok(Some(body.to_owned())) } else { Err(damaged()) }
}

/// Removes a file; that there is none is fine.
pub(super) fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

pub(crate) fn sealed(text: &str) -> String {
    format!("{text}crc32 {:08x}\n", crc32fast::hash(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use keelson_wal::disk::RealDisk;

    use super::*;

    #[test]
    fn what_is_written_comes_back_whole_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        assert_eq!(read(&RealDisk, &path).unwrap(), None);
        for text in ["", "one\n", "one\ntwo 2\n"] {
            write(&RealDisk, dir.path(), "f", text).unwrap();
            assert_eq!(read(&RealDisk, &path).unwrap().as_deref(), Some(text));
            let whole = std::fs::read(&path).unwrap();
            for at in 0..whole.len() {
                let mut other = whole.clone();
                other[at] ^= 4;
                std::fs::write(&path, &other).unwrap();
                assert!(read(&RealDisk, &path).is_err(), "flipped at {at}");
                std::fs::write(&path, &whole[..at]).unwrap();
                assert!(read(&RealDisk, &path).is_err(), "cut to {at}");
            }
        }
    }
}
