//! Formats the host and port of a config as an address.

/// Returns `host:port`, with brackets around an IPv6 address. Configs contain such hosts both with and without
/// brackets.
pub fn host_port(host: &str, port: u32) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_have_brackets_once() {
        assert_eq!(host_port("::1", 7050), "[::1]:7050");
        assert_eq!(host_port("[::1]", 7050), "[::1]:7050");
        assert_eq!(host_port("o1.example.com", 7050), "o1.example.com:7050");
    }
}
