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
    /// Messages between two members about their payment channels.
    payments
);
package!(
    /// Messages and stored records of members and guards for swap channels.
    swaps
);
package!(
    /// Stored records and protocol messages of a guard.
    guard
);
package!(
    /// Stored records of an arbitrator.
    arbitrator
);
