//! Runs the conformance vectors through the code paths of the node.
//!
//! `cargo suite conformance [WORD]` runs every case in the folder as a separate test, such as `ecdsa::policies::ID` or
//! `tools::decode ID`. `ORDAIN_VECTORS` selects another vector folder, relative to the workspace root (default
//! `tests/vectors`). The default folder must contain every kind. Kinds missing from another folder are skipped.

mod bft;
mod blocks;
mod blocksigs;
mod chain;
mod envelopes;
mod findings;
mod hashes;
mod kind;
mod messages;
mod msps;
mod policies;
mod tools;
mod updates;
mod vectors;

use std::process::ExitCode;
use std::sync::Arc;

use libtest_mimic::{Arguments, Trial};

use kind::Kind;
use vectors::{Folder, Vectors};

/// Vector sets with the same kinds, one per key type.
const KEYS: [&str; 2] = ["ecdsa", "ed25519"];

static KINDS: [Kind; 8] = [
    Kind {
        name: "hashes",
        list: hashes::list,
        check: hashes::check,
    },
    Kind {
        name: "policies",
        list: Folder::cases,
        check: policies::check,
    },
    Kind {
        name: "msps",
        list: Folder::cases,
        check: msps::check,
    },
    Kind {
        name: "blocksigs",
        list: Folder::cases,
        check: blocksigs::check,
    },
    Kind {
        name: "blocks",
        list: blocks::list,
        check: blocks::check,
    },
    Kind {
        name: "chain",
        list: Folder::cases,
        check: chain::check,
    },
    Kind {
        name: "envelopes",
        list: Folder::cases,
        check: envelopes::check,
    },
    Kind {
        name: "updates",
        list: Folder::cases,
        check: updates::check,
    },
];

/// Kinds that are not split by key type.
static UNKEYED: [Kind; 3] = [
    Kind {
        name: "bft",
        list: bft::list,
        check: bft::check,
    },
    Kind {
        name: "messages",
        list: Folder::cases,
        check: messages::check,
    },
    Kind {
        name: "tools",
        list: tools::list,
        check: tools::check,
    },
];

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    match Vectors::from_env().and_then(|vectors| tests_of(&vectors)) {
        Ok(tests) => libtest_mimic::run(&arguments, tests).exit_code(),
        Err(reason) => {
            println!("FAIL {reason}");
            ExitCode::FAILURE
        }
    }
}

fn tests_of(vectors: &Vectors) -> Result<Vec<Trial>, String> {
    let may_be_absent = !vectors.is_default();
    let mut tests = Vec::new();
    for key in KEYS {
        let set = Arc::new(vectors.set(key));
        for kind in &KINDS {
            tests.extend(kind.tests(&format!("{key}::"), &set, may_be_absent));
        }
    }
    let unkeyed = Arc::new(vectors.set(""));
    for kind in &UNKEYED {
        tests.extend(kind.tests("", &unkeyed, may_be_absent));
    }
    if tests.iter().all(Trial::has_ignored_flag) {
        return Err("the directory has no vectors".to_owned());
    }
    Ok(tests)
}
