//! The generated messages, with one module per file in the crate's `proto` directory.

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
    /// Tickers, voters, issuers and rules versions.
    setup
);
package!(
    /// Beats and wake requests.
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
    /// Payment channels across two ordering channels.
    swap_channel
);
package!(
    /// The records that an agent stores for a channel in addition to its state.
    replica
);
package!(
    /// Metered services between members.
    relay
);
package!(
    /// Voting by organisations.
    resolution
);
