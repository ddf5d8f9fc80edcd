//! Runs the cases that the SDK shares with the Python and Node.js packages (`tests/vectors/README.md`).

use protos::BlockNumber;
use serde::Deserialize;

use super::*;

const CASES: &str = include_str!("../../../../../tests/vectors/saved/submissions.json");
/// The timeout of a case.
const TICKS: u32 = 3 * MINORITY_TICKS;

#[derive(Clone, Deserialize)]
struct Case {
    name: String,
    consenters: usize,
    saved_height: Option<u64>,
    nodes: Vec<Node>,
    copies: Vec<u64>,
    outcome: String,
}

#[derive(Clone, Deserialize)]
struct Node {
    query: Vec<String>,
    copy: Vec<String>,
}

impl Node {
    fn respond(&mut self, stated: Height) -> IdempotentResponse {
        let script = if stated == QUERY {
            &mut self.query
        } else {
            &mut self.copy
        };
        let text = if script.len() > 1 {
            script.remove(0)
        } else {
            script[0].clone()
        };
        let (kind, number) = text.split_once(' ').unwrap_or((&text, "0"));
        let number = number.parse().unwrap();
        match kind {
            "stale" => IdempotentResponse::stale(Height(number), String::new()),
            "ordered" => IdempotentResponse::ordered(Position::new(BlockNumber(number), 0)),
            "lost" => IdempotentResponse::unavailable(Disposition::Unknown, String::new()),
            "down" => Attempt::unreachable(String::new()),
            "unrecognized" => {
                IdempotentResponse::new(Disposition::Unrecognized, Status::BadRequest, String::new())
            }
            _ => panic!("unknown response {text}"),
        }
    }
}

/// Returns the outcome, and adds the height of each copy to `copies`.
fn run(mut case: Case, first: usize, copies: &mut Vec<u64>) -> String {
    let (height, purpose) = case
        .saved_height
        .map_or((QUERY, Purpose::New), |height| (Height(height), Purpose::Saved));
    let mut attempt = Attempt::new(case.nodes.len(), case.consenters, first, height).with_purpose(purpose);
    attempt.restart(case.consenters);
    let conclusion = (0..TICKS).find_map(|_| {
        while let Some(node) = attempt.next_recipient() {
            let stated = attempt.height_for(node);
            copies.extend((stated != QUERY).then_some(stated.0));
            if let Some(conclusion) = attempt.receive(node, stated, case.nodes[node].respond(stated)) {
                return Some(conclusion);
            }
        }
        attempt.tick()
    });
    match conclusion {
        Some(Conclusion::Ordered(position)) => format!("ordered {}", position.block.0),
        None if attempt.may_be_ordered() && attempt.ahead_reason().is_some() => "ahead".to_owned(),
        other => format!("{other:?}"),
    }
}

#[test]
fn shared_cases_hold_with_any_first_orderer() {
    for case in serde_json::from_str::<Vec<Case>>(CASES).unwrap() {
        for first in 0..case.nodes.len() {
            let mut copies = Vec::new();
            let outcome = run(case.clone(), first, &mut copies);
            copies.dedup();
            assert_eq!(
                (&outcome, &copies),
                (&case.outcome, &case.copies),
                "{}",
                case.name
            );
        }
    }
}
