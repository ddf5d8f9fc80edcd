//! The generated messages, one module for each file of the crate's `proto` folder.

macro_rules! package {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[allow(clippy::pedantic, reason = "generated code")]
        pub mod $name {
            include!(concat!(env!("OUT_DIR"), "/ordain.", stringify!($name), ".rs"));
        }
    };
}

package!(
    /// Who ticks, votes and issues, with which rules.
    setup
);
package!(
    /// Beats, and what keeps the clock going.
    clock
);
package!(
    /// Accounts and assets.
    asset
);
package!(
    /// Payment channels, their states and disputes.
    settlement
);
package!(
    /// Payment channels over two ordering channels.
    swap_channel
);
package!(
    /// What an agent keeps of a channel beside its state.
    replica
);
package!(
    /// Metered service between members.
    relay
);
package!(
    /// What organisations vote on.
    resolution
);
