# `check` never writes to the sources; `fix` does.

# The checks that a change must pass before review.
check:
    .ci/run

# Formats the code and applies clippy's automatic fixes.
fix:
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

# Regenerates the reference pages from the code.
reference:
    ORDAIN_WRITE_REFERENCE=1 cargo test --workspace --lib --test docs reference::

format-check:
    cargo fmt --all --check

lint:
    cargo clippy --workspace --all-targets -- -D warnings

doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --workspace

deny:
    cargo deny check bans licenses sources

# Runs only the unit tests, for quick feedback during development.
unit *words:
    cargo unit {{words}}

# Runs one suite of `tests/tests`, such as `cluster`. An optional word filters the tests by name.
suite name *words:
    cargo suite {{name}} {{words}}

# Checks that the tests detect the faults injected by the patches in `tests/faults`.
faults *words:
    tests/faults/run {{words}}

# Tests the ordering service, without the agent and the long suites.
test-ordering:
    cargo test-ordering

# Runs all tests that need no privileges.
test:
    cargo test --workspace

# Runs third-party clients against real nodes. Needs Node.js, Python and their registries. Words select scripts.
interop *words:
    tests/interop/run {{words}}

# Lints and tests the packaging. Needs PyPI, systemd's tools, and the built `orderer` and `ordain`.
packaging:
    packaging/check

# Starts a node, creates a channel, runs a load test and shows the results.
quickstart *flags:
    cargo run --features dev --bin orderer -- quickstart {{flags}}
