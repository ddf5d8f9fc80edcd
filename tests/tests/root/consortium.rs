//! The life of a consortium under load. Each organisation is an OS user, and they exchange only public files.

use tests::fixture::page::{Shell, Step};

pub(crate) async fn raft_loses_nothing_from_founding_to_expiry() {
    run_story("etcdraft").await;
}

pub(crate) async fn bft_loses_nothing_from_founding_to_expiry() {
    run_story("bft").await;
}

async fn run_story(consensus: &'static str) {
    let story = tokio::task::spawn_blocking(move || {
        // The other users must be able to reach the directory, which TMPDIR does not guarantee.
        let folder = tempfile::tempdir_in("/tmp").expect("a temporary directory");
        let mut shell = Shell::start(folder.path(), &[("CONSENSUS", consensus.to_owned())]);
        let chapters = include_str!("consortium_story.sh").split("\n\n");
        for command in [include_str!("consortium.sh")].into_iter().chain(chapters) {
            shell.step(&Step {
                command: command.to_owned(),
                output: None,
            });
        }
    });
    story.await.expect("every chapter should succeed");
}
