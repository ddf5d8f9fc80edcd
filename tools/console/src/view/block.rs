//! The block view, including the results of verifying the block's hash link, data and signatures.

use std::collections::BTreeMap;

use client::timeline::format_time;
use configtx::block_time::block_time;
use configtx::block_verify::{verify_content, verify_link, verify_signatures};
use configtx::policy::SignedData;
use configtx::{Bundle, bft};
use prost::Message as _;
use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::common::{Block, BlockHeader, IdentifierHeader, MetadataSignature, SignatureHeader};
use protos::{BlockTime, SealedBlock};
use sdk::verify::keys_for_block;
use serde::Serialize;
use transaction_index::BlockSummary;

use super::changes::{ConfigChange, change};
use super::envelope::{EnvelopeLine, Verdicts};
use super::{Check, Signer, time, visible};
use crate::app::{App, ConfigAt};
use crate::refusal::Refusal;

/// Page size for envelopes.
pub(crate) const ITEMS_MAX: usize = 200;
/// Maximum number of signatures shown, which exceeds the number of orderers in any channel.
const SIGNATURES_MAX: usize = 200;
const ERROR_CHARS_MAX: usize = 1000;

/// A block in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BlockLine {
    pub(crate) number: u64,
    time: Option<String>,
    pub(crate) bytes: u64,
    envelopes: u32,
    pub(crate) hash: String,
    pub(crate) previous_hash: String,
    data_hash: String,
    types: BTreeMap<String, u32>,
    is_config: bool,
}

impl From<&BlockSummary> for BlockLine {
    fn from(summary: &BlockSummary) -> Self {
        Self {
            number: summary.number,
            time: time(summary.time_ms),
            bytes: summary.bytes,
            envelopes: summary.envelopes,
            hash: hex::encode(&summary.hash),
            previous_hash: hex::encode(&summary.previous_hash),
            data_hash: hex::encode(&summary.data_hash),
            types: summary.types.clone(),
            is_config: summary.is_config,
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BlockView {
    #[serde(flatten)]
    line: BlockLine,
    /// The time that the orderers have signed, if it is known and the signatures are verified.
    pub(crate) ordered_at: Option<String>,
    pub(crate) link: Check,
    pub(crate) data: Check,
    signatures: Vec<BlockSignature>,
    pub(crate) signed: Check,
    /// The changes made by this block, if it is a config block.
    config_change: Option<ConfigChange>,
    /// First page of envelopes.
    pub(crate) items: Vec<EnvelopeLine>,
    more: bool,
}

#[derive(Debug, Serialize)]
struct BlockSignature {
    #[serde(flatten)]
    signer: Signer,
    /// The consenter id, which identifies the signer in BFT blocks.
    consenter: Option<u32>,
}

#[derive(Debug, Serialize)]
pub(crate) struct EnvelopePage {
    pub(crate) items: Vec<EnvelopeLine>,
    pub(crate) more: bool,
}

pub(crate) async fn block(app: &App, number: u64) -> Result<BlockView, Refusal> {
    let sealed = app.block(number).await?;
    let before = app.config_before(number).await;
    let (summary, _) = BlockSummary::read(&sealed);
    let block = sealed.decode().map_err(Refusal::unreadable)?;
    let config = match &before {
        Ok(Some((_, (_, config)))) => Some(&**config),
        _ => None,
    };
    let (link, (signed, ordered_at)) = match &before {
        Ok(None) => {
            let (link, signed) = first_block();
            (link, (signed, None))
        }
        Ok(Some((previous, config))) => (
            match verify_link(previous.header(), &block) {
                Ok(()) => Check::passes(format!("Previous hash matches block {}.", number - 1)),
                Err(error) => Check::fails(sentence(error)),
            },
            check_signatures(app, &sealed, &block, config).await,
        ),
        Err(refusal) => {
            let text = format!(
                "Not verified because the previous block is unavailable: {}",
                refusal.error
            );
            (Check::fails(text.clone()), (Check::fails(text), None))
        }
    };
    let config_change = if summary.is_config {
        Some(change(
            &sealed,
            config,
            app.config_in(number)
                .await
                .map(|(_, after)| after)
                .as_deref()
                .ok(),
        ))
    } else {
        None
    };
    let EnvelopePage { items, more } = page(app, &sealed, 0).await?;
    Ok(BlockView {
        line: BlockLine::from(&summary),
        ordered_at: ordered_at.map(format_time),
        link,
        data: match verify_content(&block) {
            Ok(()) => Check::passes("Data hash matches."),
            Err(error) => Check::fails(sentence(error)),
        },
        signatures: signatures(&block, sealed.header(), config),
        signed,
        config_change,
        items,
        more,
    })
}

fn first_block() -> (Check, Check) {
    (
        Check::passes("This is the genesis block."),
        Check::passes("A genesis block is not signed. Compare its hash with that of your own copy."),
    )
}

/// Also returns the time that the signatures prove.
async fn check_signatures(
    app: &App,
    sealed: &SealedBlock,
    block: &Block,
    (at, config): &ConfigAt,
) -> (Check, Option<BlockTime>) {
    if let Err(error) = verify_signatures(block, config) {
        return (Check::fails(sentence(error)), None);
    }
    let (keys, time) = match app.source.confirm(sealed).await {
        Ok(Some(verified)) => (verified.config().map_or(1, keys_for_block), verified.time()),
        Ok(None) => (keys_for_block(config), block_time(block, config)),
        Err(error) => return (Check::fails(sentence(error)), None),
    };
    let caveat = if keys == 1 {
        " One orderer's key is enough to sign such a block."
    } else {
        ""
    };
    let text = format!("Signatures satisfy the policy of config block {at}.{caveat}");
    (Check::passes(text), time)
}

/// Formats an error as a sentence.
pub(crate) fn sentence(error: impl std::fmt::Display) -> String {
    let text = error.to_string();
    let mut chars = text.chars();
    let first = chars.next().map(char::to_uppercase).into_iter().flatten();
    let text: String = first.chain(chars).collect();
    format!("{}.", visible(&text, ERROR_CHARS_MAX))
}

fn signatures(block: &Block, header: &BlockHeader, config: Option<&Bundle>) -> Vec<BlockSignature> {
    let slot = block::metadata(block, SLOT_SIGNATURES).unwrap_or_default();
    let signatures = slot.signatures.iter().take(SIGNATURES_MAX);
    signatures
        .map(|signature| signer(signature, &slot.value, header, config))
        .collect()
}

fn signer(
    signature: &MetadataSignature,
    value: &[u8],
    header: &BlockHeader,
    config: Option<&Bundle>,
) -> BlockSignature {
    let validated = |identity: &[u8], signer_header: &[u8]| {
        let signed = SignedData {
            identity,
            data: &block::signed_bytes(value, signer_header, header),
            signature: &signature.signature,
        };
        Signer::validated(&signed, config)
    };
    if signature.identifier_header.is_empty() {
        let named = SignatureHeader::decode(signature.signature_header.clone()).unwrap_or_default();
        return BlockSignature {
            signer: validated(&named.creator, &signature.signature_header),
            consenter: None,
        };
    }
    let named = IdentifierHeader::decode(signature.identifier_header.clone()).unwrap_or_default();
    let consenter = config.and_then(|config| config.orderer().consenter(named.identifier));
    let identity = consenter.map_or_default(bft::serialized_identity);
    BlockSignature {
        signer: validated(&identity, &signature.identifier_header),
        consenter: Some(named.identifier),
    }
}

/// Returns a page of envelopes starting at index `from`.
pub(crate) async fn page(app: &App, sealed: &SealedBlock, from: usize) -> Result<EnvelopePage, Refusal> {
    let config = app.signing_config(sealed).await;
    let block = sealed.decode().map_err(Refusal::unreadable)?;
    let entries = block.data.as_ref().map_or(&[][..], |data| &data.data[..]);
    let verdicts = Verdicts::from_block(&block, app.source.service);
    let items = entries.iter().enumerate().skip(from).take(ITEMS_MAX);
    Ok(EnvelopePage {
        items: items
            .map(|(index, entry)| EnvelopeLine::from_entry(index, entry, &verdicts, config.as_deref()))
            .collect(),
        more: entries.len() > from.saturating_add(ITEMS_MAX),
    })
}
