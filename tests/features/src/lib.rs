//! Cargo selects a dependency's features from the packages named on the command line, so `cargo test -p ledger` would
//! rebuild many dependencies after `cargo test --workspace`. A dev-dependency on this empty crate makes both commands
//! select the same features. The test `features` in `tests/tests/docs` reports a missing entry.
