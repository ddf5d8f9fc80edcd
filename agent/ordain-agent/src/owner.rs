//! The account that owns a channel's records. Any 64 digits are a valid key, so a corrupt or replaced key would
//! otherwise silently select another account.

use std::fs;
use std::path::{Path, PathBuf};

use cli::Failure;
use services::AccountKey;
use services::account::{Account, Checksum};

use crate::config::Config;
use crate::key_file::{self, KeyFileError};

/// File in each channel's folder that stores the account with its checksum.
const FILE: &str = "account";

/// Reads the account key, which must be the key that wrote the records.
pub(crate) fn read_key(config: &Config) -> Result<AccountKey, Failure> {
    let key = key_file::read(&config.account_key).or_else(|error| {
        if let KeyFileError::Missing(_) = error {
            check(config, None)?;
            return Err(Failure::new(error));
        }
        Err(Failure::new(error)
            .hint("restore a readable key file to that path, for example account.key from a backup"))
    })?;
    check(config, Some(key.account()))?;
    Ok(key)
}

/// Rejects a key that does not belong to the account that wrote the records. `account` is `None` if the key file is
/// missing.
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
    let what = format!("the records in {folder} belong to account {owner}, but {key_file} {found}");
    Err(Failure::new(what).hint(format!(
        "copy account.key from a backup to {key_file}. To abandon that account and its funds and create a \
         new account, move {folder} elsewhere"
    )))
}

/// Records the owner of the records in `folder`, unless it is already recorded.
pub(crate) fn record(folder: &Path, account: Account) {
    if read(folder).is_some() {
        return;
    }
    // If this write fails or is torn, the agent retries it at the next start.
    if let Err(error) = fs::write(file(folder), account.with_checksum() + "\n") {
        tracing::warn!("{}: {error}", file(folder).display());
    }
}

/// Returns `None` if the file is missing or corrupt.
fn read(folder: &Path) -> Option<Account> {
    let text = input::file::read_to_string(file(folder)).ok()?;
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
    fn records_require_the_key_that_wrote_them() {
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
    fn corrupt_owner_file_is_ignored_and_rewritten() {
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
