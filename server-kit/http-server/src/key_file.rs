//! Reads key and certificate files, which are often owned by a different user than the process.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::process::geteuid;

/// Reads a text file as UTF-8, or a binary file unchanged. If permission is denied, the error reports the process's
/// user and the file's owner.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    input::file::read_text_or_binary(path).map_err(|error| {
        if error.kind() != io::ErrorKind::PermissionDenied {
            return error;
        }
        let owner = fs::metadata(path).ok().map(|file| (file.uid(), file.mode()));
        io::Error::new(error.kind(), refusal(&error, geteuid().as_raw(), owner))
    })
}

fn refusal(error: &io::Error, user: u32, owner: Option<(u32, u32)>) -> String {
    match owner {
        Some((owner, mode)) => {
            let mode = mode & 0o7777;
            format!(
                "{error}; this process runs as user {user}, and the file belongs to user {owner} with mode {mode:04o}"
            )
        }
        None => format!("{error}; this process runs as user {user}, which cannot open the file's directory"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permission_error_names_file_owner() {
        let error = io::Error::from(io::ErrorKind::PermissionDenied);
        assert_eq!(
            refusal(&error, 7051, Some((0, 0o100_600))),
            "permission denied; this process runs as user 7051, and the file belongs to user 0 with mode 0600"
        );
        assert!(refusal(&error, 7051, None).ends_with("which cannot open the file's directory"));
    }

    #[test]
    fn missing_file_returns_not_found() {
        assert_eq!(
            read(Path::new("/missing")).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }
}
