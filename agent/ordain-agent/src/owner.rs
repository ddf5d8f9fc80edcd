//! The account that a channel's records belong to. Any 64 digits are a key, so a damaged or replaced one would silently be another account.

use std::fs;
use std::path::{Path, PathBuf};

use cli::Failure;
use services::AccountKey;
use services::account::{Account, Checksum};

use crate::config::Config;
use crate::key_file::{self, KeyFileError};

/// In the folder of each channel: the account, with its checksum.
const FILE: &str = "account";

/// Reads the account's key, which must be the one that has written the records.
pub(crate) fn read_key(config: &Config) -> Result<AccountKey, Failure> {
    let key = key_file::read(&config.account_key).or_else(|error| {
        if let KeyFileError::Missing(_) = error {
            check(config, None)?;
            return Err(Failure::new(error));
        }
        Err(Failure::new(error)
            .hint("make that path a readable file with the key, such as account.key of a backup"))
    })?;
    check(config, Some(key.account()))?;
    Ok(key)
}

/// Refuses a key of another account than the one that has written the records. `account` is none where the key file is missing.
pub(crate) fn check(config: &Config, account: Option<Account>) -> Result<(), Failure> {
    let names = config.channels.iter().filter_map(|channel| channel.name().ok());
    let mut folders = names.map(|name| config.folder.join(name));
    folders.try_for_each(|folder| check_folder(&folder, &config.account_key, account))
}

fn check_folder(folder: &Path, key_file: &Path, account: Option<Account>) -> Result<(), Failure> {
    let Some(owner) = read(folder).filter(|owner| Some(*owner) != account) else {
        return Ok(());
    };
    let found = account.map_or("does not exist".to_owned(), |account| {
        format!("is the key of {}", account.with_checksum())
    });
    let (folder, key_file, owner) = (folder.display(), key_file.display(), owner.with_checksum());
    let what = format!("the records in {folder} are those of account {owner}, but {key_file} {found}");
    Err(Failure::new(what).hint(format!(
        "copy account.key from a backup to {key_file}. To give up that account with its money and begin a new one, move {folder} away"
    )))
}

/// Notes whose records are in `folder`, unless that is known.
pub(crate) fn record(folder: &Path, account: Account) {
    if read(folder).is_some() {
        return;
    }
    // The next start tries again, also after a write that was torn.
    if let Err(error) = fs::write(file(folder), account.with_checksum() + "\n") {
        tracing::warn!("{}: {error}", file(folder).display());
    }
}

/// None if the file is missing or damaged.
fn read(folder: &Path) -> Option<Account> {
    let text = fs::read_to_string(file(folder)).ok()?;
    let account: Account = text.trim().parse().ok()?;
    (account.checksum(text.trim()) != Checksum::Wrong).then_some(account)
}

fn file(folder: &Path) -> PathBuf {
    folder.join(FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_used_with_the_key_that_wrote_them_and_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let [own, other] = [1, 2].map(|seed| AccountKey::from_seed([seed; 32]).account());
        let check = |account| check_folder(folder.path(), Path::new("account.key"), account);
        assert!(check(Some(other)).is_ok() && check(None).is_ok());

        record(folder.path(), own);
        record(folder.path(), other);
        assert!(check(Some(own)).is_ok());
        for wrong in [Some(other), None] {
            let refusal = check(wrong).unwrap_err().to_string();
            assert!(refusal.contains(&own.with_checksum()), "{refusal}");
        }
    }

    #[test]
    fn a_damaged_note_stops_nothing_and_is_written_anew() {
        let folder = tempfile::tempdir().unwrap();
        let own = AccountKey::from_seed([1; 32]).account();
        let mut damaged = own.with_checksum();
        damaged.replace_range(..1, if damaged.starts_with('0') { "1" } else { "0" });
        for damaged in [damaged.as_str(), ""] {
            fs::write(file(folder.path()), damaged).unwrap();
            assert_eq!(read(folder.path()), None);
            record(folder.path(), own);
            assert_eq!(read(folder.path()), Some(own));
        }
    }
}
