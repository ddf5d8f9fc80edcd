use super::*;
use crate::bft::signature::sign_view_data;
use crate::bft::testing::{TestKeys, config, decide, genesis};

fn view_data(last: &Decision, signer: u64) -> SignedViewData {
    let data = ViewData {
        next_view: 1,
        last_decision: Some(last.proposal.clone()),
        last_decision_signatures: last.signatures.clone(),
        ..ViewData::default()
    };
    sign_view_data(&data, ConsenterId(signer), &TestKeys(signer)).unwrap()
}

fn new_view(last: &Decision, signers: [u64; 3]) -> NewView {
    let signed_view_data = signers.iter().map(|id| view_data(last, *id)).collect();
    NewView { signed_view_data }
}

fn validate(message: &NewView, own: &Decision, config: &BftConfig) -> NewViewVerdict {
    validate_new_view(message, 1, own, config, &TestKeys(3))
}

/// The cluster service accepts messages up to the limit that the chain reports.
#[test]
fn largest_new_view_fits_receive_limit() {
    use prost::Message as _;
    use protos::wire::common::Envelope;
    use protos::wire::smartbftprotos::Message;
    use protos::wire::smartbftprotos::message::Content;

    use crate::bft::core::limits::MessageLimits;
    use crate::bft::testing::{next, sign};

    let full_after = |last: &Proposal, bytes: usize| {
        let signature = vec![0; 71];
        let envelope = Envelope {
            payload: vec![0; bytes - signature.len()].into(),
            signature: signature.into(),
        };
        proposal::build(&next(last), vec![envelope.encode_to_vec().into()])
    };
    let mut too_large = Vec::new();
    // Member count and `absolute_max_bytes` in MiB (default 10).
    for (members, mib) in [(4, 10), (6, 10), (7, 10), (8, 10), (4, 16), (4, 17)] {
        let config = BftConfig {
            batch_bytes_max: mib << 20,
            ..config(1..=members)
        };
        // A leader may include the view data of all members, not only of a quorum.
        let signers = 1..=members;
        let last = full_after(&genesis().proposal, mib << 20);
        let receive_limit = MessageLimits::new(&config, last.payload.len()).message_bytes_max();
        let data = ViewData {
            next_view: 1,
            in_flight_proposal: Some(full_after(&last, mib << 20)),
            last_decision_signatures: signers.clone().map(|id| sign(&last, id)).collect(),
            last_decision: Some(last),
            in_flight_prepared: true,
        };
        let raw_view_data = bytes::Bytes::from(data.encode_to_vec());
        let signed = signers.map(|signer| SignedViewData {
            signer,
            signature: vec![0; 71].into(),
            raw_view_data: raw_view_data.clone(),
        });
        let signed_view_data = signed.collect();
        let content = Some(Content::NewView(NewView { signed_view_data }));
        let bytes = Message { content }.encoded_len();
        if bytes > receive_limit {
            too_large.push(format!("{members} members, blocks of {mib} MiB: {bytes} bytes"));
        }
    }
    assert!(too_large.is_empty(), "above the receive limit: {too_large:#?}");
}

#[test]
fn received_decision_must_be_next_block_with_quorum_signatures() {
    let (own, config) = (genesis(), config(1..=4));
    let validate_with = |last: &Decision| {
        let signed = view_data(last, 3);
        validate_view_data(&signed, ConsenterId(3), 1, &own, &config, &TestKeys(2))
    };
    let good = decide(&own, "a", &[1, 3, 4]);
    assert_eq!(validate_with(&good), ViewDataVerdict::NextDecision(good.clone()));

    let unproved = decide(&own, "a", &[1, 3]);
    let with_non_member = decide(&own, "a", &[1, 3, 4, 9]);
    let mut other_data = good.clone();
    other_data.proposal.payload = decide(&own, "b", &[]).proposal.payload;
    let mut other_config = good;
    other_config.proposal.verification_sequence = 7;
    for bad in [unproved, with_non_member, other_data, other_config] {
        assert!(
            matches!(validate_with(&bad), ViewDataVerdict::Refused(_)),
            "{bad:?}"
        );
    }
}

#[test]
fn lagging_entries_count_only_for_current_members() {
    let parent = decide(&genesis(), "a", &[]);
    let own = decide(&parent, "b", &[]);
    let verdict = |signers| validate(&new_view(&parent, signers), &own, &config(1..=4));
    assert_eq!(verdict([1, 2, 4]), NewViewVerdict::Start(InFlight::Nothing));
    assert!(matches!(verdict([1, 2, 5]), NewViewVerdict::Refused(_)));
}

#[test]
fn lagging_entries_count_only_with_the_parent_block() {
    let parent = decide(&genesis(), "a", &[]);
    let own = decide(&parent, "b", &[]);
    for last in [decide(&genesis(), "other channel", &[]), genesis()] {
        let verdict = validate(&new_view(&last, [1, 2, 4]), &own, &config(1..=4));
        assert!(matches!(verdict, NewViewVerdict::Refused(_)), "{verdict:?}");
    }
}

#[test]
fn entries_with_another_genesis_block_are_refused() {
    let mut other = genesis();
    other.proposal.header = decide(&genesis(), "other channel", &[]).proposal.header;
    let verdict = |last| validate(&new_view(last, [1, 2, 4]), &genesis(), &config(1..=4));
    let own = genesis();
    assert_eq!(verdict(&own), NewViewVerdict::Start(InFlight::Nothing));
    assert!(matches!(verdict(&other), NewViewVerdict::Refused(_)));
}

#[test]
fn locally_decided_in_flight_proposal_counts_as_finished() {
    let before = genesis();
    let own = decide(&before, "a", &[]);
    let other = decide(&before, "b", &[]);
    for (in_flight, is_started) in [(&own, true), (&other, false)] {
        let signed = [1, 2, 4].map(|id| {
            let data = ViewData {
                next_view: 1,
                last_decision: Some(before.proposal.clone()),
                in_flight_proposal: Some(in_flight.proposal.clone()),
                in_flight_prepared: true,
                ..ViewData::default()
            };
            sign_view_data(&data, ConsenterId(id), &TestKeys(id)).unwrap()
        });
        let message = NewView {
            signed_view_data: signed.to_vec(),
        };
        let verdict = validate(&message, &own, &config(1..=4));
        let nothing = NewViewVerdict::Start(InFlight::Nothing);
        assert_eq!(verdict == nothing, is_started, "{verdict:?}");
    }
}
