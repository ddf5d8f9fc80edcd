//! A member that is taken off the list goes on until the others can do without it.
//!
//! ```text
//! all is well ─> as many of those who stay go down as may ─> another one is taken off the list ─> order!
//! ```

use super::newcomer::{EVERY, PROGRESS_TIMEOUT};
use super::workload::Change;
use super::world::{Holds, World};

impl World {
    /// Where enough stay, and no promise was forgotten.
    pub(super) fn lets_one_go(&mut self) -> Holds {
        let mut up = self.members();
        if up.len() < 3 || self.wiped.is_some() {
            return Ok(());
        }
        let gone = up.swap_remove(self.chance.index(up.len()));
        let mut down = Vec::new();
        for _ in 0..(up.len() - 1) / 2 {
            let node = up.swap_remove(self.chance.index(up.len()));
            self.goes_down_for_now(node)?;
            down.push(node);
        }
        self.say(gone, || format!("is to leave; {down:?} are down"));
        self.removes(gone, &up)?;
        self.orders_through(&up)?;
        for node in down {
            self.comes_up(node);
        }
        Ok(())
    }

    /// Asks until the config does not list the node.
    fn removes(&mut self, node: usize, through: &[usize]) -> Holds {
        let end = self.now + PROGRESS_TIMEOUT;
        while self.members().contains(&node) {
            if self.now > end {
                return Err(format!("liveness: node {node} is not removed"));
            }
            let through = through[self.chance.index(through.len())];
            self.ask_for(Change::Remove(node), through)?;
            self.run_until(self.now + EVERY)?;
        }
        Ok(())
    }
}
