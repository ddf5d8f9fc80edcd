//! The generated messages, with one module for each file in the crate's `proto` directory.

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
    /// Swap channel messages and stored records, used by members and guards.
    swaps
);
package!(
    /// A guard's stored records and protocol messages.
    guard
);
package!(
    /// An arbitrator's stored records.
    arbitrator
);
