//! Detects divergence from other agents, using the state digests that each tick carries.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::Difference;
use crate::fold::Event;
use crate::modules::clock;
use crate::wire::clock::Ticked;
use crate::wire::replica::{self as wire, Differing, Tip};

/// Maximum number of digests compared per tick, which exceeds the number of modules.
const MODULES_MAX: usize = 100;

/// Compares the ticks of a block with this agent's digests from the start of the beat.
pub(super) fn note(tip: &mut Tip, events: &[(Option<usize>, Event)]) {
    let ticks = events
        .iter()
        .filter(|(_, event)| event.module == clock::NAME && event.kind == "Ticked");
    for (_, event) in ticks {
        let Ok(ticked) = Ticked::decode(event.data.clone()) else {
            continue;
        };
        tip.majority = ticked.needed;
        let digests = ticked.tick.unwrap_or_default().digests.into_iter();
        let digests = digests
            .take(MODULES_MAX)
            .map(|theirs| (theirs.module, theirs.digest));
        // Count each module once, even if the tick repeats it.
        for (module, digest) in digests.collect::<BTreeMap<_, _>>() {
            let own = tip.beat_digests.iter().find(|own| own.module == module);
            if own.is_none_or(|own| own.digest != digest) {
                tip.differing.push(Differing {
                    module,
                    organisation: ticked.organisation.clone(),
                });
            }
        }
    }
}

/// Evaluates the collected digests when a block produces a new beat.
pub(super) fn begin_beat(tip: &mut Tip, beat: u64, block: u64) {
    let own = tip.beat_digests.iter().map(|digest| &digest.module);
    let theirs = tip.differing.iter().map(|differing| &differing.module);
    let modules: BTreeSet<String> = own.chain(theirs).cloned().collect();
    tip.differences.clear();
    for module in modules {
        if is_different(tip, &module) {
            let same_until = tip.same_until.get(&module).copied().unwrap_or(0);
            tip.differences.push(wire::Difference {
                module,
                first: same_until + 1,
                last: tip.beat_block,
            });
        } else {
            tip.same_until.insert(module, tip.beat_block);
        }
    }
    tip.beat = beat;
    tip.beat_digests.clone_from(&tip.digests);
    tip.beat_block = block;
    tip.differing.clear();
}

fn is_different(tip: &Tip, module: &str) -> bool {
    let differing = tip
        .differing
        .iter()
        .filter(|differing| differing.module == module);
    tip.majority > 0 && differing.count() as u64 >= tip.majority
}

/// Returns a module in which this agent's state differs from the majority, if any.
pub(super) fn difference(tip: &Tip) -> Option<Difference> {
    let first = tip.differences.first()?;
    Some(Difference {
        module: first.module.clone(),
        blocks: (first.first, first.last),
    })
}
