//! A relay: a request signed by the application and the response signed by the supplier.
//!
//! | | payload | signed |
//! |---|---|---|
//! | request | `METHOD path?query`, a line feed, and the body | [`Request`], in the header `ordain-relay` |
//! | response | the status, a line feed, and the body | [`Response`], in the trailer `ordain-relay`, or in the header if there is no body |
//!
//! Long responses can be delivered in pieces ([`piece`](crate::piece)). The payload of a request for the next piece is
//! `next NUMBER` and a line feed, where `NUMBER` identifies the previous request. For every piece but the last, the
//! signature covers [`hash_before_more`].
//!
//! Headers and trailers hold an encoded [`Signed`] in base64. See `docs/spec/services.md` §4.2.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use prost::Message as _;
use services::account::{Claim, Purpose};
use services::modules::relay::{REQUEST, RESPONSE};
use services::wire::relay::{Relay, Request, Response, Signed};
use services::{Account, AccountKey, ChannelTag};
use sha2::{Digest as _, Sha256};

use crate::channel;
use crate::error::RelayError;

/// The header that carries a signed request, and the trailer that carries a signed response.
pub static RELAY: HeaderName = HeaderName::from_static("ordain-relay");
/// The request header that allows the response to be split into pieces. Its value is `first`, or the number of the
/// request whose response should continue. Also sent as a trailer on every piece except the last.
pub static PIECE: HeaderName = HeaderName::from_static("ordain-relay-piece");
/// The header that marks a refusal. Its value is the name of a [`RelayError`], or [`DOWN`].
pub static REFUSED: HeaderName = HeaderName::from_static("ordain-relay-refused");
/// The supplier cannot reach its back end, so the request was not executed.
pub const DOWN: &str = "Down";

const UNREADABLE: RelayError =
    RelayError::Signature("cannot decode the signed request (header ordain-relay)");

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// Incremental SHA-256 of a payload.
#[derive(Clone)]
pub struct PayloadHash(Sha256);

impl PayloadHash {
    /// Hashes a payload that is not transported over HTTP.
    pub fn of(payload: &[u8]) -> Hash {
        Sha256::digest(payload).into()
    }

    pub fn of_request(method: &Method, uri: &Uri) -> Self {
        let hash = Sha256::new().chain_update(method.as_str()).chain_update(" ");
        Self(hash.chain_update(target(uri)).chain_update("\n"))
    }

    pub fn of_response(status: StatusCode) -> Self {
        Self(Sha256::new().chain_update(status.as_str()).chain_update("\n"))
    }

    /// Starts hashing a request for the piece that follows the response to request `number`.
    pub fn of_next_piece(number: u64) -> Self {
        Self(Sha256::new().chain_update(format!("next {number}\n")))
    }

    /// Adds a chunk of the body.
    pub fn add(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// Returns the final hash.
    pub fn end(self) -> Hash {
        self.0.finalize().into()
    }
}

/// Returns the hash to sign for a non-final piece. The distinct hash prevents an intermediary from presenting that
/// piece as the final one.
pub fn hash_before_more(payload_hash: &Hash) -> Hash {
    let hash = Sha256::new().chain_update(payload_hash).chain_update("more");
    hash.finalize().into()
}

/// Returns the path and query as they appear in the request line.
fn target(uri: &Uri) -> &str {
    uri.path_and_query().map_or("/", PathAndQuery::as_str)
}

/// A request signed by its application.
#[derive(Clone, Debug, PartialEq)]
pub struct RelayRequest {
    /// The encoded request and its signer.
    pub signed: Signed,
    pub request: Request,
    /// Hash of the received payload. `None` while the body is being received.
    pub payload_hash: Option<Hash>,
}

/// A signed response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RelayResponse {
    pub response: Response,
    /// The signed message. Empty until the response is signed.
    pub signed: Signed,
}

impl RelayRequest {
    pub fn sign(key: &AccountKey, channel: &ChannelTag, request: Request) -> Self {
        Self {
            signed: channel::signed(key, REQUEST, channel, &request),
            payload_hash: request.payload_hash[..].try_into().ok(),
            request,
        }
    }

    /// Decodes a request received over any transport, given the hash of its payload. Does not verify the signature.
    pub fn received(signed: Signed, payload_hash: Hash) -> Result<Self, RelayError> {
        let request = Self::from_signed(signed)?;
        Ok(Self {
            payload_hash: Some(payload_hash),
            ..request
        })
    }

    /// Reads a request from its headers. Does not verify the signature.
    pub fn read(headers: &HeaderMap) -> Result<Self, RelayError> {
        let header = headers
            .get(&RELAY)
            .ok_or(RelayError::Signature("the request is not signed"))?;
        Self::from_signed(read(header).ok_or(UNREADABLE)?)
    }

    fn from_signed(signed: Signed) -> Result<Self, RelayError> {
        let request = Request::decode(signed.body.clone()).map_err(|_| UNREADABLE)?;
        // Rejects other encodings of the same request, which the channel would not accept.
        if request.encode_to_vec() != signed.body {
            return Err(RelayError::Signature(
                "the signed request is not canonically encoded",
            ));
        }
        Ok(Self {
            signed,
            request,
            payload_hash: None,
        })
    }

    /// Returns the value of the `ordain-relay` header.
    pub fn header(&self) -> HeaderValue {
        header(&self.signed)
    }

    /// Returns the SHA-256 of the signed bytes, which is the leaf's key.
    pub fn hash(&self) -> Hash {
        Sha256::digest(&self.signed.body).into()
    }

    /// Whether `application` signed the request.
    pub fn is_signed_by(&self, application: Account, channel: &ChannelTag) -> bool {
        is_signed(&self.signed, REQUEST, application, channel)
    }
}

impl RelayResponse {
    /// Creates an unsigned response.
    pub fn new(request_hash: &Hash, payload_hash: &Hash) -> Self {
        Self {
            response: Response {
                request_hash: Bytes::copy_from_slice(request_hash),
                payload_hash: Bytes::copy_from_slice(payload_hash),
            },
            signed: Signed::default(),
        }
    }

    pub fn sign(&mut self, key: &AccountKey, channel: &ChannelTag) {
        self.signed = channel::signed(key, RESPONSE, channel, &self.response);
    }

    /// Reads the trailers of a response, or its headers if it has no body.
    pub fn read(headers: &HeaderMap) -> Option<Self> {
        let signed = read(headers.get(&RELAY)?)?;
        Some(Self {
            response: Response::decode(signed.body.clone()).ok()?,
            signed,
        })
    }

    /// Returns the value of the `ordain-relay` trailer.
    pub fn header(&self) -> HeaderValue {
        header(&self.signed)
    }

    /// Whether `supplier` signed the response for this request and payload.
    pub fn answers(
        &self,
        request_hash: &Hash,
        payload_hash: &Hash,
        supplier: Account,
        channel: &ChannelTag,
    ) -> bool {
        self.response.request_hash == request_hash[..]
            && self.response.payload_hash == payload_hash[..]
            && is_signed(&self.signed, RESPONSE, supplier, channel)
    }
}

/// Builds the relay that the supplier stores for a served request.
pub fn relay(request: &RelayRequest, response: &RelayResponse) -> Relay {
    Relay {
        request: request.signed.body.clone(),
        request_signature: request.signed.signature.clone(),
        response: response.signed.body.clone(),
        response_signature: response.signed.signature.clone(),
    }
}

fn is_signed(signed: &Signed, purpose: Purpose, by: Account, channel: &ChannelTag) -> bool {
    let claim = || Claim::new(purpose, channel, by, &signed.body, &signed.signature);
    signed.account == by.0[..] && claim().is_some_and(|claim| claim.verify())
}

fn read(value: &HeaderValue) -> Option<Signed> {
    let bytes = STANDARD.decode(value.as_bytes()).ok()?;
    Signed::decode(Bytes::from(bytes)).ok()
}

fn header(signed: &Signed) -> HeaderValue {
    let text = Bytes::from(STANDARD.encode(signed.encode_to_vec()));
    HeaderValue::from_maybe_shared(text).expect("base64 is a valid header value")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ChannelTag = ChannelTag([1; 32]);
    const THERE: ChannelTag = ChannelTag([2; 32]);

    fn key(number: u8) -> AccountKey {
        AccountKey::from_seed([number; 32])
    }

    fn request(number: u64) -> Request {
        Request {
            session: Bytes::from_static(&[3; 32]),
            supplier: key(2).account().to_bytes(),
            number,
            payload_hash: Bytes::from_static(&[4; 32]),
        }
    }

    fn headers(value: HeaderValue) -> HeaderMap {
        HeaderMap::from_iter([(RELAY.clone(), value)])
    }

    #[test]
    fn signed_request_round_trips_and_is_bound_to_its_channel() {
        let signed = RelayRequest::sign(&key(1), &HERE, request(7));
        let read = RelayRequest::read(&headers(signed.header())).unwrap();
        assert_eq!((&read.signed, &read.request), (&signed.signed, &signed.request));
        assert!(read.is_signed_by(key(1).account(), &HERE));
        assert!(!read.is_signed_by(key(1).account(), &THERE));
        assert!(!read.is_signed_by(key(2).account(), &HERE));
    }

    #[test]
    fn request_with_unknown_fields_is_refused() {
        let mut signed = RelayRequest::sign(&key(1), &HERE, request(7)).signed;
        let with_more = [&signed.body[..], &[0xf8, 0x01, 0x01]].concat();
        signed.signature = key(1).sign(REQUEST, &HERE, &with_more);
        signed.body = with_more.into();
        let refused = RelayRequest::read(&headers(header(&signed))).unwrap_err();
        assert!(matches!(refused, RelayError::Signature(_)), "{refused}");
        for value in ["***", "AAAA"] {
            let refused = RelayRequest::read(&headers(HeaderValue::from_static(value)));
            assert!(refused.is_err(), "{value}");
        }
        assert!(RelayRequest::read(&HeaderMap::new()).is_err());
    }

    #[test]
    fn response_is_bound_to_its_request_and_payload() {
        let mut response = RelayResponse::new(&[5; 32], &[6; 32]);
        response.sign(&key(2), &HERE);
        let read = RelayResponse::read(&headers(response.header())).unwrap();
        let supplier = key(2).account();
        assert!(read.answers(&[5; 32], &[6; 32], supplier, &HERE));
        assert!(!read.answers(&[6; 32], &[6; 32], supplier, &HERE));
        assert!(!read.answers(&[5; 32], &[5; 32], supplier, &HERE));
        assert!(!read.answers(&[5; 32], &[6; 32], key(1).account(), &HERE));
        assert!(!read.answers(&[5; 32], &[6; 32], supplier, &THERE));
    }

    #[test]
    fn payload_hash_is_independent_of_chunking() {
        let uri: Uri = "http://shop.example/price?of=tea".parse().unwrap();
        let mut hash = PayloadHash::of_request(&Method::POST, &uri);
        hash.add(b"bo");
        hash.add(b"dy");
        let expected: Hash = Sha256::digest("POST /price?of=tea\nbody").into();
        assert_eq!(hash.end(), expected);
        let expected: Hash = Sha256::digest("204\n").into();
        assert_eq!(PayloadHash::of_response(StatusCode::NO_CONTENT).end(), expected);
    }
}
