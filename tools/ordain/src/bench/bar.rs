//! Progress bars for `ordain bench`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use indicatif::ProgressBar;
use load::Progress;

const REDRAW: Duration = Duration::from_millis(100);

/// Shows the number of signed envelopes, then the number of delivered ones.
pub(super) fn for_load(progress: &Arc<Progress>, envelopes: usize) -> ProgressBar {
    let envelopes = envelopes as u64;
    show(progress, envelopes, move |progress| {
        let signed = progress.signed.load(Ordering::Relaxed);
        if signed < envelopes {
            return ("signed", signed);
        }
        ("delivered", progress.delivered.load(Ordering::Relaxed))
    })
}

/// Shows the progress of reading one chain. Blocks of previously read chains are not counted.
pub(super) fn for_reading(progress: &Arc<Progress>, blocks: u64) -> ProgressBar {
    let before = progress.delivered.load(Ordering::Relaxed);
    show(progress, blocks, move |progress| {
        let read = progress.delivered.load(Ordering::Relaxed);
        ("blocks", read.saturating_sub(before))
    })
}

fn show(
    progress: &Arc<Progress>,
    all: u64,
    state: impl Fn(&Progress) -> (&'static str, u64) + Send + 'static,
) -> ProgressBar {
    let bar = cli::progress::bar(all, "{msg:10} {wide_bar} {human_pos}/{human_len} {elapsed}");
    if bar.is_hidden() {
        return bar;
    }
    let (watched, drawn) = (progress.clone(), bar.clone());
    // Use a separate thread, because the load keeps the runtime's only thread busy.
    std::thread::spawn(move || {
        while !drawn.is_finished() {
            let (message, position) = state(&watched);
            drawn.set_message(message);
            drawn.set_position(position);
            std::thread::sleep(REDRAW);
        }
    });
    bar
}
