//! Tests of the log messages that scripts search for.

use std::time::Duration;

use prost::Message as _;
use protos::BlockNumber;
use protos::wire::common::HeaderType;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, HeartBeat, Message, PrePrepare, Prepare, StateTransferRequest, ViewChange,
};

use super::*;
use crate::bft::request::RequestInfo;
use crate::bft::testing::entry;
use crate::testing::logged;

/// Returns the logged lines, each as logger, level, text and fields.
fn log_lines(emit: impl FnOnce(&mut Notices)) -> Vec<String> {
    let mut notices = Notices::new(ChannelId::parse("ch1").unwrap(), ConsenterId(2));
    let lines = logged(|| emit(&mut notices)).into_iter();
    let short = |target: &'static str| target.trim_start_matches("orderer.consensus.smartbft.");
    lines
        .map(|(target, line)| format!("{} {line}", short(target)))
        .collect()
}

#[test]
fn notices_have_the_text_that_scripts_expect() {
    let (leader, view) = (ConsenterId(1), 3);
    for (notice, expected) in [
        (
            Notice::ViewStarted {
                view,
                sequence: 5,
                decisions: 1,
                leader,
                leads: false,
            },
            &[
                "consensus INFO Changing to follower role, current view: 3, current leader: 1 channel=ch1",
                "consensus INFO Starting view with number 3, sequence 5, and decisions 1 function=\"startView\" \
                 channel=ch1",
            ][..],
        ),
        (
            Notice::Decided { sequence: 5 },
            &[
                "consensus INFO 2 processed commits for proposal with seq 5 channel=ch1",
                "consensus INFO Deciding on seq 5 channel=ch1",
                "consensus INFO Sequence: 5-->6 channel=ch1",
            ],
        ),
        (
            Notice::Delivering {
                number: BlockNumber(7),
                transactions: 2,
                metadata_bytes: 900,
                signers: vec![ConsenterId(1), ConsenterId(3), ConsenterId(2)],
            },
            &[
                "chain INFO Delivering proposal, writing block 7 with 2 transactions and metadata of total size 900 \
                 with signatures from [1 3 2] to the ledger, node id 2 channel=ch1",
            ],
        ),
        (
            Notice::LeaderSilent {
                leader,
                timeout: Duration::from_mins(1),
            },
            &[
                "consensus WARN Heartbeat timeout (1m0s) from 1 expired; it has sent nothing since channel=ch1",
                "consensus WARN Heartbeat timeout expired, complaining about leader: 1 channel=ch1",
            ],
        ),
        (
            Notice::SyncFinished {
                fetched: 3,
                first: BlockNumber(4),
                last: BlockNumber(6),
            },
            &[
                "chain INFO Finished synchronizing with cluster, fetched 3 blocks, starting from block [4], up until \
                 and including block [6] channel=ch1",
            ],
        ),
    ] {
        assert_eq!(log_lines(|notices| notices.notice(&notice)), expected);
    }
}

/// Returns one notice of each variant.
fn all_notices() -> Vec<Notice> {
    let (leader, from, to) = (ConsenterId(1), ConsenterId(3), ConsenterId(1));
    let (view, sequence, reason) = (3, 5, "it is bad".to_owned());
    let request = RequestInfo(entry(HeaderType::EndorserTransaction, "a"));
    let started = |leads| Notice::ViewStarted {
        view,
        sequence,
        decisions: 1,
        leader,
        leads,
    };
    vec![
        started(true),
        started(false),
        Notice::Proposing { view, sequence },
        Notice::ConfigAdvanced { from: 4, to: 5 },
        Notice::Prepared { sequence },
        Notice::QuorumPrepared { sequence },
        Notice::Decided { sequence },
        Notice::Delivering {
            number: BlockNumber(7),
            transactions: 2,
            metadata_bytes: 900,
            signers: vec![leader, from],
        },
        Notice::BadProposal { from, reason },
        Notice::RequestsRemoved(vec![request.clone()]),
        Notice::ForwardingLate {
            request: request.clone(),
            to,
        },
        Notice::RequestTimedOut { request, leader },
        Notice::LeaderSilent {
            leader,
            timeout: Duration::from_secs(3),
        },
        Notice::ViewChangeStarted { last_view: view },
        Notice::ViewChangeTimedOut { view },
        Notice::ViewChanged { view },
        Notice::ViewLearned { view },
        Notice::SyncStarted,
        Notice::SyncFinished {
            fetched: 3,
            first: BlockNumber(4),
            last: BlockNumber(6),
        },
        Notice::Evicted {
            number: BlockNumber(7),
        },
    ]
}

/// Splits a text at its placeholders: single capital letters denote values, and dots denote arbitrary text.
fn pieces(text: &str) -> Vec<String> {
    let letters: Vec<char> = text.chars().collect();
    let is_at = |at: Option<usize>, is: fn(&char) -> bool| at.and_then(|at| letters.get(at)).is_some_and(is);
    let mut pieces = vec![String::new()];
    for (at, letter) in letters.iter().enumerate() {
        let (before, after) = (at.checked_sub(1), Some(at + 1));
        let is_word = |at| is_at(at, |letter| letter.is_alphanumeric());
        let is_dot = |at| is_at(at, |letter| *letter == '.');
        let is_value = letter.is_ascii_uppercase() && !is_word(before) && !is_word(after);
        if is_value || *letter == '.' && (is_dot(before) || is_dot(after)) {
            pieces.push(String::new());
        } else if let Some(piece) = pieces.last_mut() {
            piece.push(*letter);
        }
    }
    pieces
}

fn fits(text: &str, line: &str) -> bool {
    let mut rest = line;
    for (index, piece) in pieces(text).iter().enumerate() {
        match rest.find(piece) {
            Some(at) if index > 0 || at == 0 => rest = &rest[at + piece.len()..],
            _ => return false,
        }
    }
    true
}

#[test]
fn specified_messages_are_logged_with_correct_logger_and_level() {
    let heartbeat = Message {
        content: Some(Content::HeartBeat(HeartBeat { view: 1, seq: 2 })),
    };
    let payload = Bytes::from(heartbeat.encode_to_vec());
    let lines = log_lines(|notices| {
        notices.serving();
        notices.received(ConsenterId(3), &payload);
        notices.received_request(ConsenterId(3));
        notices.invalid_entry("SigFilter evaluation failed: no policy is satisfied");
        for notice in &all_notices() {
            notices.notice(notice);
        }
    });
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/spec/bft.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, section) = page.split_once("## 7. Logs").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let mut texts = 0;
    for row in section.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<_> = row.split(" | ").collect();
        let location = format!("{} ", cells[1]);
        // Messages specified for a whole logger hierarchy come from config validation.
        if !location.contains(char::is_lowercase) {
            continue;
        }
        for text in cells[0].split('`').skip(1).step_by(2) {
            texts += 1;
            let log_lines = lines.iter().filter_map(|line| line.strip_prefix(&location));
            let mut log_lines = log_lines.filter(|line| line.ends_with(" channel=ch1"));
            assert!(
                log_lines.any(|line| fits(text, line)),
                "no {location}{text} in {lines:#?}"
            );
        }
    }
    assert!(texts >= 27, "{texts}");
}

#[test]
fn decisions_are_sampled_and_logged_in_full() {
    let lines = log_lines(|notices| {
        for sequence in 1..=100 {
            notices.notice(&Notice::Prepared { sequence });
            notices.notice(&Notice::QuorumPrepared { sequence });
            notices.notice(&Notice::Decided { sequence });
        }
    });
    assert_eq!(lines.len(), 5 * 5, "{lines:#?}");
    assert_eq!(lines[24], "consensus INFO Sequence: 5-->6 channel=ch1");
}

#[test]
fn messages_are_formatted_as_scripts_expect() {
    let digest = "ab".to_owned();
    for (content, expected) in [
        (
            Content::PrePrepare(PrePrepare {
                view: 1,
                seq: 2,
                ..PrePrepare::default()
            }),
            "<PrePrepare with view: 1, seq: 2, payload of 0 bytes>",
        ),
        (
            Content::Prepare(Prepare {
                view: 1,
                seq: 2,
                digest: digest.clone(),
                assist: false,
            }),
            "prepare:{view:1 seq:2 digest:\"ab\"}",
        ),
        (
            Content::Commit(Commit {
                view: 1,
                seq: 2,
                digest,
                ..Commit::default()
            }),
            "commit:{view:1 seq:2 digest:\"ab\"}",
        ),
        (
            Content::ViewChange(ViewChange {
                next_view: 4,
                ..ViewChange::default()
            }),
            "view_change:{next_view:4}",
        ),
        (
            Content::HeartBeat(HeartBeat { view: 1, seq: 2 }),
            "<HeartBeat with view: 1, seq: 2>",
        ),
        (
            Content::StateTransferRequest(StateTransferRequest {}),
            "state_transfer_request:{}",
        ),
    ] {
        let message = Message {
            content: Some(content),
        };
        let payload = Bytes::from(message.encode_to_vec());
        let lines = log_lines(|notices| notices.received(ConsenterId(3), &payload));
        let expected = [
            "chain DEBUG Message from 3 channel=ch1".to_owned(),
            format!("consensus DEBUG 2 got message from 3: {expected} channel=ch1"),
        ];
        assert_eq!(lines, expected);
    }
}
