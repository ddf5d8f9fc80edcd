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
    /// What two members say to each other about their payment channels.
    payments
);
package!(
    /// What members and guards say and keep about swap channels.
    swaps
);
package!(
    /// What a guard keeps.
    guard
);
package!(
    /// What an arbitrator keeps.
    arbitrator
);
