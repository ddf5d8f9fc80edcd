//! Decides which channels a revocation covers, and what its exit status promises.

/// The flags that are set.
#[derive(Clone, Copy)]
pub(super) struct Flags {
    pub(super) channel: bool,
    pub(super) channels: bool,
    pub(super) output: bool,
    pub(super) dry_run: bool,
    pub(super) user: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channels {
    /// The channel that `--channel` names.
    Named,
    /// Only the first channel, because a file holds one update.
    First,
    All,
}

#[derive(Clone, Copy)]
pub(super) struct Scope {
    pub(super) channels: Channels,
    /// Whether the command fails if it may have missed an unknown channel or an earlier certificate.
    pub(super) must_be_complete: bool,
}

impl Scope {
    pub(super) fn new(flags: Flags) -> Self {
        let channels = match flags {
            Flags { channel: true, .. } => Channels::Named,
            Flags { output: true, .. } => Channels::First,
            _ => Channels::All,
        };
        Self {
            channels,
            // Scripts rely on a plain --crl to succeed while a node is down.
            must_be_complete: (flags.user || flags.channels) && !flags.output && !flags.dry_run,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_decide_the_scope() {
        for (line, expected) in [
            ("--crl", (Channels::All, false)),
            ("--crl --channels", (Channels::All, true)),
            ("--crl --channel", (Channels::Named, false)),
            ("--crl --output", (Channels::First, false)),
            ("--user", (Channels::All, true)),
            ("--user --dry-run", (Channels::All, false)),
            ("--user --channel", (Channels::Named, true)),
            ("--user --output", (Channels::First, false)),
            ("--user --channel --output", (Channels::Named, false)),
        ] {
            let has = |flag| line.split(' ').any(|word| word == flag);
            let flags = Flags {
                channel: has("--channel"),
                channels: has("--channels"),
                output: has("--output"),
                dry_run: has("--dry-run"),
                user: has("--user"),
            };
            let scope = Scope::new(flags);
            assert_eq!((scope.channels, scope.must_be_complete), expected, "{line}");
        }
    }
}
