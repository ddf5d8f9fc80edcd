//! Cargo only compiles build dependencies for a package that has a build script.

fn main() {}
