//! One key in one token: opens sessions, logs in, finds the key and signs.

use std::sync::Arc;

use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use cryptoki::slot::{Limit, Slot, TokenInfo};
use identity::{HashFamily, KeyAlgorithm, PublicKey};
use protos::der;
use sha2::{Digest as _, Sha256};

use crate::error::describe;
use crate::library::Library;
use crate::pool::PROBE;
use crate::{Pkcs11Config, Pkcs11Error};

/// Maximum number of sessions per key. At 20 ms per signature this allows 800 signatures per second, ten times the
/// block rate of a busy node.
const SESSIONS_MAX: usize = 16;

pub(crate) struct Token {
    config: Pkcs11Config,
    library: Arc<Library>,
    public_key: PublicKey,
    sessions_max: usize,
}

/// A logged-in session and the handle of the private key.
pub(crate) struct KeySession {
    session: Session,
    key: ObjectHandle,
    generation: u64,
}

impl Token {
    /// Loads the library, and checks that it has the token.
    pub(crate) fn find(config: &Pkcs11Config, public_key: &PublicKey) -> Result<Self, Pkcs11Error> {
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

    pub(crate) fn label(&self) -> &str {
        &self.config.label
    }

    /// Replaces an error about the key if the cause may be that another token has the same label.
    pub(crate) fn explain_label_conflict(&self, error: Pkcs11Error) -> Pkcs11Error {
        match error {
            Pkcs11Error::NoKey { .. } | Pkcs11Error::WrongKey { .. } => {
                check_label(&self.config).err().unwrap_or(error)
            }
            error => error,
        }
    }

    pub(crate) fn sessions_max(&self) -> usize {
        self.sessions_max
    }

    pub(crate) fn restart_library(&self) {
        self.library.restart();
    }

    /// Returns the token's signing input: the message hash for ECDSA, or the whole message for Ed25519.
    pub(crate) fn input(&self, message: &[u8]) -> Vec<u8> {
        if self.is_ecdsa() {
            Sha256::digest(message).to_vec()
        } else {
            message.to_vec()
        }
    }

    /// Converts the token's signature to the wire format and verifies it. Every signature is verified, because a block
    /// with an invalid one would stay in the ledger permanently.
    pub(crate) fn verified(&self, message: &[u8], raw: Vec<u8>) -> Result<Vec<u8>, Pkcs11Error> {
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

    /// Retries with a new session if the session in `kept` fails, because tokens close idle sessions.
    pub(crate) fn sign(&self, kept: &mut Option<KeySession>, input: &[u8]) -> Result<Vec<u8>, Pkcs11Error> {
        let mechanism = self.mechanism();
        let sign = |open: &KeySession| open.session.sign(&mechanism, open.key, input);
        let generation = self.library.generation();
        if let Some(session) = kept.take().and_then(|session| session.if_generation(*generation))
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

    pub(crate) fn close(&self, session: KeySession) {
        let generation = self.library.generation();
        drop(session.if_generation(*generation));
    }

    fn mechanism(&self) -> Mechanism<'static> {
        if self.is_ecdsa() {
            Mechanism::Ecdsa
        } else {
            Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure))
        }
    }

    fn is_ecdsa(&self) -> bool {
        self.public_key.algorithm().is_ecdsa()
    }

    fn open(&self, generation: u64) -> Result<KeySession, Pkcs11Error> {
        let (slot, info) = self.slot()?;
        let calls = &self.library.calls;
        // Some libraries open only read-write sessions.
        let session = calls
            .open_ro_session(slot)
            .or_else(|error| calls.open_rw_session(slot).or(Err(error)));
        let session = session.map_err(|error| match error {
            Error::Pkcs11(RvError::SessionCount, _) => Pkcs11Error::NoSession {
                label: self.label().to_owned(),
            },
            error => self.failed(&error),
        })?;
        if info.login_required() {
            let pin = self.config.pin.as_ref();
            if pin.is_none() && !info.protected_authentication_path() {
                let label = self.config.label.clone();
                return Err(Pkcs11Error::NoPin { label });
            }
            self.library.log_in(&session, self.label(), pin)?;
        }
        let keys = self.private_keys(&session).map_err(|error| self.failed(&error))?;
        Ok(KeySession {
            key: self.choose(&session, &keys)?,
            session,
            generation,
        })
    }

    /// Looks up the slot for each session, because a token may reappear in another slot. If several tokens have the
    /// label, the first is used: trying the PIN on the others could lock them.
    fn slot(&self) -> Result<(Slot, TokenInfo), Pkcs11Error> {
        let (tokens, failure) = tokens(&self.library).map_err(|error| self.failed(&error))?;
        let found = labels(&tokens);
        let own = tokens.into_iter().find(|(_, info)| info.label() == self.label());
        own.ok_or_else(|| match failure {
            Some(error) => Pkcs11Error::Failed {
                label: self.config.label.clone(),
                reason: format!("{}; available tokens: {found:?}", describe(&error)),
            },
            None => Pkcs11Error::NoToken {
                library: self.config.library.clone(),
                label: self.config.label.clone(),
                found,
            },
        })
    }

    /// Returns the private keys for the first candidate id that matches any key.
    fn private_keys(&self, session: &Session) -> Result<Vec<ObjectHandle>, Error> {
        let with_id = |id: Vec<u8>| {
            session.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Id(id)])
        };
        let (hash, configured) = self.ids();
        for readings in configured
            .into_iter()
            .map(|id| id_readings(id))
            .chain([vec![hash]])
        {
            let keys = readings
                .into_iter()
                .map(with_id)
                .collect::<Result<Vec<_>, _>>()?
                .concat();
            if !keys.is_empty() {
                return Ok(keys);
            }
        }
        self.public_key_id(session)?.map_or(Ok(Vec::new()), with_id)
    }

    /// Selects the key that belongs to the certificate. Ids need not be unique and are often empty, so a test signature
    /// is used if several keys match.
    fn choose(&self, session: &Session, keys: &[ObjectHandle]) -> Result<ObjectHandle, Pkcs11Error> {
        if let [only] = keys {
            return Ok(*only);
        }
        let mut failure = None;
        for key in keys {
            match session.sign(&self.mechanism(), *key, &self.input(PROBE)) {
                Ok(raw) => match self.verified(PROBE, raw) {
                    Ok(_) => return Ok(*key),
                    Err(error) => failure = Some(error),
                },
                Err(error) => failure = failure.or_else(|| Some(self.failed(&error))),
            }
        }
        Err(failure.unwrap_or_else(|| self.no_key()))
    }

    /// Returns the id that Fabric assigns to the key, and the configured ids.
    fn ids(&self) -> (Vec<u8>, Vec<&String>) {
        let hash = Sha256::digest(self.public_key.as_bytes()).to_vec();
        let listed = self.config.key_ids.get(&hex::encode(&hash));
        (hash, listed.into_iter().chain(&self.config.alt_id).collect())
    }

    /// Returns the id of the matching public key. Cloud services assign ids themselves, and use the same id for the
    /// public and the private key.
    fn public_key_id(&self, session: &Session) -> Result<Option<Vec<u8>>, Error> {
        let bare = self.public_key.as_bytes();
        // The standard specifies this encoding, but some tokens return the bare point.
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
            found: labels(&tokens(&self.library).unwrap_or_default().0),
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
    /// Returns the session if it belongs to `generation`. An older session is not closed, because its handle may have
    /// been reused.
    fn if_generation(self, generation: u64) -> Option<Self> {
        if self.generation == generation {
            return Some(self);
        }
        std::mem::forget(self);
        None
    }
}

/// Fails if several tokens have the label specified in `config`.
pub fn check_label(config: &Pkcs11Config) -> Result<(), Pkcs11Error> {
    let library = Library::load(&config.library)?;
    let _generation = library.generation();
    let (tokens, _) = tokens(&library).unwrap_or_default();
    let own = tokens.iter().filter(|(_, info)| info.label() == config.label);
    let serial_numbers: Vec<_> = own.map(|(_, info)| info.serial_number().to_owned()).collect();
    if serial_numbers.len() > 1 {
        let label = config.label.clone();
        return Err(Pkcs11Error::AmbiguousLabel {
            label,
            serial_numbers,
        });
    }
    Ok(())
}

type Tokens = Vec<(Slot, TokenInfo)>;

/// Returns the responsive tokens, and the error of an unresponsive token, which may belong to another application.
fn tokens(library: &Library) -> Result<(Tokens, Option<Error>), Error> {
    let (mut tokens, mut failure) = (Vec::new(), None);
    for slot in library.calls.get_slots_with_token()? {
        match library.calls.get_token_info(slot) {
            Ok(info) => tokens.push((slot, info)),
            Err(error) => failure = Some(error),
        }
    }
    Ok((tokens, failure))
}

/// Returns the possible byte values of a configured id: the text itself, and the decoded bytes if the text is in a
/// common hexadecimal notation.
fn id_readings(id: &str) -> Vec<Vec<u8>> {
    let digits = ["0x", "hex:"].iter().find_map(|prefix| id.strip_prefix(prefix));
    let decoded = hex::decode(digits.unwrap_or(id).replace([':', '%'], "")).ok();
    [id.as_bytes().to_vec()]
        .into_iter()
        .chain(decoded.filter(|bytes| !bytes.is_empty()))
        .collect()
}

/// Returns the token labels, skipping the unlabelled tokens in empty slots.
fn labels(tokens: &[(Slot, TokenInfo)]) -> Vec<String> {
    let labels = tokens.iter().map(|(_, info)| info.label().to_owned());
    labels.filter(|label| !label.is_empty()).collect()
}
