//! The number of a file's format. A program refuses a number that it does not know: it would drop what is new in the records.
//!
//! | format | |
//! |---|---|
//! | 1 | that of the first release, which has no number |
//! | 2 | records may have what came with version 2 of [all rules](crate::modules::version) |
//! | 3 | the same for version 3, and the state has a hash that must be updated with each write |

use super::{Store, StoreError};
use crate::fold::{Source as _, Writes};
use crate::modules::RulesVersion;

/// The newest one that this program reads.
const NEWEST: u64 = RulesVersion::NEWEST as u64;
/// Where the number lies. The first release takes it for the record of a sub-channel that it cannot read, and does not start.
const KEY: &[u8] = b"sub/";
/// No protobuf message begins with it.
const NO_MESSAGE: u8 = 0;

/// Refuses a file that a newer program has written.
pub(super) fn check(store: &Store) -> Result<(), StoreError> {
    let format = of(store)?;
    if format > NEWEST {
        return Err(store.error(format!(
            "it has format {format}, and this program reads formats up to {NEWEST}; nothing was changed; run the version of the \
             program that wrote it, or a newer one"
        )));
    }
    Ok(())
}

fn of(store: &Store) -> Result<u64, StoreError> {
    let Some(value) = store.get(KEY)? else {
        return Ok(1);
    };
    let number = value
        .strip_prefix(&[NO_MESSAGE])
        .and_then(|number| number.try_into().ok());
    number
        .map(u64::from_be_bytes)
        .ok_or_else(|| store.unreadable(KEY, &"it is no number"))
}

/// Gives a file the newest format, which keeps older programs out.
pub async fn raise(store: &Store) -> Result<(), StoreError> {
    raise_for(store, RulesVersion::NEWEST).await
}

/// Keeps out only the programs that lack these rules.
pub async fn raise_for(store: &Store, rules: RulesVersion) -> Result<(), StoreError> {
    if of(store)? >= rules as u64 {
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
    use crate::wire::settlement::Params;

    fn store() -> Store {
        Store::on(InMemoryBackend::new(), Path::new("own.redb")).unwrap()
    }

    #[tokio::test]
    async fn a_file_of_a_newer_format_is_refused() {
        let store = store();
        set(&store, NEWEST + 1).await.unwrap();
        let told = check(&store).unwrap_err().to_string();
        assert!(told.contains("own.redb: it has format 4"), "{told}");
        assert!(
            told.contains("run the version of the program that wrote it"),
            "{told}"
        );
    }

    #[tokio::test]
    async fn the_first_release_does_not_start_on_a_newer_format() {
        let store = store();
        assert_eq!(of(&store).unwrap(), 1);
        raise(&store).await.unwrap();
        assert_eq!(of(&store).unwrap(), NEWEST);
        check(&store).unwrap();
        // It decodes all records that begin with this key, and stops where it cannot: no message begins like this.
        let record = store.view().unwrap().get(KEY).unwrap().unwrap();
        assert!(Params::decode(&record[..]).is_err());
    }
}
