//! Reads whole files into memory, up to a size limit.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::text;

/// The default limit. It is enough for a large block in JSON, and also bounds an endless stream.
pub const BYTES_MAX: u64 = 256 << 20;

/// Like [`std::fs::read`], but refuses a file larger than [`BYTES_MAX`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(path.as_ref(), BYTES_MAX)
}

/// Like [`read`], for [text](text::decode).
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    text::decode(&read(path)?)
}

/// Like [`read`], for a file that may be [text or binary](text::decode_unless_binary), such as PEM or DER.
pub fn read_text_or_binary(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read(path).map(text::decode_unless_binary)
}

/// Reads a file of at most `bytes_max` bytes, a whole number of MiB. A larger regular file is refused unread.
pub fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    check_size(file.metadata()?.len(), bytes_max)?;
    read_stream(file, bytes_max)
}

/// Like [`read_at_most`], for a stream.
pub fn read_stream(stream: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    stream.take(bytes_max + 1).read_to_end(&mut content)?;
    check_size(content.len() as u64, bytes_max)?;
    Ok(content)
}

/// Fails if `bytes` exceeds `bytes_max`.
pub fn check_size(bytes: u64, bytes_max: u64) -> io::Result<()> {
    if bytes > bytes_max {
        let message = format!("the input exceeds the limit of {} MiB", bytes_max >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn stream_is_read_up_to_the_limit() {
        assert_eq!(
            read_stream(io::repeat(7).take(MIB), MIB).unwrap().len() as u64,
            MIB
        );
        let error = read_at_most(Path::new("/dev/zero"), MIB).unwrap_err();
        assert_eq!(error.to_string(), "the input exceeds the limit of 1 MiB");
    }
}
