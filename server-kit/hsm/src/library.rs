//! A vendor's PKCS#11 library. Library state is process-wide, so all keys that use a library share that state.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use crate::error::describe;
use crate::{Pin, Pkcs11Error};

/// Libraries are never unloaded, because they may run their own threads.
static LOADED: Mutex<BTreeMap<PathBuf, Arc<Library>>> = Mutex::new(BTreeMap::new());

pub(crate) struct Library {
    pub(crate) calls: Pkcs11,
    /// False if other code in this process initialised the library, because a restart would close its sessions.
    may_restart: bool,
    /// The number of restarts. Each library call holds the read lock, because no call may run during a restart.
    generation: RwLock<u64>,
    /// Rejected logins. Tokens lock after a few wrong PINs, so each PIN is tried only once and logins are serialized.
    refused: Mutex<Vec<RefusedLogin>>,
}

struct RefusedLogin {
    label: String,
    pin: Option<Pin>,
    error: Pkcs11Error,
}

impl Library {
    pub(crate) fn load(path: &Path) -> Result<Arc<Self>, Pkcs11Error> {
        let file = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let mut loaded = LOADED.lock();
        if let Some(library) = loaded.get(&file) {
            return Ok(Arc::clone(library));
        }
        let failed = |error: Error| Pkcs11Error::Library {
            library: path.to_owned(),
            reason: describe(&error),
        };
        let calls = Pkcs11::new(path).map_err(failed)?;
        let may_restart = match initialize(&calls) {
            Ok(()) => true,
            Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => false,
            Err(error) => {
                let (library, reason) = (path.to_owned(), describe(&error));
                return Err(Pkcs11Error::Initialize { library, reason });
            }
        };
        let library = Arc::new(Self {
            calls,
            may_restart,
            generation: RwLock::new(0),
            refused: Mutex::default(),
        });
        loaded.insert(file, Arc::clone(&library));
        Ok(library)
    }

    /// Restarts the library at `path`, if it is loaded.
    pub(crate) fn restart_loaded(path: &Path) {
        let file = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let library = LOADED.lock().get(&file).cloned();
        library.inspect(|library| library.restart());
    }

    /// Blocks restarts while the guard is held. Sessions from an earlier generation are invalid.
    pub(crate) fn generation(&self) -> RwLockReadGuard<'_, u64> {
        self.generation.read()
    }

    /// Closes all sessions and reinitialises the library, which many libraries need to detect a token that has
    /// reappeared. Does nothing while a call is running.
    pub(crate) fn restart(&self) {
        let Some(mut generation) = self.generation.try_write().filter(|_| self.may_restart) else {
            return;
        };
        *generation += 1;
        // Any failure here surfaces in the next call.
        let _ = self.calls.clone().finalize();
        let _ = initialize(&self.calls);
    }

    pub(crate) fn log_in(
        &self,
        session: &Session,
        label: &str,
        pin: Option<&Pin>,
    ) -> Result<(), Pkcs11Error> {
        let mut refused = self.refused.lock();
        let is_same = |login: &&RefusedLogin| login.label == label && login.pin.as_ref() == pin;
        if let Some(login) = refused.iter().find(is_same) {
            return Err(login.error.clone());
        }
        let secret = pin.map(|pin| AuthPin::from(pin.0.as_str()));
        let error = match session.login(UserType::User, secret.as_ref()) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => return Ok(()),
            Err(error) => error,
        };
        let (label, reason) = (label.to_owned(), describe(&error));
        if !is_about_pin(&error) {
            return Err(Pkcs11Error::Failed { label, reason });
        }
        let error = Pkcs11Error::PinRefused {
            label: label.clone(),
            reason,
        };
        refused.push(RefusedLogin {
            label,
            pin: pin.cloned(),
            error: error.clone(),
        });
        Err(error)
    }
}

fn initialize(calls: &Pkcs11) -> Result<(), Error> {
    calls.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
}

fn is_about_pin(error: &Error) -> bool {
    use RvError::{PinExpired, PinIncorrect, PinInvalid, PinLenRange, PinLocked};
    matches!(
        error,
        Error::Pkcs11(
            PinIncorrect | PinInvalid | PinLenRange | PinExpired | PinLocked,
            _
        )
    )
}
