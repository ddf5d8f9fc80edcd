//! A backup is taken during payments and restored after the loss of the disk.

use std::fs;

use tokio::runtime::Runtime;

use super::*;

/// Waits until several more payments have completed.
async fn pays_on(books: &Books) {
    let before = books.count();
    until("payments resume", async || {
        books.count() > before + 2 * PAYMENTS_PER_REQUEST
    })
    .await;
}

#[test]
fn online_backup_restores_the_agents_funds() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, mut agents) = start(&runtime);
    let id = runtime.block_on(open(&agents[1], "south", [DEPOSIT, 0]));
    let (books, is_over) = (Arc::<Books>::default(), Arc::<AtomicBool>::default());
    let address = agents[1].api().to_owned();
    let paying = runtime.spawn(keep_paying(address, id, Arc::clone(&books), Arc::clone(&is_over)));

    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup");
    let backup = backup.to_str().expect("text");
    runtime.block_on(pays_on(&books));
    agents[1].succeed(&["backup", backup]);
    runtime.block_on(pays_on(&books));
    is_over.store(true, Ordering::Relaxed);
    let paid = runtime.block_on(async { timeout(TIMEOUT, paying).await });
    paid.expect("the last payment should complete")
        .expect("no task should panic");

    agents[1].kill();
    let key = fs::read(agents[1].key_file()).expect("a key");
    fs::write(agents[1].key_file(), "ab".repeat(32)).expect("another key");
    let refusal = agents[1].fail(&[]);
    assert!(refusal.contains("copy account.key from a backup"), "{refusal}");
    fs::write(agents[1].key_file(), key).expect("the key");

    for channel in fs::read_dir(agents[1].records()).expect("records") {
        fs::write(channel.expect("a folder").path().join("own.redb"), [7; 5000]).expect("damaged");
    }
    let refusal = agents[1].fail(&[]);
    assert!(refusal.contains("ordain-agent restore"), "{refusal}");
    fs::remove_dir_all(agents[1].records()).expect("moved away");
    agents[1].succeed(&["restore", backup]);

    agents[1].wipe();
    agents[1].succeed(&["restore", backup]);
    agents[1].launch();
    agents[1].wait_until_ready();
    runtime.block_on(async {
        // The agent closes with the newest state, which the partner provides.
        for agent in &agents[1..] {
            until("the payment channel is closed", async || has_none(agent).await).await;
        }
        let mut north = api(&agents[1]).await;
        let [_, rest, received] = balances(&members, &mut north).await.expect("balances");
        books.check(received);
        assert_eq!(rest + received, MONEY);
    });
}
