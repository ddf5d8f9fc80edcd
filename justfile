# `check` never writes to the sources; `fix` does.

# What a change must pass before review.
check: format-check lint doc deny test

# Formats and applies what clippy can apply by itself.
fix:
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

format-check:
    cargo fmt --all --check

lint:
    cargo clippy --workspace --all-targets -- -D warnings

doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --workspace

deny:
    cargo deny check bans licenses sources

# The unit tests alone: for each change while it is made.
unit *words:
    cargo unit {{words}}

# One suite of `tests/tests`, such as `cluster`; a word chooses the tests whose names contain it.
suite name *words:
    cargo suite {{name}} {{words}}

# Whether tests notice the faults that the patches of `tests/faults` put into the sources.
faults *words:
    tests/faults/run {{words}}

# All that need no privileges.
test:
    cargo test --workspace

# Other people's clients against real nodes; needs Node.js, Python and registries. Words choose scripts.
interop *words:
    tests/interop/run {{words}}

# Linters and tests of packaging; needs PyPI, systemd's tools, and the built `orderer` and `ordain`.
packaging:
    packaging/check

# The main job: a node, a channel, a load, and what came of it.
quickstart *flags:
    cargo run --release --bin orderer -- quickstart {{flags}}
