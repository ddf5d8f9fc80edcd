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
    /// All except the first channel, which lacks the organisation.
    Others,
}

#[derive(Clone, Copy)]
pub(super) struct Scope {
    pub(super) channels: Channels,
    /// Whether the command fails if it may have missed a channel or an earlier certificate.
    pub(super) must_be_complete: bool,
}

impl Scope {
    pub(super) fn new(flags: Flags, is_member_of_first: bool) -> Self {
        let channels = match flags {
            Flags { channel: true, .. } => Channels::Named,
            Flags { output: true, .. } => Channels::First,
            _ if is_member_of_first => Channels::All,
            _ => Channels::Others,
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
    fn flags_and_membership_decide_the_scope() {
        for (line, is_member, expected) in [
            ("--crl", true, (Channels::All, false)),
            ("--crl", false, (Channels::Others, false)),
            ("--crl --channels", true, (Channels::All, true)),
            ("--crl --channels", false, (Channels::Others, true)),
            ("--crl --channel", false, (Channels::Named, false)),
            ("--crl --output", false, (Channels::First, false)),
            ("--user", true, (Channels::All, true)),
            ("--user --dry-run", true, (Channels::All, false)),
            ("--user --channel", true, (Channels::Named, true)),
            ("--user --output", true, (Channels::First, false)),
            ("--user --channel --output", true, (Channels::Named, false)),
        ] {
            let has = |flag| line.split(' ').any(|word| word == flag);
            let flags = Flags {
                channel: has("--channel"),
                channels: has("--channels"),
                output: has("--output"),
                dry_run: has("--dry-run"),
                user: has("--user"),
            };
            let scope = Scope::new(flags, is_member);
            assert_eq!((scope.channels, scope.must_be_complete), expected, "{line}");
        }
    }
}
