//! Without mutual TLS, nodes and agents serve only their own user and root.

use tests::fixture::page::{Shell, Step};

pub(crate) async fn only_the_own_user_and_root_control_a_node_or_an_agent() {
    let script = tokio::task::spawn_blocking(|| {
        let folder = tempfile::tempdir().expect("a temporary directory");
        Shell::start(folder.path(), &[]).step(&Step {
            command: format!("bash {}/tests/root/other_user.sh", env!("CARGO_MANIFEST_DIR")),
            output: None,
        });
    });
    script.await.expect("every command should succeed");
}
