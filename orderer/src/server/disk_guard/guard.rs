//! Decides when intake stops for lack of disk space, and when it resumes. Performs no I/O.

use std::path::PathBuf;

use crate::config::DiskGuard;

/// One of the node's data folders, and its free space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataFolder {
    /// The setting that configures the folder.
    pub key: &'static str,
    pub folder: PathBuf,
    /// Bytes available to this user.
    pub free_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GuardStep {
    /// Stop intake, with this reason for clients.
    Stop(String),
    Resume,
    Nothing,
}

/// Stops intake below one threshold and resumes it above a higher one.
#[derive(Debug)]
pub struct Guard {
    settings: DiskGuard,
    is_low: bool,
}

impl Guard {
    /// Creates a guard with intake running.
    pub fn new(settings: DiskGuard) -> Self {
        Self {
            settings,
            is_low: false,
        }
    }

    /// True between [`GuardStep::Stop`] and [`GuardStep::Resume`].
    pub fn is_low(&self) -> bool {
        self.is_low
    }

    /// Decides whether to stop or resume intake, based on the folders whose free space is known.
    pub fn check(&mut self, data_folders: &[DataFolder]) -> GuardStep {
        let Some(least) = data_folders
            .iter()
            .min_by_key(|data_folder| data_folder.free_bytes)
        else {
            return GuardStep::Nothing;
        };
        if !self.is_low && least.free_bytes < self.settings.min_free_bytes {
            self.is_low = true;
            return GuardStep::Stop(self.reason(least));
        }
        if self.is_low && least.free_bytes >= self.settings.resume_free_bytes {
            self.is_low = false;
            return GuardStep::Resume;
        }
        GuardStep::Nothing
    }

    fn reason(&self, data_folder: &DataFolder) -> String {
        let megabytes = |bytes: u64| bytes >> 20;
        format!(
            "only {} MB free on the disk for {} ({}), below General.DiskGuard.MinFree ({} MB); intake will \
             resume at {} MB",
            megabytes(data_folder.free_bytes),
            data_folder.key,
            data_folder.folder.display(),
            megabytes(self.settings.min_free_bytes),
            megabytes(self.settings.resume_free_bytes)
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MB: u64 = 1 << 20;

    fn guard() -> Guard {
        Guard::new(DiskGuard {
            min_free_bytes: 100 * MB,
            resume_free_bytes: 150 * MB,
            interval: Duration::from_secs(1),
        })
    }

    fn data_folders(free: &[u64]) -> Vec<DataFolder> {
        let keys = ["FileLedger.Location", "Consensus.WALDir", "Consensus.SnapDir"];
        let data_folder = |(key, free): (&'static str, &u64)| DataFolder {
            key,
            folder: PathBuf::from("/data"),
            free_bytes: free * MB,
        };
        keys.into_iter().zip(free).map(data_folder).collect()
    }

    #[test]
    fn intake_stops_and_resumes_with_hysteresis() {
        let mut guard = guard();
        for (free, stops, resumes) in [
            (500, false, false),
            (100, false, false),
            (99, true, false),
            (10, false, false),
            (149, false, false),
            (150, false, true),
            (101, false, false),
            (99, true, false),
        ] {
            let step = guard.check(&data_folders(&[free]));
            assert_eq!(matches!(step, GuardStep::Stop(_)), stops, "{free}: {step:?}");
            assert_eq!(step == GuardStep::Resume, resumes, "{free}: {step:?}");
        }
    }

    #[test]
    fn fullest_disk_decides_and_is_named() {
        let mut guard = guard();
        let step = guard.check(&data_folders(&[900, 42, 900]));
        let text = "only 42 MB free on the disk for Consensus.WALDir (/data), below General.DiskGuard.MinFree (100 \
                    MB); intake will resume at 150 MB";
        assert_eq!(step, GuardStep::Stop(text.to_owned()));
        assert_eq!(guard.check(&data_folders(&[149, 900, 900])), GuardStep::Nothing);
        assert_eq!(guard.check(&data_folders(&[150, 900, 900])), GuardStep::Resume);
    }

    #[test]
    fn unreadable_disks_change_nothing() {
        let mut guard = guard();
        assert_eq!(guard.check(&[]), GuardStep::Nothing);
        assert!(!guard.is_low());
    }
}
