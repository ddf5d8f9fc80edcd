//! Block retention and archive settings: `FileLedger.{Retain,Archive}`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use ::settings::values::shown_bytes;

use super::go_duration;

const DAY_SECONDS: u64 = 24 * 3600;

/// The minimum range of a channel's newest blocks to keep on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Window {
    Time(Duration),
    Bytes(u64),
    Blocks(u64),
}

impl Window {
    #[must_use]
    pub fn doubled(self) -> Self {
        match self {
            Self::Time(time) => Self::Time(time.saturating_mul(2)),
            Self::Bytes(bytes) => Self::Bytes(bytes.saturating_mul(2)),
            Self::Blocks(blocks) => Self::Blocks(blocks.saturating_mul(2)),
        }
    }
}

/// Every number needs an unambiguous unit: `m` could be minutes or megabytes.
impl FromStr for Window {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = "the value must be a duration (30d, 12h, 90s), a size (500 GB, 800 MB) or a number of blocks (100000 blocks)";
        let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).ok_or(expected)?);
        let number: u64 = digits.parse().map_err(|_| expected)?;
        let times = |factor: u64| number.checked_mul(factor).ok_or(expected);
        match unit.trim().to_ascii_lowercase().as_str() {
            _ if number == 0 => {
                Err("a value of 0 would retain no blocks; leave the setting empty to retain all blocks")
            }
            "kb" => times(1 << 10).map(Self::Bytes),
            "mb" => times(1 << 20).map(Self::Bytes),
            "gb" => times(1 << 30).map(Self::Bytes),
            "tb" => times(1 << 40).map(Self::Bytes),
            "blocks" => Ok(Self::Blocks(number)),
            _ => settings::parse_age(text).map(Self::Time).ok_or(expected),
        }
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Time(time) if !time.is_zero() && time.as_secs().is_multiple_of(DAY_SECONDS) => {
                write!(f, "{}d", time.as_secs() / DAY_SECONDS)
            }
            Self::Time(time) => f.write_str(&go_duration(time)),
            Self::Bytes(bytes) => f.write_str(&shown_bytes(bytes)),
            Self::Blocks(blocks) => write!(f, "{blocks} blocks"),
        }
    }
}

/// The destination of closed segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveLocation {
    Folder(PathBuf),
    Bucket {
        cloud: Cloud,
        name: String,
        /// The object name prefix, without leading or trailing slashes. May be empty.
        prefix: String,
    },
}

/// The protocol of an object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    S3,
    Google,
    Azure,
}

impl fmt::Display for ArchiveLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(folder) => folder.display().fmt(f),
            Self::Bucket { cloud, name, prefix } => {
                let scheme = match cloud {
                    Cloud::S3 => "s3",
                    Cloud::Google => "gs",
                    Cloud::Azure => "az",
                };
                write!(f, "{scheme}://{name}/{prefix}")
            }
        }
    }
}

impl ArchiveLocation {
    /// Resolves a relative path against `base`.
    pub(super) fn parse(text: &str, base: &Path) -> Result<Self, &'static str> {
        let expected =
            "the value must be a directory path, or an s3://, gs:// or az:// URL with BUCKET/PREFIX";
        let Some((scheme, rest)) = text.split_once("://") else {
            return Ok(Self::Folder(base.join(text)));
        };
        let cloud = match scheme {
            "s3" => Cloud::S3,
            "gs" => Cloud::Google,
            "az" => Cloud::Azure,
            _ => return Err(expected),
        };
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if rest.contains(['?', '#']) {
            return Err(
                "the URL must not contain options; set variables such as AWS_REGION and AWS_ENDPOINT instead",
            );
        }
        if name.contains(['@', ':']) {
            return Err(
                "the URL must not contain a host or credentials; set variables such as AWS_ENDPOINT and \
                 AWS_ACCESS_KEY_ID instead",
            );
        }
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-._$".contains(c))
        {
            return Err("a bucket name may contain only letters, digits, dots, hyphens and underscores");
        }
        Ok(Self::Bucket {
            cloud,
            name: name.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_requires_an_unambiguous_unit() {
        for text in ["30d", "500 GB", "100000 blocks", "45s"] {
            assert_eq!(text.parse::<Window>().unwrap().to_string(), text);
        }
        assert_eq!("48h".parse::<Window>(), "2d".parse());
        for text in [
            "30",
            "30m",
            "d",
            "0d",
            "-1d",
            "1.5d",
            "99999999999999999 TB",
            "30 days",
        ] {
            assert!(text.parse::<Window>().is_err(), "{text}");
        }
    }

    #[test]
    fn an_archive_is_a_folder_or_a_bucket() {
        let parse = |text| ArchiveLocation::parse(text, Path::new("/etc/node"));
        assert_eq!(parse("old"), Ok(ArchiveLocation::Folder("/etc/node/old".into())));
        let bucket = ArchiveLocation::Bucket {
            cloud: Cloud::Google,
            name: "blocks".to_owned(),
            prefix: "a/b".to_owned(),
        };
        assert_eq!(parse("gs://blocks/a/b/"), Ok(bucket));
        for text in [
            "https://blocks",
            "s3://",
            "s3://host:9000/blocks",
            "s3://my blocks",
            "s3://blocks/a?region=b",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
