//! An agent whose disk fills at varied moments resumes automatically, and neither loses nor duplicates payments.

use std::process::Command;

use futures::future::join_all;
use tests::fixture::small_disk::{Filler, mount_small};
use tokio::runtime::Runtime;

use super::*;

const ROUNDS: u64 = 6;
const FAILED_WRITE: &str = "pending writes will be retried";

/// Unmounts a folder when it is dropped.
struct Mount(std::path::PathBuf);

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

async fn until_payments(books: &[Arc<Books>; 2], count: u64) {
    for books in books {
        let wanted = books.count() + count;
        until("payments", async || books.count() >= wanted).await;
    }
}

#[test]
#[ignore = "needs root; `.ci/run --all agent-full-disk` runs it"]
fn payments_count_once_after_full_disks() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut agents = MEMBERS.map(|name| members.agent(name));
    let _mounts = agents.each_ref().map(|agent| {
        mount_small(&agent.records(), "64m");
        Mount(agent.records())
    });
    agents.iter_mut().for_each(Agent::launch);
    agents.iter().for_each(Agent::wait_until_ready);
    let ids = runtime.block_on(async {
        let [bank, north, _] = &agents;
        begin(&members, bank).await.expect("the setup and the funding");
        let to_south = open(north, "south", [DEPOSIT, 0]).await;
        [to_south, open(bank, "north", [0, DEPOSIT]).await]
    });
    let (books, is_over) = (<[Arc<Books>; 2]>::default(), Arc::<AtomicBool>::default());
    let payers = ids.iter().zip(&books).map(|(id, books)| {
        let (address, id) = (agents[1].api().to_owned(), id.clone());
        runtime.spawn(keep_paying(address, id, Arc::clone(books), Arc::clone(&is_over)))
    });
    let payers: Vec<_> = payers.collect();

    for (round, index) in (0..ROUNDS).zip((0..agents.len()).cycle()) {
        let agent = &mut agents[index];
        runtime.block_on(async {
            until_payments(&books, 1 + 40 * round).await;
            let failures = || agent.log().matches(FAILED_WRITE).count();
            let before = failures();
            let filler = Filler::start(&agent.records());
            until("a failed write", async || failures() > before).await;
            // The agent tries to open its files again meanwhile.
            sleep(Duration::from_millis(400 * round)).await;
            drop(filler);
            until_payments(&books, 20).await;
        });
        agent.kill();
        agent.launch();
        agent.wait_until_ready();
    }
    runtime.block_on(async {
        until_payments(&books, 20).await;
        is_over.store(true, Ordering::Relaxed);
        let paid = timeout(TIMEOUT, join_all(payers)).await;
        for payer in paid.expect("the last payments should complete") {
            payer.expect("no task should panic");
        }
        let closed = timeout(TIMEOUT, killed::close(&members, &agents[1], &ids)).await;
        let [bank, north, south] = closed.expect("closed in time").expect("closed");
        books[0].check(south);
        books[1].check(bank);
        assert_eq!(bank + north + south, MONEY);
    });
}
