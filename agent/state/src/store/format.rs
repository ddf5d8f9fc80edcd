//! The file format version. A binary refuses to open a file with an unknown version, because it would drop any new
//! fields from the records.
//!
//! | format | description |
//! |---|---|
//! | 1 | the first release, which stores no version |
//! | 2 | records may contain fields added in [rules version](crate::modules::version) 2 |
//! | 3 | records may contain fields added in version 3, and the state has a hash that must be updated with each write |
//! | 4 | pending messages and outcomes may belong to batches |

use super::{Store, StoreError};
use crate::interface::Writes;
use crate::modules::RulesVersion;

/// The latest format that this program reads.
const NEWEST: u64 = RulesVersion::NEWEST as u64;
/// Key of the format version. The first release treats it as an unreadable sub-channel record and refuses to start.
const KEY: &[u8] = b"sub/";
/// No protobuf message starts with this byte.
const NO_MESSAGE: u8 = 0;

/// Refuses a file written by a newer program.
pub(super) fn check(store: &Store) -> Result<(), StoreError> {
    let format = stored_version(store)?;
    if format > NEWEST {
        return Err(store.error(format!(
            "the file uses format version {format}, but this agent supports only versions up to {NEWEST}; \
             the file was not modified; run the agent version that wrote it, or a newer one"
        )));
    }
    Ok(())
}

fn stored_version(store: &Store) -> Result<u64, StoreError> {
    let Some(value) = store.get(KEY)? else {
        return Ok(1);
    };
    let number = value
        .strip_prefix(&[NO_MESSAGE])
        .and_then(|number| number.try_into().ok());
    number
        .map(u64::from_be_bytes)
        .ok_or_else(|| store.unreadable(KEY, &"the format version is not a number"))
}

/// Raises a file to the latest format, which locks out older programs.
pub async fn raise(store: &Store) -> Result<(), StoreError> {
    raise_for(store, RulesVersion::NEWEST).await
}

/// Raises a file's format just enough to lock out binaries that do not support these rules.
pub async fn raise_for(store: &Store, rules: RulesVersion) -> Result<(), StoreError> {
    if stored_version(store)? >= rules as u64 {
        return Ok(());
    }
    set(store, rules as u64).await
}

async fn set(store: &Store, format: u64) -> Result<(), StoreError> {
    let value = [&[NO_MESSAGE], &format.to_be_bytes()[..]].concat();
    store.write(Writes::from([(KEY.to_vec(), Some(value))])).await
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use prost::Message as _;
    use redb::backends::InMemoryBackend;

    use super::*;
    use crate::interface::Source as _;
    use crate::wire::settlement::Params;

    fn store() -> Store {
        Store::on(InMemoryBackend::new(), Path::new("own.redb")).unwrap()
    }

    #[tokio::test]
    async fn file_with_a_newer_format_is_refused() {
        let store = store();
        set(&store, NEWEST + 1).await.unwrap();
        let error_text = check(&store).unwrap_err().to_string();
        assert!(
            error_text.contains("own.redb: the file uses format version 5"),
            "{error_text}"
        );
        assert!(
            error_text.contains("run the agent version that wrote it"),
            "{error_text}"
        );
    }

    #[tokio::test]
    async fn first_release_does_not_start_on_a_newer_format() {
        let store = store();
        assert_eq!(stored_version(&store).unwrap(), 1);
        raise(&store).await.unwrap();
        assert_eq!(stored_version(&store).unwrap(), NEWEST);
        check(&store).unwrap();
        // The first release decodes every record with this key prefix and stops on a failure. This value is not a valid
        // message.
        let record = store.view().unwrap().get(KEY).unwrap().unwrap();
        assert!(Params::decode(&record[..]).is_err());
    }
}
