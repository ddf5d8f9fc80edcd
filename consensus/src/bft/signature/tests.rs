use super::*;
use crate::bft::testing::{TestKeys, config, decide, genesis, sign};

#[test]
fn block_signature_must_match_sender_and_block() {
    let config = config(1..=4);
    let proposal = decide(&genesis(), "a", &[]).proposal;
    let other = decide(&genesis(), "b", &[]).proposal;
    let refusal = |signature: &Signature, sender| {
        let result = check_block_signature(signature, ConsenterId(sender), &proposal, &config, &TestKeys(1));
        result.err().map_or_default(|error| error.to_string())
    };
    let good = sign(&proposal, 2);
    assert_eq!(refusal(&good, 2), "");
    assert_eq!(
        refusal(&good, 3),
        "block signature is from consenter 2, not from the sender"
    );
    assert_eq!(refusal(&sign(&proposal, 9), 9), "signer 9 is not a member");
    assert_eq!(
        refusal(&sign(&other, 2), 2),
        "block signature is for a different block"
    );

    let changed = |change: fn(&mut Signature)| {
        let mut signature = good.clone();
        change(&mut signature);
        refusal(&signature, signature.signer)
    };
    assert_eq!(
        changed(|s| s.signer = 3),
        "the signer id in the block signature does not match the sender"
    );
    assert_eq!(
        changed(|s| s.value = Bytes::new()),
        "signature of consenter 2 is not valid"
    );
    assert_eq!(
        changed(|s| s.msg.truncate(9)),
        "cannot decode the signed parts of the block signature"
    );
}

#[test]
fn duplicate_signer_counts_once() {
    let count =
        |signers: &[u64]| distinct_valid(&decide(&genesis(), "a", signers), &config(1..=4), &TestKeys(1));
    assert_eq!(count(&[1, 2, 4]), 3);
    assert_eq!(count(&[1, 2, 2, 9]), 2);
}

#[test]
fn signatures_made_for_different_views_do_not_count_together() {
    let decision = |views: [u64; 3]| {
        let proposal = decide(&genesis(), "a", &[]).proposal;
        let signatures = (1..).zip(views).map(|(id, view)| {
            let nonce = configtx::bft::nonce(view, id);
            sign_block(&proposal, ConsenterId(id), nonce, &TestKeys(id)).unwrap()
        });
        Decision {
            signatures: signatures.collect(),
            proposal,
        }
    };
    let count = |views| distinct_valid(&decision(views), &config(1..=4), &TestKeys(1));
    assert_eq!(count([0, 0, 0]), 3);
    assert_eq!(count([0, 1, 0]), 2);
}

#[test]
fn view_data_signature_covers_raw_bytes() {
    let data = ViewData {
        next_view: 3,
        ..ViewData::default()
    };
    let config = config(1..=4);
    let mut signed = sign_view_data(&data, ConsenterId(4), &TestKeys(4)).unwrap();
    assert_eq!(check_view_data(&signed, &config, &TestKeys(1)), Ok(data));
    signed.raw_view_data = Bytes::from_static(&[8, 4]);
    assert!(check_view_data(&signed, &config, &TestKeys(1)).is_err());
}
