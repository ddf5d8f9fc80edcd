//! Runs the transcripts in `../testdata/`, one test per file. Randomized tests are in `properties.rs`.
//!
//! A transcript is a list of steps separated by blank lines. Each step has a command, `----`, the resulting actions
//! (one per line), and `closed` if the core then stops accepting submissions. Lines with `#` are comments.
//!
//! | command | event |
//! |---|---|
//! | `submit NAME [bytes=10] [seq=0]` | `Submitted`, normal; tickets count from 1 |
//! | `config NAME [seq=0]` | `Submitted`, config |
//! | `timer TOKEN` | `BatchTimerFired` |
//! | `written NUMBER` | `Written` |
//! | `applied NUMBER seq=N [count=3] [preferred=100] [timeout=2]` | `ConfigApplied` |
//! | `other-type NUMBER` | `TypeChanged` |
//! | `failed NUMBER` | `WriteFailed` |
//! | `halt` | `Halt` |
//!
//! The core starts at height 5 and sequence 1, with batches of three envelopes or 100 bytes and a 2 s timeout.
//! Revalidation rejects names that begin with `bad` and turns config `c` into `c@SEQ`.

use blockcutter::BatchLimits;

use super::*;
use crate::testing::{config, envelope, name, normal};

mod idempotent;
mod properties;

/// Validation rules for one config sequence.
struct Rules(ConfigSeq);

impl Rules {
    fn check(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        if name(envelope.entry()).starts_with("bad") {
            let reason = format!("refused at {}", self.0.0);
            return Err(RevalidateError { reason });
        }
        Ok(())
    }
}

impl Revalidate for Rules {
    fn config_seq(&self) -> ConfigSeq {
        self.0
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        self.check(envelope)
    }

    fn revalidate_config(&self, old: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        self.check(old)?;
        Ok(envelope(
            &format!("{}@{}", name(old.entry()), self.0.0),
            old.size(),
        ))
    }
}

fn batch_config(count: u32, preferred: u32, timeout_s: u64) -> BatchConfig {
    BatchConfig {
        limits: BatchLimits::new(count, 1 << 30, preferred).unwrap(),
        timeout: Duration::from_secs(timeout_s),
        cut_when_idle: false,
        min_cut_interval: std::time::Duration::ZERO,
    }
}

/// A core and the state that is implicit in a transcript.
struct Transcript {
    core: SoloCore,
    rules: Rules,
    tickets: u64,
}

impl Transcript {
    fn new() -> Self {
        Self {
            core: SoloCore::new(Height(5), ConfigSeq(1), batch_config(3, 100, 2)),
            rules: Rules(ConfigSeq(1)),
            tickets: 0,
        }
    }

    fn run(text: &str) {
        let mut transcript = Self::new();
        for step in text.split("\n\n") {
            let step: Vec<_> = step
                .lines()
                .filter(|line| !line.starts_with('#') && !line.is_empty())
                .collect();
            let Some((command, expected)) = step.split_first() else {
                continue;
            };
            assert_eq!(expected.first(), Some(&"----"), "after {command}");
            assert_eq!(
                transcript.execute(command),
                expected[1..].join("\n"),
                "after {command}"
            );
        }
    }

    fn execute(&mut self, command: &str) -> String {
        let event = self.event(&command.split_whitespace().collect::<Vec<_>>());
        let mut actions = Vec::new();
        self.core.step(event, &self.rules, &mut actions);
        let mut lines: Vec<_> = actions.iter().map(describe).collect();
        if !self.core.accepts() {
            lines.push("closed".to_owned());
        }
        lines.join("\n")
    }

    fn event(&mut self, words: &[&str]) -> Event {
        let block = || BlockNumber(words[1].parse().unwrap());
        match words[0] {
            "submit" => {
                let bytes = usize::try_from(number(words, "bytes", 10)).unwrap();
                self.submitted(normal(words[1], bytes, number(words, "seq", 1)))
            }
            "config" => self.submitted(config(words[1], number(words, "seq", 1))),
            "timer" => Event::BatchTimerFired {
                token: TimerToken(words[1].parse().unwrap()),
            },
            "written" => Event::Written { number: block() },
            "applied" => self.applied(block(), words),
            "other-type" => Event::TypeChanged { number: block() },
            "failed" => Event::WriteFailed(WriteError {
                number: block(),
                reason: "disk gone".to_owned(),
            }),
            "halt" => Event::Halt,
            other => panic!("unknown command {other}"),
        }
    }

    fn submitted(&mut self, submission: Submission) -> Event {
        self.tickets += 1;
        Event::Submitted {
            ticket: TicketId(self.tickets),
            submission,
        }
    }

    fn applied(&mut self, block_number: BlockNumber, words: &[&str]) -> Event {
        let config_seq = ConfigSeq(number(words, "seq", 0));
        self.rules = Rules(config_seq);
        let count = u32::try_from(number(words, "count", 3)).unwrap();
        let preferred = u32::try_from(number(words, "preferred", 100)).unwrap();
        Event::ConfigApplied {
            number: block_number,
            config_seq,
            batch: batch_config(count, preferred, number(words, "timeout", 2)),
        }
    }
}

/// Parses the number after `key=` in `words`.
fn number(words: &[&str], key: &str, default: u64) -> u64 {
    let value = |word: &&str| Some(word.strip_prefix(key)?.strip_prefix('=')?.parse().unwrap());
    words.iter().find_map(value).unwrap_or(default)
}

fn describe(action: &Action) -> String {
    match action {
        Action::WriteBlock { number, batch } => {
            let names: Vec<_> = batch.iter().map(|envelope| name(envelope.entry())).collect();
            format!("write {} {}", number.0, names.join(" "))
        }
        Action::WriteConfigBlock { number, envelope } => {
            format!("write-config {} {}", number.0, name(envelope.entry()))
        }
        Action::ArmBatchTimer { token, after } => format!("arm {} {}s", token.0, after.as_secs()),
        Action::DisarmBatchTimer => "disarm".to_owned(),
        Action::Resolve { through, outcome } => {
            format!("resolve through {}: {}", through.0, outcome_text(outcome))
        }
        Action::ResolveOne { ticket, outcome } => format!("resolve {}: {}", ticket.0, outcome_text(outcome)),
        Action::Errored(error) => format!("errored: {error}"),
        Action::Place(..) | Action::ReadHistory(_) => format!("{action:?}"),
        Action::Finish => "finish".to_owned(),
        Action::HandOver => "hand over".to_owned(),
    }
}

fn outcome_text(outcome: &Outcome) -> String {
    match outcome {
        Ok(number) => format!("block {}", number.0),
        Err(error) => error.to_string(),
    }
}

#[test]
fn timer_runs_only_while_envelopes_are_pending() {
    Transcript::run(include_str!("../../testdata/timer.txt"));
}

#[test]
fn cut_when_idle_batches_only_while_a_block_is_in_flight() {
    let mut transcript = Transcript::new();
    transcript.core.batch.cut_when_idle = true;
    assert_eq!(transcript.execute("submit a"), "write 5 a");
    assert_eq!(transcript.execute("submit b"), "arm 1 2s");
    assert_eq!(transcript.execute("submit c"), "");
    assert_eq!(
        transcript.execute("written 5"),
        "resolve through 1: block 5\nwrite 6 b c\ndisarm"
    );
    assert_eq!(transcript.execute("written 6"), "resolve through 3: block 6");
}

#[test]
fn minimum_interval_spaces_cuts_until_the_channel_is_idle() {
    let mut transcript = Transcript::new();
    transcript.core.batch.cut_when_idle = true;
    transcript.core.batch.min_cut_interval = Duration::from_secs(1);
    assert_eq!(transcript.execute("submit a"), "write 5 a\narm 1 1s");
    assert_eq!(transcript.execute("written 5"), "resolve through 1: block 5");
    assert_eq!(transcript.execute("submit b"), "");
    assert_eq!(transcript.execute("timer 1"), "write 6 b\narm 2 1s");
    assert_eq!(transcript.execute("written 6"), "resolve through 2: block 6");
    assert_eq!(transcript.execute("timer 2"), "");
    assert_eq!(transcript.execute("submit c"), "write 7 c\narm 3 1s");
}

#[test]
fn minimum_interval_never_exceeds_the_batch_timeout() {
    let mut transcript = Transcript::new();
    transcript.core.batch.cut_when_idle = true;
    transcript.core.batch.min_cut_interval = Duration::MAX;
    assert_eq!(transcript.execute("submit a"), "write 5 a\narm 1 2s");
    transcript.core.batch.timeout = Duration::from_secs(1);
    assert_eq!(transcript.execute("submit b"), "arm 2 1s");
}

#[test]
fn config_gets_own_block_and_pauses_intake_until_applied() {
    Transcript::run(include_str!("../../testdata/config.txt"));
}

#[test]
fn type_change_stops_chain_after_config_block() {
    Transcript::run(include_str!("../../testdata/other_type.txt"));
}

#[test]
fn stale_config_seq_is_revalidated() {
    Transcript::run(include_str!("../../testdata/revalidation.txt"));
}

#[test]
fn halt_orders_and_awaits_pending_envelopes() {
    Transcript::run(include_str!("../../testdata/halt.txt"));
}

#[test]
fn failed_write_makes_in_flight_outcomes_unknown() {
    Transcript::run(include_str!("../../testdata/write_failure.txt"));
}

#[test]
fn intake_pauses_while_too_many_blocks_are_in_flight() {
    let mut transcript = Transcript::new();
    for sent in 0..BLOCKS_IN_FLIGHT_MAX {
        assert!(transcript.core.accepts(), "closed after {sent} blocks");
        let _ = transcript.execute("submit large bytes=101");
    }
    assert!(!transcript.core.accepts());
    assert_eq!(transcript.execute("written 5"), "resolve through 1: block 5");
    assert!(transcript.core.accepts());
}

#[test]
fn intake_pauses_while_too_many_bytes_are_in_flight() {
    let mut transcript = Transcript::new();
    let _ = transcript.execute(&format!("submit large bytes={BYTES_IN_FLIGHT_MAX}"));
    assert!(!transcript.core.accepts());
    let _ = transcript.execute("written 5");
    assert!(transcript.core.accepts());
}

#[test]
#[should_panic(expected = "write completions arrived out of order")]
fn out_of_order_report_panics() {
    let mut transcript = Transcript::new();
    let _ = transcript.execute("submit a bytes=101");
    let _ = transcript.execute("written 6");
}
