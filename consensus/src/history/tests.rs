use protos::wire::common::Block;

use super::*;
use crate::testing::copy;

fn entry(name: u64) -> bytes::Bytes {
    copy(&name.to_string(), 1).envelope.into_entry()
}

/// Block n contains an unreadable entry, envelope n, and envelope 0.
fn block(number: BlockNumber) -> Block {
    protos::block::next(number, &[0; 32], vec!["?".into(), entry(number.0), entry(0)])
}

/// Searches a ledger that has the blocks from `unpruned` to 9.
fn look_up(history: &mut LazyHistory, unpruned: u64, name: u64, stated: u64) -> Lookup {
    let key = history.key(&entry(name));
    history
        .look_up(key, Height(stated), Height(10))
        .unwrap_or_else(|| {
            let read = history.next_read(Height(10)).unwrap();
            history.extend(read.run(|number| (number.0 >= unpruned).then(|| block(number))));
            history.look_up(key, Height(stated), Height(10)).unwrap()
        })
}

fn at(block: u64, index: u32) -> Lookup {
    Lookup::Ordered(Position::new(BlockNumber(block), index))
}

#[test]
fn history_grows_back_to_pruning_or_its_limit() {
    for (requests_max, unpruned) in [(100, 5), (15, 0)] {
        let history = &mut LazyHistory::new(requests_max);
        assert_eq!(look_up(history, unpruned, 8, 7), at(8, 1));
        assert_eq!(look_up(history, unpruned, 4, 4), Lookup::TooOld);
        assert_eq!(look_up(history, unpruned, 77, 5), Lookup::New);
        assert_eq!(
            look_up(history, unpruned, 0, 5),
            at(5, 2),
            "the first of its positions"
        );
    }
}

#[test]
fn plain_traffic_alone_ends_the_history() {
    let history = &mut LazyHistory::new(3);
    assert_eq!(look_up(history, 0, 77, 10), Lookup::New);
    for number in 10..14 {
        assert!(history.is_active());
        let key = history.key(&entry(number));
        history.add(key, Position::new(BlockNumber(number), 0));
    }
    assert!(!history.is_active());
}
