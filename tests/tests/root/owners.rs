//! A node must still be able to read the files that root has replaced.

use tests::fixture::page::{Shell, Step};

const SCRIPT: &str = "
ordain network init net --nodes 1
cd net
chown -hR 61001:61002 .
chmod 640 orderer1/tls/server.key
ordain crypto renew --new-key orderer1
ordain crypto renew --ca .
test -f orderer1/tls/server.key.old
test $(stat -c %a orderer1/tls/server.key) = 640
test $(find . ! -uid 61001 -o ! -gid 61002 | wc -l) = 0";

pub(crate) async fn files_renewed_by_root_keep_owner_and_mode() {
    let script = tokio::task::spawn_blocking(|| {
        let folder = tempfile::tempdir().expect("a temporary directory");
        Shell::start(folder.path(), &[]).step(&Step {
            command: SCRIPT.to_owned(),
            output: None,
        });
    });
    script.await.expect("every command should succeed");
}
