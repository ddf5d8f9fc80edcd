//! Small files on a simulated disk that are replaced atomically.

use std::io;

use ledger::disk::Directory;

const TEMPORARY_SUFFIX: &str = ".tmp";

/// Writes a file durably. A crash leaves either the old content or the new one.
pub(super) fn write_atomic(folder: &dyn Directory, name: &str, content: &[u8]) -> io::Result<()> {
    let temporary = format!("{name}{TEMPORARY_SUFFIX}");
    remove_if_exists(folder, &temporary)?;
    let file = folder.create(&temporary)?;
    file.write_at(0, &[content])?;
    file.sync()?;
    folder.rename(&temporary, name)?;
    folder.sync_dir()
}

/// Reads a file, if it exists. Returns an error if the file is larger than `bytes_max` bytes.
pub(super) fn read_bounded(
    folder: &dyn Directory,
    name: &str,
    bytes_max: usize,
) -> io::Result<Option<Vec<u8>>> {
    let file = match folder.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let len = usize::try_from(file.len()?).unwrap_or(usize::MAX);
    if len > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut content = vec![0; len];
    if file.read_at(0, &mut content)? < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(content))
}

/// Removes a file durably, if it exists.
pub(super) fn remove_durably(folder: &dyn Directory, name: &str) -> io::Result<()> {
    remove_if_exists(folder, name)?;
    folder.sync_dir()
}

fn remove_if_exists(folder: &dyn Directory, name: &str) -> io::Result<()> {
    match folder.remove_file(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use ledger::disk::SimDisk;

    use super::*;

    fn read(disk: &SimDisk) -> Option<Vec<u8>> {
        read_bounded(&*disk.root(), "f", 100).unwrap()
    }

    #[test]
    fn crash_leaves_old_or_new_content() {
        let (mut old, mut new) = (0, 0);
        for seed in 0..300 {
            let disk = SimDisk::new(seed);
            write_atomic(&*disk.root(), "f", b"old").unwrap();
            disk.stop_after(1 + seed % 8);
            let written = write_atomic(&*disk.root(), "f", b"new one").is_ok();
            disk.crash();
            let content = read(&disk).expect("the file is gone");
            match content.as_slice() {
                b"old" => old += 1,
                b"new one" => new += 1,
                other => panic!("seed {seed}: {other:?}"),
            }
            assert!(!written || content == b"new one", "seed {seed}: written and lost");
            write_atomic(&*disk.root(), "f", b"again").unwrap();
            assert_eq!(read(&disk).unwrap(), b"again");
        }
        assert!(old > 20 && new > 20);
    }

    #[test]
    fn removal_is_durable_and_oversized_file_is_refused() {
        let disk = SimDisk::new(1);
        write_atomic(&*disk.root(), "f", &[1; 101]).unwrap();
        let error = read_bounded(&*disk.root(), "f", 100).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        remove_durably(&*disk.root(), "f").unwrap();
        remove_durably(&*disk.root(), "f").unwrap();
        disk.crash();
        assert_eq!(read(&disk), None);
    }
}
