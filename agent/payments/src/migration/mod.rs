//! Support for the records and the guards of earlier versions.
//!
//! | module | version | conversion |
//! |---|---|---|
//! | `guard_records` | 0.1.0 | a guard's records of an organisation become records of its accounts |
//! | `receipts` | 0.1.0 | receipts are separated from other preimages, and get a retention period |
//! | `old_guards` | 0.2.0 | swap channels are sent to a guard over a partner connection |

mod guard_records;
mod old_guards;
mod receipts;

pub(crate) use guard_records::SharedRecords;
pub(crate) use old_guards::{OldGuard, OldGuardLink};
