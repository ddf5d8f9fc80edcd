//! Fails chosen reads of a store, as happens while its writer reopens the file after a disk error.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::interface::SourceError;

type Predicate = Box<dyn FnMut(&[u8]) -> bool + Send>;

/// Decides which reads of a store and its views fail.
#[derive(Clone, Default)]
pub(crate) struct ReadFaults(Arc<Mutex<Option<Predicate>>>);

impl ReadFaults {
    pub(crate) fn set(&self, fails: impl FnMut(&[u8]) -> bool + Send + 'static) {
        *self.0.lock() = Some(Box::new(fails));
    }

    pub(crate) fn check(&self, key: &[u8]) -> Result<(), SourceError> {
        if self.0.lock().as_mut().is_some_and(|fails| fails(key)) {
            return Err(SourceError("simulated read failure".to_owned()));
        }
        Ok(())
    }
}

/// Makes one read fail: the read with this zero-based `index` among those whose keys start with `prefix`. Returns a
/// function that reports whether that read has happened.
pub fn fail_one(store: &crate::store::Store, prefix: &[u8], index: usize) -> impl Fn() -> bool + use<> {
    let (prefix, count) = (prefix.to_vec(), Arc::new(Mutex::new(0)));
    let counted = Arc::clone(&count);
    store.fail_reads(move |key| {
        let mut count = counted.lock();
        let is_counted = key.starts_with(&prefix);
        *count += usize::from(is_counted);
        is_counted && *count == index + 1
    });
    move || *count.lock() > index
}
