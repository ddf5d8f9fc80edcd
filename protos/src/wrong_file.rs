//! Ordinary explanations for a binary file that cannot be decoded. Commands try them before they report corruption.

/// How many leading bytes [`explain`] needs.
pub const HEAD_BYTES: usize = 512;

const ENCRYPTED: &str = "it is encrypted; decrypt it first";
/// The offset and the bytes that identify a format.
const FORMATS: [(usize, &[u8], &str); 12] = [
    (0, b"\x1f\x8b\x08", "it is compressed; run gunzip first"),
    (0, b"\x28\xb5\x2f\xfd", "it is compressed; run unzstd first"),
    (0, b"\xfd7zXZ", "it is compressed; run unxz first"),
    (0, b"BZh", "it is compressed; run bunzip2 first"),
    (0, b"\x04\x22\x4d\x18", "it is compressed; run unlz4 first"),
    (0, b"PK\x03\x04", "it is a zip archive; extract it first"),
    (257, b"ustar", "it is a tar archive; extract it first"),
    (0, b"age-encryption.org/", ENCRYPTED),
    (0, b"Salted__", ENCRYPTED),
    (0, b"-----BEGIN PGP MESSAGE", ENCRYPTED),
    (
        0,
        b"version https://git-lfs",
        "it is a Git LFS pointer; run git lfs pull",
    ),
    (
        0,
        b"\xff\xfe",
        "it is UTF-16 text, as PowerShell's > writes it; create it again without redirection",
    ),
];

/// Returns what a file that begins with `bytes` is, and the next step. A valid file may match by chance, so call this
/// only after decoding has failed.
pub fn explain(bytes: &[u8]) -> Option<&'static str> {
    let head = bytes.get(..HEAD_BYTES).unwrap_or(bytes);
    let format = FORMATS
        .iter()
        .find(|(offset, magic, _)| head.get(*offset..).is_some_and(|rest| rest.starts_with(magic)));
    format
        .map(|(.., explanation)| *explanation)
        .or_else(|| explain_text(head))
}

fn explain_text(head: &[u8]) -> Option<&'static str> {
    /// The first bytes of a truncated binary file may be printable.
    const TEXT_BYTES_MIN: usize = 16;
    let text = head
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(head)
        .trim_ascii();
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(byte);
    match text {
        _ if text.len() < TEXT_BYTES_MIN || text.iter().any(is_binary) => None,
        [b'{', ..] => Some("it is JSON; use the binary file, or convert it with ordain encode"),
        [b'<', ..] => Some("it is HTML or XML, probably an error page; download it again"),
        [b'`', ..] => Some("it begins with a Markdown code fence; delete the fence's two lines"),
        _ if text.starts_with(b"-----BEGIN ") => Some("it is a PEM certificate or key; check the file name"),
        _ if text.iter().all(is_base64) => Some("it is base64 text; decode it with base64 -d first"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_formats_are_named_and_damage_is_not() {
        let tar = [&[0; 257][..], b"ustar"].concat();
        for (bytes, word) in [
            (&b"\x1f\x8b\x08\0"[..], "gunzip"),
            (&tar[..], "tar"),
            (&b"\xef\xbb\xbf {\"header\": {\"number\": 0}}"[..], "JSON"),
            (&b"CiIaIOOwxEKY/BwU\r\nmvv0yA==\r\n"[..], "base64"),
            (&b"<!DOCTYPE html><p>Sign in"[..], "HTML"),
            (&b"```json\n{\"plan\": 1}\n```"[..], "code fence"),
        ] {
            assert!(explain(bytes).unwrap().contains(word), "{word}");
        }
        for damaged in [&b""[..], b"\nF", &[0; 600], &[0xff; 600]] {
            assert_eq!(explain(damaged), None);
        }
    }
}
