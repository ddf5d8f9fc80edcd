//! YAML trees with line numbers, re-exported from the `yaml` crate.

pub use ::yaml::{
    BYTES_MAX, Cursor, DEPTH_MAX, Document, Entry, Map, Node, Scalar, Value, YamlError, YamlFault, parse,
    read,
};

/// The former name of [`Cursor`].
#[deprecated(note = "renamed to Cursor")]
pub type Place<'a> = Cursor<'a>;
