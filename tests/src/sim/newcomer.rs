//! A channel gets a leader when a majority is up, also if one of it takes part for the first time.
//!
//! ```text
//! all is well ─> a node is added, which is down ─> as many others go down as may ─> the new one comes up ─> order!
//! ```

use super::material::NODES;
use super::seed::Micros;
use super::timeline::Happening;
use super::workload::Change;
use super::world::{Holds, World};

/// How long a majority may take to elect and to order.
pub(super) const PROGRESS_TIMEOUT: Micros = Micros::secs(30);
/// How often it is looked at.
pub(super) const EVERY: Micros = Micros::millis(200);

impl World {
    /// Where there is room for one more member, and no promise was forgotten.
    pub(super) fn counts_on_a_newcomer(&mut self) -> Holds {
        let members = self.members();
        let newcomer = (0..NODES).find(|node| !members.contains(node));
        let may = members.len() > 1 && self.wiped.is_none();
        let Some(newcomer) = newcomer.filter(|_| may) else {
            return Ok(());
        };
        self.goes_down_for_now(newcomer)?;
        self.adds(newcomer, &members)?;
        // Of n + 1 members these may be missing.
        let mut up = members.clone();
        let mut down = Vec::new();
        for _ in 0..members.len() / 2 {
            let gone = up.swap_remove(self.chance.index(up.len()));
            self.goes_down_for_now(gone)?;
            down.push(gone);
        }
        self.say(newcomer, || {
            format!("is needed, and takes part for the first time; {down:?} are down")
        });
        self.comes_up(newcomer);
        self.orders_through(&up)?;
        for node in down {
            self.comes_up(node);
        }
        Ok(())
    }

    pub(super) fn goes_down_for_now(&mut self, node: usize) -> Holds {
        self.nodes[node].stays_down = true;
        self.crash(node)
    }

    pub(super) fn comes_up(&mut self, node: usize) {
        self.nodes[node].stays_down = false;
        self.after(Micros::millis(1), Happening::Starts(node));
    }

    /// Asks until the config lists the node, and waits until raft counts on it.
    fn adds(&mut self, node: usize, through: &[usize]) -> Holds {
        let end = self.now + PROGRESS_TIMEOUT;
        while !self.is_counted_on(node, through) {
            if self.now > end {
                return Err(format!("liveness: node {node} is not added"));
            }
            let through = through[self.chance.index(through.len())];
            self.ask_for(Change::Add(node), through)?;
            self.run_until(self.now + EVERY)?;
        }
        Ok(())
    }

    fn is_counted_on(&self, node: usize, by: &[usize]) -> bool {
        let voters = |member: &usize| {
            let process = self.nodes[*member].process.as_ref();
            process.and_then(|process| Some(process.member.as_ref()?.voters))
        };
        self.members().contains(&node) && by.iter().all(|member| voters(member) == Some(by.len() + 1))
    }

    /// One of these takes an envelope, and it is in a block soon.
    pub(super) fn orders_through(&mut self, up: &[usize]) -> Holds {
        let end = self.now + PROGRESS_TIMEOUT;
        let mut is_taken = false;
        while !is_taken || self.told.counts().pending > 0 {
            if self.now > end {
                return Err(format!("liveness: {up:?} are enough, and order nothing"));
            }
            self.run_until(self.now + EVERY)?;
            let run = self.nodes[up[0]].process.as_ref().map(|process| process.run);
            if let (Some(run), false) = (run, is_taken) {
                is_taken = self.submit_envelope(run, Self::kept().end - 1)?;
            }
        }
        Ok(())
    }
}
