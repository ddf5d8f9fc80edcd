//! Lets the package `tests` share the agent's compiled crates with `cargo test --workspace`, also if a command excludes
//! the agent's own tests. This empty crate is a dev-dependency, so its features never reach a `cargo build`.
