//! Tests of the gate's core, with times in seconds.

use super::beats::Beats;
use super::*;

const INTERVAL: Duration = Duration::from_secs(10);
/// Dispute window lengths, in beats.
const DAY: u64 = 24 * 360;
const HOUR: u64 = 360;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A core with its replica.
struct Agent {
    core: Freshness,
    replica: ReplicaView,
    now: Duration,
}

impl Agent {
    fn starting(orderers: usize, byzantine_max: Option<usize>) -> Self {
        let replica = ReplicaView {
            height: 10,
            byzantine_max,
            ..ReplicaView::default()
        };
        let mut agent = Self {
            core: Freshness::new(orderers),
            replica,
            now: Duration::ZERO,
        };
        agent.core.set_interval(INTERVAL);
        agent.wait(0);
        agent
    }

    fn current(orderers: usize, byzantine_max: Option<usize>) -> Self {
        let mut agent = Self::starting(orderers, byzantine_max);
        agent.probe();
        agent
    }

    fn wait(&mut self, seconds: u64) {
        self.now += secs(seconds);
        self.core.observe(self.replica, self.now);
    }

    fn fold(&mut self, height: u64) {
        self.replica.height = height;
        self.wait(0);
    }

    /// Runs one polling round, two seconds after the previous one. A height of 0 means no response.
    fn poll(&mut self, heights: &[u64]) {
        self.wait(2);
        for (orderer, height) in heights.iter().enumerate().filter(|(_, height)| **height > 0) {
            self.core.height_reported(orderer, *height, self.now, self.now);
        }
    }

    fn poll_for(&mut self, seconds: u64, heights: &[u64]) {
        (0..seconds / 2).for_each(|_| self.poll(heights));
    }

    fn probe(&mut self) {
        self.core.probe_returned(self.now, self.now);
    }

    fn within(&mut self, window: u64) -> Result<(), Closed> {
        self.core.check_within(window, self.now)
    }
}

#[test]
fn heights_alone_do_not_open_the_gate_after_a_start() {
    let mut agent = Agent::starting(3, None);
    agent.poll(&[10, 10, 10]);
    assert_eq!(agent.core.check(), Err(Closed::Unconfirmed));
    assert_eq!(agent.within(DAY), Err(Closed::Unconfirmed));
    assert!(agent.core.wants_probe(agent.now));
    agent.probe();
    assert_eq!(agent.core.check(), Ok(()));
}

#[test]
fn channel_without_a_setup_gets_no_probe() {
    let mut agent = Agent::starting(3, None);
    agent.core.set_interval(Duration::ZERO);
    assert!(!agent.core.wants_probe(agent.now));
    agent.poll_for(60, &[10; 3]);
    assert_eq!(agent.core.check(), Err(Closed::NoSetup));
    assert!(!agent.core.wants_probe(agent.now));
    agent.core.set_interval(INTERVAL);
    assert_eq!(agent.core.check(), Err(Closed::Unconfirmed));
    assert!(agent.core.wants_probe(agent.now));
}

#[test]
fn one_faulty_orderer_neither_closes_the_gate_nor_causes_probes() {
    for (orderers, byzantine_max) in [(3, None), (4, Some(1)), (5, None), (7, Some(2))] {
        for faulty in [0, 1, 11, u64::MAX] {
            let mut agent = Agent::current(orderers, byzantine_max);
            let mut heights = vec![10; orderers];
            heights[0] = faulty;
            for _ in 0..100 {
                agent.poll(&heights);
                assert_eq!(agent.core.check(), Ok(()), "{heights:?}");
                assert!(!agent.core.wants_probe(agent.now));
                assert_eq!(agent.core.faster_orderer(1, agent.now), None);
            }
        }
    }
}

#[test]
fn one_lagging_orderer_cannot_keep_the_gate_open() {
    let cases: [(&[u64], _); 4] = [
        (&[10, 50], None),
        (&[10, 50, 0], None),
        (&[10, 50, 50], None),
        (&[10, 50, 50, 0], Some(1)),
    ];
    for (heights, byzantine_max) in cases {
        let mut agent = Agent::current(heights.len(), byzantine_max);
        agent.poll_for(12, heights);
        assert_eq!(
            agent.core.check(),
            Err(Closed::Behind { blocks: 40 }),
            "{heights:?}"
        );
        assert_eq!(agent.within(DAY), Err(Closed::Behind { blocks: 40 }));
    }
}

#[test]
fn trickling_blocks_cause_a_switch_and_then_close_the_gate() {
    let mut agent = Agent::current(4, Some(1));
    for height in 11..=13 {
        agent.poll(&[height, 50, 50, 50]);
        agent.fold(height);
    }
    assert_eq!(agent.core.check(), Ok(()), "the switch comes first");
    assert_eq!(agent.core.faster_orderer(0, agent.now), Some(1));
    assert_eq!(agent.core.faster_orderer(1, agent.now), Some(2));
    for height in 14..=16 {
        agent.poll(&[height, 50, 50, 50]);
        agent.fold(height);
    }
    assert_eq!(agent.core.check(), Err(Closed::Behind { blocks: 34 }));
}

#[test]
fn busy_channel_with_a_small_lag_keeps_the_gate_open() {
    let mut agent = Agent::current(3, None);
    for round in 1..100 {
        agent.poll(&[1000 * round + 1000; 3]);
        agent.fold(1000 * round);
        assert_eq!(agent.core.check(), Ok(()));
    }
}

#[test]
fn probes_replace_the_heights_of_a_missing_quorum() {
    let mut agent = Agent::current(2, None);
    for _ in 0..100 {
        agent.poll(&[10, u64::MAX]);
        assert_eq!(agent.core.check(), Ok(()));
        if agent.core.wants_probe(agent.now) {
            agent.probe();
        }
    }
}

#[test]
fn after_an_outage_only_a_new_probe_opens_the_gate() {
    let mut agent = Agent::current(3, None);
    let before_outage = agent.now;
    agent.wait(65);
    agent.fold(11);
    assert_eq!(
        agent.within(1),
        Err(Closed::Outdated),
        "an old block proves nothing"
    );
    agent.poll(&[11, 11, 11]);
    assert_eq!(agent.within(1), Err(Closed::Unconfirmed));
    agent.core.probe_returned(before_outage, agent.now);
    assert_eq!(agent.within(1), Err(Closed::Unconfirmed));
    agent.probe();
    assert_eq!(agent.within(1), Ok(()));
}

#[test]
fn slow_probe_counts_if_the_heights_were_current_meanwhile() {
    let mut agent = Agent::starting(3, None);
    agent.poll(&[10; 3]);
    let sent_at = agent.now;
    agent.poll_for(30, &[10; 3]);
    agent.core.probe_returned(sent_at, agent.now);
    assert_eq!(agent.core.check(), Ok(()));
}

#[test]
fn silent_orderers_are_tolerated_until_four_delays_are_left() {
    let mut agent = Agent::current(3, None);
    agent.wait(56 * 60);
    assert_eq!(agent.core.check(), Err(Closed::Outdated));
    assert_eq!(agent.within(HOUR), Ok(()));
    agent.wait(1);
    assert_eq!(agent.within(HOUR), Err(Closed::Outdated));
    assert_eq!(agent.within(DAY), Ok(()));
}

#[test]
fn silence_limit_closes_the_gate_despite_a_long_window() {
    let mut agent = Agent::current(3, None);
    agent.core.set_silence_max(SILENCE_MAX);
    agent.wait(120);
    assert_eq!(agent.within(DAY), Ok(()));
    agent.wait(1);
    assert_eq!(agent.within(DAY), Err(Closed::Outdated));
}

#[test]
fn single_orderer_is_believed_only_while_probes_return() {
    let mut agent = Agent::current(1, None);
    agent.poll_for(30 * 60, &[10]);
    assert!(!agent.core.wants_probe(agent.now), "no window depends on it");
    assert_eq!(agent.within(HOUR), Ok(()));
    assert!(agent.core.wants_probe(agent.now));
    agent.poll_for(27 * 60, &[10]);
    assert_eq!(agent.within(HOUR), Err(Closed::Unconfirmed));
    agent.probe();
    assert_eq!(agent.within(HOUR), Ok(()));
}

#[test]
fn faults_of_the_agent_close_the_gate_despite_evidence() {
    let mut agent = Agent::current(3, None);
    agent.core.set_refusal(Some("FORBIDDEN".to_owned()));
    assert_eq!(
        agent.within(DAY),
        Err(Closed::CannotSubmit("FORBIDDEN".to_owned()))
    );
    agent.replica.is_stuck = true;
    agent.wait(0);
    assert_eq!(agent.within(DAY), Err(Closed::Stuck));
    agent.replica.differs = true;
    agent.wait(0);
    assert_eq!(agent.core.check(), Err(Closed::Difference));
}

#[test]
fn byzantine_height_is_not_reported_as_the_channel_height() {
    let mut agent = Agent::current(4, Some(1));
    agent.poll(&[u64::MAX, 12, 11, 3]);
    assert_eq!(agent.core.orderer_height(), 12);
}

#[test]
fn fast_clock_closes_the_gate_until_it_has_paused() {
    let mut agent = Agent::current(1, None);
    for beat in 1..=13 {
        assert_eq!(agent.core.check(), Ok(()), "messages can be late by this much");
        agent.replica.beat = beat;
        agent.wait(5);
        agent.probe();
    }
    assert_eq!(agent.core.check(), Err(Closed::FastClock));
    agent.wait(10);
    assert_eq!(agent.core.check(), Ok(()));
}

#[test]
fn backlog_of_beats_is_not_a_fast_clock() {
    let mut beats = Beats::starting_at(100, Duration::ZERO);
    let at = |second: u64| secs(3600 + second);
    for step in 1..=36 {
        beats.note(100 + 10 * step, INTERVAL, step > 20, at(step));
        assert!(!beats.are_fast(INTERVAL, at(step)), "{step}");
    }
    for beat in 1..=30 {
        beats.note(460 + beat, INTERVAL, false, at(200));
    }
    assert!(beats.are_fast(INTERVAL, at(200)));
}

#[test]
fn uptime_includes_suspends_and_ignores_a_clock_set_back() {
    let mut uptime = Uptime::new();
    let (steady, wall) = (uptime.steady, uptime.wall);
    assert_eq!(uptime.advance(steady + secs(1), wall + secs(3600)), secs(3600));
    assert_eq!(uptime.advance(steady + secs(2), wall), secs(3601));
}

#[test]
fn declared_quorum_type_is_treated_like_bft() {
    let config = crate::testing::Chain::bare(crate::modules::Rules::default()).config;
    let mut orderer = OrdererConfig::clone(config.orderer());
    "gate-test".clone_into(&mut orderer.consensus_type.kind);
    assert_eq!(byzantine_max(&orderer), None);
    configtx::consensus_metadata::declare_signature_quorum("gate-test");
    assert_eq!(byzantine_max(&orderer), Some(0));
}
