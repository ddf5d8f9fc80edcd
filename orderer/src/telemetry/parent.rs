//! The client's trace context: the `traceparent` header of W3C Trace Context.

use http::HeaderMap;

const SAMPLED: u8 = 1;

/// The client's span that caused a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    pub(super) trace: [u8; 16],
    pub(super) span: [u8; 8],
    pub(super) is_sampled: bool,
}

impl TraceParent {
    /// Returns `None` if the header is missing or invalid: the standard then starts a new trace.
    pub fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let mut fields = headers.get("traceparent")?.to_str().ok()?.split('-');
        let [version] = hex_field(fields.next()?)?;
        let trace = hex_field(fields.next()?)?;
        let span = hex_field(fields.next()?)?;
        let [flags] = hex_field(fields.next()?)?;
        // Later versions may append fields.
        let is_valid = version != 0xff && (version > 0 || fields.next().is_none());
        (is_valid && trace != [0; 16] && span != [0; 8]).then_some(Self {
            trace,
            span,
            is_sampled: flags & SAMPLED != 0,
        })
    }
}

fn hex_field<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok().map(|()| bytes)
}
