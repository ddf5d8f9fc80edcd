//! Converts stored records from earlier formats.
//!
//! | module | conversion |
//! |---|---|
//! | `guard_records` | a guard's records of an organisation become records of its accounts |
//! | `receipts` | receipts are separated from other preimages, and get a retention period |

mod guard_records;
mod receipts;

pub(crate) use guard_records::SharedRecords;
