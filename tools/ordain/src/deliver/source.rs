//! Reads blocks from any orderer that has them.

use protos::{BlockNumber, SealedBlock};
use sdk::blocks::Signers;
use sdk::connection_file::ConnectionFile;
use sdk::{Address, Blocks, Client, Error};
use tokio::time::timeout;

use crate::connect::{ConnectedOrderer, NOTICE_DELAY, Wait, lenient_client};
use crate::{Failure, admin_tls};

/// Blocks up to this size are verified and printed together.
const BATCH_BYTES_MAX: usize = 256 << 10;

pub(super) struct Source {
    file: ConnectionFile,
    blocks: Blocks,
    /// Whether the blocks need no further verification.
    pub(super) is_verified: bool,
    /// The orderer last reported to the user.
    from: Address,
    /// Whether the last notice reported that no orderer is ordering the channel.
    is_stale: bool,
    wait: Wait,
}

impl Source {
    /// Opens a stream that starts at block `first` on the orderer `reached`. Blocks are verified here only on a BFT
    /// channel, where a single orderer cannot be trusted. If `uses_genesis` is set, verification starts from the
    /// genesis block in the connection file.
    pub(super) async fn open(
        file: &ConnectionFile,
        reached: &ConnectedOrderer,
        first: BlockNumber,
        uses_genesis: bool,
        mut wait: Wait,
    ) -> Result<Self, Failure> {
        let mut file = file.clone();
        let open = async {
            let mut client = client_at(&file, reached).await?;
            // A config that fails verification must not prevent the caller's own checks, or their omission.
            let mut is_unverifiable = client.verified_config().await.is_err();
            if is_unverifiable && !uses_genesis {
                (file.genesis, is_unverifiable) = (None, false);
                client = client_at(&file, reached).await?;
            }
            if let Some(blocks) = client.bft_blocks(first.0).await? {
                return Ok((blocks, true));
            }
            if is_unverifiable && file.genesis.take().is_some() {
                client = client_at(&file, reached).await?;
            }
            client
                .unverified_blocks(first.0)
                .await
                .map(|blocks| (blocks, false))
        };
        let (blocks, is_verified) = wait.until("a connection", Box::pin(open)).await??;
        Ok(Self {
            from: blocks.orderer().clone(),
            is_stale: reached.is_stale,
            file,
            blocks,
            is_verified,
            wait,
        })
    }

    pub(super) fn signers(&self) -> Signers {
        self.blocks.signers()
    }

    /// Receives the next blocks, beginning with `due`.
    pub(super) async fn next(&mut self, due: BlockNumber) -> Result<Vec<SealedBlock>, Failure> {
        let next = receive(&mut self.blocks, &mut self.is_stale);
        let blocks = match self.wait.until(format_args!("block {due}"), next).await? {
            Err(Error::Refused { status, .. }) if status == "NOT_FOUND" => {
                return Err(gap(&self.file, due).await);
            }
            blocks => blocks?,
        };
        let blocks = blocks.ok_or_else(|| Failure::new("the command is shutting down"))?;
        let from = self.blocks.orderer();
        if *from != self.from {
            cli::note!("{} stopped delivering blocks; continuing with {from}", self.from);
            self.from = from.clone();
        }
        Ok(blocks)
    }
}

async fn client_at(file: &ConnectionFile, reached: &ConnectedOrderer) -> Result<Client, Error> {
    let client = lenient_client(file)?;
    // The orderers and the preference are final only after the first request.
    client.targets().await;
    if let Some(orderer) = client
        .orderers()
        .iter()
        .find(|one| *one.address() == reached.address)
    {
        orderer.prefer();
    }
    Ok(client)
}

/// Builds the error for the case where the nodes have the channel but none of them serves block `due`.
async fn gap(file: &ConnectionFile, due: BlockNumber) -> Failure {
    let end = timeout(NOTICE_DELAY, first_stored(file)).await.ok().flatten();
    let cause = "the nodes have pruned old blocks, or joined with --recent";
    match end.filter(|end| *end > due.0) {
        Some(end) => Failure::new(format!("blocks {due} to {} are missing: {cause}", end - 1)).hint(format!(
            "continue with --from {end}, or read from a node that has all blocks"
        )),
        None => Failure::new(format!(
            "block {due} is missing: {cause}, or the channel was removed"
        ))
        .hint("run ordain channel info to find the node's first block, and pass that number to --from"),
    }
}

/// Returns the lowest block number from which a node has all blocks on its disk.
async fn first_stored(file: &ConnectionFile) -> Option<u64> {
    let channel = file.channel_id().ok()?;
    let mut firsts = Vec::new();
    for (_, node) in admin_tls::listeners(file).await.ok()? {
        if let Ok(info) = node.info(&channel).await {
            firsts.extend(info.retention.map(|retention| retention.first_block));
        }
    }
    firsts.into_iter().min()
}

/// Receives the next blocks, and reports when ordering stalls or resumes in the meantime.
async fn receive(blocks: &mut Blocks, is_stale: &mut bool) -> Result<Option<Vec<SealedBlock>>, Error> {
    loop {
        match timeout(NOTICE_DELAY, blocks.next_batch(BATCH_BYTES_MAX)).await {
            Ok(Err(Error::Unavailable { .. })) if blocks.may_be_stale() => {}
            Ok(next) => return next,
            Err(_) => {}
        }
        if *is_stale == blocks.may_be_stale() {
            continue;
        }
        *is_stale = !*is_stale;
        let from = blocks.orderer();
        if *is_stale {
            cli::note!(
                "no node is currently ordering the channel, so there may be newer blocks; waiting on {from}"
            );
        } else {
            cli::note!("ordering has resumed; continuing with {from}");
        }
    }
}
