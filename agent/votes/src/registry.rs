//! The process-wide registry of listeners by name, populated at startup.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use parking_lot::Mutex;

use super::{ListenFunc, RegisterError};
use state::modules::resolution::check_name;

static LISTENERS: LazyLock<Mutex<BTreeMap<String, ListenFunc>>> = LazyLock::new(Mutex::default);

/// Registers a listener. Names are case-insensitive.
pub fn register_listener(name: &str, listener: ListenFunc) -> Result<(), RegisterError> {
    check_name(name)?;
    let mut listeners = LISTENERS.lock();
    let key = name.to_ascii_lowercase();
    if listeners.contains_key(&key) {
        return Err(RegisterError::Taken(name.to_owned()));
    }
    listeners.insert(key, listener);
    Ok(())
}

/// Returns all registered listeners, keyed by lowercase name.
pub fn registered_listeners() -> BTreeMap<String, ListenFunc> {
    LISTENERS.lock().clone()
}

/// Finds a listener by name.
pub fn get_listener(name: &str) -> Option<ListenFunc> {
    LISTENERS.lock().get(&name.to_ascii_lowercase()).cloned()
}
