//! Decides which files to reload. Pure: the file stamps are passed as an argument.

/// Identifies the state of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) device: u64,
    pub(crate) inode: u64,
    pub(crate) bytes: u64,
    /// Time of the last content change, as seconds and nanoseconds.
    pub(crate) modified: (i64, i64),
    /// Time of the last change of content or metadata.
    pub(crate) changed: (i64, i64),
}

type Stamps = Vec<Option<Stamp>>;

/// Compares the files in use with those on disk.
#[derive(Debug)]
pub(crate) struct Changes {
    used: Stamps,
    last: Stamps,
}

impl Changes {
    pub(crate) fn since(used: Stamps) -> Self {
        Self {
            last: used.clone(),
            used,
        }
    }

    /// Takes the current stamps and returns the indexes of the changed files, provided that no stamp has changed since
    /// the previous call.
    pub(crate) fn settled(&mut self, now: Stamps) -> Vec<usize> {
        let has_settled = self.last == now;
        self.last = now;
        if !has_settled {
            return Vec::new();
        }
        let changed: Vec<usize> = (0..self.last.len())
            .filter(|at| self.last.get(*at) != self.used.get(*at))
            .collect();
        self.used.clone_from(&self.last);
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(number: u64) -> Stamp {
        Stamp {
            device: 1,
            inode: number,
            bytes: 1000,
            modified: (1, 0),
            changed: (1, 0),
        }
    }

    /// Builds stamps from inode numbers; 0 means a missing file.
    fn stamps(numbers: &[u64]) -> Stamps {
        let of_number = |number: &u64| (*number > 0).then(|| stamp(*number));
        numbers.iter().map(of_number).collect()
    }

    #[test]
    fn change_is_reported_once_after_settling() {
        let mut changes = Changes::since(stamps(&[1, 2]));
        for (now, expected) in [
            ([1, 2], vec![]),
            ([3, 2], vec![]),
            // The key is written shortly after the certificate.
            ([3, 4], vec![]),
            ([3, 4], vec![0, 1]),
            ([3, 4], vec![]),
        ] {
            assert_eq!(changes.settled(stamps(&now)), expected, "{now:?}");
        }
    }

    #[test]
    fn removal_is_reported_only_if_it_persists() {
        let mut changes = Changes::since(stamps(&[1]));
        for (now, is_read) in [
            (0, false),
            (1, false),
            (1, false),
            (0, false),
            (0, true),
            (2, false),
            (2, true),
        ] {
            assert_eq!(!changes.settled(stamps(&[now])).is_empty(), is_read, "{now}");
        }
    }
}
