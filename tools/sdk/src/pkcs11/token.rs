//! One key in one token: opens sessions, logs in, finds the key and signs.

use std::sync::Arc;

use configtx::identity::{HashFamily, KeyAlgorithm, PublicKey};
use cryptoki::error::Error;
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use cryptoki::slot::{Limit, Slot, TokenInfo};
use protos::der;
use sha2::{Digest as _, Sha256};

use super::error::describe;
use super::library::Library;
use super::{Pkcs11Config, Pkcs11Error};

/// Most sessions of one key. At 20 ms a signature they make 800 a second, ten times the blocks of a busy node.
const SESSIONS_MAX: usize = 16;

pub(super) struct Token {
    config: Pkcs11Config,
    library: Arc<Library>,
    public_key: PublicKey,
    sessions_max: usize,
}

/// A session that is logged in, with the private key.
pub(super) struct KeySession {
    session: Session,
    key: ObjectHandle,
    generation: u64,
}

impl Token {
    /// Loads the library, and checks that it has the token.
    pub(super) fn find(config: &Pkcs11Config, public_key: &PublicKey) -> Result<Self, Pkcs11Error> {
        let algorithm = public_key.algorithm();
        if !matches!(
            algorithm,
            KeyAlgorithm::EcdsaP256 | KeyAlgorithm::EcdsaP384 | KeyAlgorithm::Ed25519
        ) {
            return Err(Pkcs11Error::Algorithm { algorithm });
        }
        let mut token = Self {
            config: config.clone(),
            library: Library::load(&config.library)?,
            public_key: public_key.clone(),
            sessions_max: SESSIONS_MAX,
        };
        let (_, info) = {
            let _generation = token.library.generation();
            token.slot()?
        };
        if let Limit::Max(limit) = info.max_session_count() {
            token.sessions_max = usize::try_from(limit)
                .unwrap_or(usize::MAX)
                .clamp(1, SESSIONS_MAX);
        }
        Ok(token)
    }

    pub(super) fn label(&self) -> &str {
        &self.config.label
    }

    pub(super) fn sessions_max(&self) -> usize {
        self.sessions_max
    }

    pub(super) fn restart_library(&self) {
        self.library.restart();
    }

    /// What the token is given to sign: for ECDSA the hash of the message, for Ed25519 all of it.
    pub(super) fn input(&self, message: &[u8]) -> Vec<u8> {
        if self.is_ecdsa() {
            Sha256::digest(message).to_vec()
        } else {
            message.to_vec()
        }
    }

    /// The token's signature in the form that others take. A block with a wrong one would stay in the ledger for good, so
    /// none goes unchecked.
    pub(super) fn verified(&self, message: &[u8], raw: Vec<u8>) -> Result<Vec<u8>, Pkcs11Error> {
        let key = &self.public_key;
        let signature = if self.is_ecdsa() {
            key.signature_from_raw(&raw)
        } else {
            Some(raw)
        };
        let valid = signature.filter(|signature| key.verify(HashFamily::Sha2, message, signature));
        valid.ok_or_else(|| Pkcs11Error::WrongKey {
            label: self.config.label.clone(),
        })
    }

    /// If the session in `kept` fails, a new one is tried: tokens end those that were idle for long.
    pub(super) fn sign(&self, kept: &mut Option<KeySession>, input: &[u8]) -> Result<Vec<u8>, Pkcs11Error> {
        let mechanism = if self.is_ecdsa() {
            Mechanism::Ecdsa
        } else {
            Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure))
        };
        let sign = |open: &KeySession| open.session.sign(&mechanism, open.key, input);
        let generation = self.library.generation();
        if let Some(session) = kept.take().and_then(|session| session.if_of(*generation))
            && let Ok(signature) = sign(&session)
        {
            *kept = Some(session);
            return Ok(signature);
        }
        let session = self.open(*generation)?;
        let signature = sign(&session).map_err(|error| self.failed(&error))?;
        *kept = Some(session);
        Ok(signature)
    }

    pub(super) fn close(&self, session: KeySession) {
        let generation = self.library.generation();
        drop(session.if_of(*generation));
    }

    fn is_ecdsa(&self) -> bool {
        self.public_key.algorithm().is_ecdsa()
    }

    fn open(&self, generation: u64) -> Result<KeySession, Pkcs11Error> {
        let (slot, info) = self.slot()?;
        let session = self.library.calls.open_ro_session(slot);
        let session = session.map_err(|error| self.failed(&error))?;
        if info.login_required() {
            let pin = self.config.pin.as_ref();
            if pin.is_none() && !info.protected_authentication_path() {
                let label = self.config.label.clone();
                return Err(Pkcs11Error::NoPin { label });
            }
            self.library.log_in(&session, self.label(), pin)?;
        }
        let key = self.private_key(&session).map_err(|error| self.failed(&error))?;
        Ok(KeySession {
            key: key.ok_or_else(|| self.no_key())?,
            session,
            generation,
        })
    }

    /// Looked up for each session, since a token may come back in another slot.
    fn slot(&self) -> Result<(Slot, TokenInfo), Pkcs11Error> {
        let tokens = self.tokens().map_err(|error| self.failed(&error))?;
        let found = labels(&tokens);
        let own = tokens.into_iter().find(|(_, info)| info.label() == self.label());
        own.ok_or_else(|| Pkcs11Error::NoToken {
            library: self.config.library.clone(),
            label: self.config.label.clone(),
            found,
        })
    }

    /// Leaves out those that do not answer: they may be others'.
    fn tokens(&self) -> Result<Vec<(Slot, TokenInfo)>, Error> {
        let calls = &self.library.calls;
        let slots = calls.get_slots_with_token()?.into_iter();
        let tokens = slots.filter_map(|slot| Some((slot, calls.get_token_info(slot).ok()?)));
        Ok(tokens.collect())
    }

    fn private_key(&self, session: &Session) -> Result<Option<ObjectHandle>, Error> {
        let with_id = |id: Vec<u8>| {
            let template = [Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Id(id)];
            session.find_objects(&template).map(|keys| keys.first().copied())
        };
        let (hash, configured) = self.ids();
        let configured = configured.into_iter().map(|id| id.as_bytes().to_vec());
        for id in configured.chain([hash]) {
            if let Some(key) = with_id(id)? {
                return Ok(Some(key));
            }
        }
        self.id_of_public_key(session)?.map_or(Ok(None), with_id)
    }

    /// The id that Fabric gives a key, and those that the settings have for it.
    fn ids(&self) -> (Vec<u8>, Vec<&String>) {
        let hash = Sha256::digest(self.public_key.as_bytes()).to_vec();
        let listed = self.config.key_ids.get(&hex::encode(&hash));
        (hash, listed.into_iter().chain(&self.config.alt_id).collect())
    }

    /// Cloud services choose the ids themselves, and give both halves of a pair the same one.
    fn id_of_public_key(&self, session: &Session) -> Result<Option<Vec<u8>>, Error> {
        let bare = self.public_key.as_bytes();
        // As the standard has it; some tokens give the bare point.
        let wrapped = der::encode(der::OCTET_STRING, &[bare]);
        let template = [
            Attribute::Class(ObjectClass::PUBLIC_KEY),
            Attribute::KeyType(if self.is_ecdsa() {
                KeyType::EC
            } else {
                KeyType::EC_EDWARDS
            }),
        ];
        for key in session.find_objects(&template)? {
            let attributes = session.get_attributes(key, &[AttributeType::EcPoint, AttributeType::Id])?;
            if let [Attribute::EcPoint(point), Attribute::Id(id)] = &attributes[..]
                && (point == bare || *point == wrapped)
            {
                return Ok(Some(id.clone()));
            }
        }
        Ok(None)
    }

    fn no_key(&self) -> Pkcs11Error {
        let (hash, configured) = self.ids();
        let configured = configured.into_iter().map(|id| format!("{id:?}"));
        Pkcs11Error::NoKey {
            library: self.config.library.clone(),
            label: self.config.label.clone(),
            found: labels(&self.tokens().unwrap_or_default()),
            ids: configured.chain([hex::encode(hash)]).collect(),
        }
    }

    fn failed(&self, error: &Error) -> Pkcs11Error {
        Pkcs11Error::Failed {
            label: self.config.label.clone(),
            reason: describe(error),
        }
    }
}

impl KeySession {
    /// A session of an earlier generation is not closed, since its handle may be that of another one by now.
    fn if_of(self, generation: u64) -> Option<Self> {
        if self.generation == generation {
            return Some(self);
        }
        std::mem::forget(self);
        None
    }
}

/// Empty slots have tokens without a label.
fn labels(tokens: &[(Slot, TokenInfo)]) -> Vec<String> {
    let labels = tokens.iter().map(|(_, info)| info.label().to_owned());
    labels.filter(|label| !label.is_empty()).collect()
}
