//! The program's version, for `orderer version`, `/version` and the metric `fabric_version`.

use serde_json::json;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit: `ORDAIN_COMMIT` at build time, or else the one detected by `build.rs`.
pub const COMMIT: &str = match option_env!("ORDAIN_COMMIT") {
    Some(commit) => commit,
    None => "development build",
};

/// Returns the output of `orderer version`: Fabric's lines with this binary's values (`docs/spec/behaviour.md` §10.3),
/// followed by Ordain's own lines.
pub fn text() -> String {
    format!(
        "orderer:\n Version: {VERSION}\n Commit SHA: {COMMIT}\n Go version: none (written in Rust)\n OS/Arch: {}/{}\n \
         Ed25519: {}\n",
        std::env::consts::OS,
        architecture(std::env::consts::ARCH),
        ed25519(),
    )
}

/// Returns the version information as a single-line JSON object. `/version` also uses the names `Version` and
/// `CommitSHA`.
pub fn json() -> String {
    let printed = json!({
        "Version": VERSION,
        "CommitSHA": COMMIT,
        "OS": std::env::consts::OS,
        "Arch": architecture(std::env::consts::ARCH),
        "Ed25519": ed25519(),
    });
    format!("{printed}\n")
}

/// Returns the instruction set used to verify Ed25519 signatures. Like `curve25519-dalek`, picks the best that both the
/// build and the CPU support.
fn ed25519() -> &'static str {
    #[cfg(target_arch = "x86_64")]
    {
        const HAS_AVX512: bool = cfg!(any(
            curve25519_dalek_backend = "avx512",
            all(target_feature = "avx512ifma", target_feature = "avx512vl")
        ));
        if HAS_AVX512 && is_x86_feature_detected!("avx512ifma") && is_x86_feature_detected!("avx512vl") {
            return "AVX-512";
        }
        if is_x86_feature_detected!("avx2") {
            return "AVX2";
        }
    }
    "portable"
}

/// Returns Fabric's name for the architecture.
fn architecture(rust: &str) -> &str {
    match rust {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_have_the_names_that_tools_read() {
        let text = text();
        let names: Vec<_> = text.lines().filter_map(|line| line.split(": ").next()).collect();
        assert_eq!(
            names,
            [
                "orderer:",
                " Version",
                " Commit SHA",
                " Go version",
                " OS/Arch",
                " Ed25519"
            ]
        );
        assert!(text.contains(&format!(" Version: {VERSION}\n")), "{text}");
        assert_eq!(architecture("x86_64"), "amd64");
    }
}
