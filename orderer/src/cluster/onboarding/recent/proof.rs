//! Proves that verified blocks belong to the channel. Signatures are not enough: a Raft block has only one, and the
//! consenters of a BFT channel may sign for other channels too.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use configtx::{Bundle, bft};
use consensus::{Member, Requirements};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protos::SealedBlock;
use sdk::history::Ancestry;

use super::history::{History, last_config};
use crate::cluster::TlsKey;
use crate::cluster::catchup::Puller;
use crate::cluster::catchup::endpoints::endpoint_of;
use crate::cluster::catchup::link::{Link, with_timeout};
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::onboarding::error::ProofError;

pub(super) enum Proof {
    /// An operator supplied the block's hash.
    Trusted,
    /// A quorum of BFT consenters has signed the block, and hashes link it to a proven block.
    Signatures,
    Agreement {
        agreeing: usize,
        consenters: usize,
    },
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trusted => f.write_str("the hash in the request"),
            Self::Signatures => f.write_str("the signatures of a quorum"),
            Self::Agreement { agreeing, consenters } => write!(f, "{agreeing} of {consenters} consenters"),
        }
    }
}

pub(super) async fn prove(
    puller: &Arc<Puller>,
    source: &Link,
    history: &History,
    at: Option<Anchor>,
) -> Result<Proof, ProofError> {
    let tip = &history.tip;
    match at {
        Some(at) if at.hash == *tip.hash() => Ok(Proof::Trusted),
        Some(_) => Err(ProofError::OtherHash {
            number: tip.number(),
            hash: *tip.hash(),
        }),
        None if Requirements::for_config(&history.signers).signature_quorum => {
            under_bft(puller, source, history).await
        }
        None => by_majority(puller, tip, &history.config).await,
    }
}

async fn under_bft(puller: &Arc<Puller>, source: &Link, history: &History) -> Result<Proof, ProofError> {
    // After a migration, any member could forge these blocks, and no hash chain links them to the tip. Every node
    // retains them.
    for block in &history.singly_signed {
        by_majority(puller, block, &history.config).await?;
    }
    let mut proof = Proof::Signatures;
    for ends in history.run_ends().windows(2) {
        proof = match by_agreement(puller, ends[1], &history.config, bft::faulty_max).await {
            Ok(agreement) => agreement,
            Err(unconfirmed) => by_link(source, ends[0], ends[1]).await.or(Err(unconfirmed))?,
        };
    }
    Ok(proof)
}

/// Reads all headers from the `proven` block to `block`.
async fn by_link(source: &Link, proven: &SealedBlock, block: &SealedBlock) -> Result<Proof, ProofError> {
    let reader = with_timeout(source.pull_timeout(), source.reader()).await?;
    let mut ancestry = Ancestry::new((block.number(), *block.hash()));
    ancestry
        .trace(proven.number(), &reader, source.pull_timeout())
        .await?;
    ancestry.check(proven)?;
    Ok(Proof::Signatures)
}

async fn by_majority(
    puller: &Arc<Puller>,
    block: &SealedBlock,
    config: &Bundle,
) -> Result<Proof, ProofError> {
    by_agreement(puller, block, config, |consenters| consenters / 2).await
}

/// Requires that more than `threshold(consenters)` consenters have `tip`.
async fn by_agreement(
    puller: &Arc<Puller>,
    tip: &SealedBlock,
    config: &Bundle,
    threshold: fn(usize) -> usize,
) -> Result<Proof, ProofError> {
    let members = puller.members(config);
    let ask = |index: usize| {
        let member = &members[index];
        async move { (index, confirm(puller, member, tip, config).await) }
    };
    let mut requests: FuturesUnordered<_> = (0..members.len()).map(ask).collect();
    // Count confirmations by key, because one node may be listed twice.
    let (mut keys, mut failures) = (BTreeSet::new(), Vec::new());
    let consenters = members.len();
    while let Some((index, response)) = requests.next().await {
        match response {
            Ok(key) => keys.extend([key]),
            Err(reason) => failures.push(format!("{}: {reason}", members[index].address())),
        }
        let agreeing = keys.len();
        if agreeing > threshold(consenters) {
            return Ok(Proof::Agreement { agreeing, consenters });
        }
    }
    failures.sort();
    Err(ProofError::Unconfirmed {
        agreeing: keys.len(),
        consenters,
        number: tip.number(),
        hash: *tip.hash(),
        report: failures.join("; "),
    })
}

/// Returns the key of `member` if it also has `tip` with the same last-config index, which the hash does not cover.
async fn confirm(
    puller: &Arc<Puller>,
    member: &Member,
    tip: &SealedBlock,
    config: &Bundle,
) -> Result<TlsKey, ProofError> {
    let key = TlsKey::from_pem(&member.server_tls_cert)?;
    let endpoint = endpoint_of(member, config).ok_or(ProofError::Address)?;
    let link = Link::new(Arc::clone(puller), endpoint, config.channel_id().clone()).under(config);
    // A lagging consenter responds once it has the block.
    let request = async { Ok((link.certificate().await?, link.header(tip.number()).await?)) };
    let response = with_timeout(link.pull_timeout(), request).await;
    let is_member = |shown: &[u8]| TlsKey::from_der(shown).is_ok_and(|shown| shown == key);
    let error = match response {
        Ok((Some(shown), header)) if is_member(&shown) => {
            if header.hash() == tip.hash() && last_config(&header).ok() == last_config(tip).ok() {
                return Ok(key);
            }
            ProofError::OtherBlock
        }
        Ok(_) => ProofError::OtherKey,
        Err(source) => source.into(),
    };
    link.reset();
    Err(error)
}
