//! Truncates and escapes gRPC status messages, which may quote client input.

use http::HeaderMap;
use logging::Excerpt;
use tonic::Status;

/// Rewrites the status message in the headers or trailers of a response, if they have one.
pub fn sanitize(headers: &mut HeaderMap) {
    if !headers.contains_key(Status::GRPC_MESSAGE) {
        return;
    }
    if let Some(status) = Status::from_header_map(headers)
        && Status::new(status.code(), Excerpt::message(status.message()))
            .add_header(headers)
            .is_err()
    {
        headers.remove(Status::GRPC_MESSAGE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_message_is_truncated_and_other_headers_are_kept() {
        let mut headers = HeaderMap::new();
        headers.insert("ordain-code", "BAD".parse().unwrap());
        let status = Status::not_found(format!("no channel {}\n", "x".repeat(1 << 20)));
        status.add_header(&mut headers).unwrap();
        sanitize(&mut headers);
        let status = Status::from_header_map(&headers).unwrap();
        assert_eq!(status.code(), tonic::Code::NotFound);
        assert!(status.message().len() < 2100 && status.message().ends_with(r"x\n"));
        assert_eq!(headers["ordain-code"], "BAD");
    }
}
