//! Settings for the `webhook` listener.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use ::settings::{Listen, ServerTls};

use crate::settings::{RawSettings, SettingsError};

const NAMES: [&str; 6] = ["Listen", "Secret", "Types", "Rate", "Certificate", "PrivateKey"];
/// Settings that are file paths.
pub(crate) const FILES: [&str; 3] = ["Secret", "Certificate", "PrivateKey"];
const LISTEN: &str = "127.0.0.1:9053";
const SECRET_BYTES_MIN: usize = 32;
const RATE: u32 = 100;

pub(super) struct WebhookSettings {
    pub(super) listen: Listen,
    /// `None` for plain HTTP.
    pub(super) tls: Option<ServerTls>,
    /// The shared secret that senders use to sign requests.
    pub(super) secret: Vec<u8>,
    /// Accepted event types.
    pub(super) types: Vec<String>,
    /// Maximum number of requests per second.
    pub(super) rate: u32,
}

impl WebhookSettings {
    pub(super) fn read(settings: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let mut texts = RawSettings::new(settings, &NAMES);
        let default = Listen {
            host: "127.0.0.1".to_owned(),
            port: 9053,
        };
        let types: Vec<_> = texts.list("Types").into_iter().map(str::to_owned).collect();
        if types.is_empty() {
            texts.problem("Types is not set; list the event types that senders may post");
        }
        let read = Self {
            listen: texts.parse(
                "Listen",
                default,
                &format!("HOST:PORT such as {LISTEN}"),
                Listen::parse,
            ),
            tls: tls(&mut texts),
            secret: secret(&mut texts),
            types,
            rate: texts.number("Rate", RATE),
        };
        if read.rate == 0 {
            texts.problem("Rate must be at least 1 request per second, got 0");
        }
        if read.tls.is_none() && !read.listen.is_loopback() {
            texts.problem(format!(
                "Listen is {}, a non-loopback address without TLS, so others could read the events; set \
                 Certificate and PrivateKey, or listen on 127.0.0.1",
                read.listen
            ));
        }
        texts.finish(read)
    }
}

fn secret(texts: &mut RawSettings<'_>) -> Vec<u8> {
    let path = texts.text("Secret");
    if path.is_empty() {
        texts.problem(
            "Secret is not set; specify a file that contains the senders' signing secret (generate one with \
             `openssl rand -hex 32`)",
        );
        return Vec::new();
    }
    match http_server::key_file::read(Path::new(path)) {
        Err(error) => texts.problem(format!("Secret: {path}: {error}")),
        Ok(secret) if secret.trim_ascii().len() < SECRET_BYTES_MIN => {
            texts.problem(format!(
                "Secret: {path} has fewer than {SECRET_BYTES_MIN} characters"
            ));
        }
        Ok(secret)
            if str::from_utf8(secret.trim_ascii())
                .is_ok_and(|text| input::lookalike::find_at_ends(text).is_some()) =>
        {
            texts.problem(format!(
                "Secret: {path} begins or ends with an invisible character; remove the character"
            ));
        }
        Ok(secret) => return secret.trim_ascii().to_vec(),
    }
    Vec::new()
}

fn tls(texts: &mut RawSettings<'_>) -> Option<ServerTls> {
    let [certificate, private_key] = ["Certificate", "PrivateKey"].map(|name| texts.text(name));
    if certificate.is_empty() != private_key.is_empty() {
        texts.problem("Certificate and PrivateKey must be set together");
    }
    (!certificate.is_empty() && !private_key.is_empty()).then(|| ServerTls {
        private_key: private_key.into(),
        certificate: certificate.into(),
        root_cas: Vec::new(),
        client_auth_required: false,
        client_root_cas: Vec::new(),
        handshake_time_shift: Duration::ZERO,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<WebhookSettings, SettingsError> {
        let pairs = pairs.iter();
        let settings = pairs.map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        WebhookSettings::read(&settings.collect())
    }

    #[test]
    fn a_secret_and_a_type_are_enough() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("{}\n", "s".repeat(32))).unwrap();
        let secret = file.path().to_str().unwrap();
        let settings = read(&[("Secret", secret), ("Types", "price")]).unwrap();
        assert_eq!(settings.listen.to_string(), LISTEN);
        assert_eq!((settings.secret.len(), settings.rate), (32, RATE));
        let open = read(&[("Secret", secret), ("Types", "price"), ("Listen", "0.0.0.0:9053")]);
        assert!(
            open.err()
                .unwrap()
                .to_string()
                .contains("others could read the events")
        );
    }

    #[test]
    fn secret_saved_on_windows_is_read_without_its_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let saved = format!("\u{feff}{}\r\n", "s".repeat(32));
        let utf16 = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [utf16, saved.into_bytes()] {
            std::fs::write(file.path(), content).unwrap();
            let settings = read(&[("Secret", file.path().to_str().unwrap()), ("Types", "price")]);
            assert_eq!(settings.unwrap().secret, [b's'; 32]);
        }
    }

    #[test]
    fn missing_or_weak_secret_and_missing_types_are_rejected() {
        let error = read(&[]).err().unwrap().to_string();
        assert!(
            error.contains("Types is not set") && error.contains("Secret is not set"),
            "{error}"
        );
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "short").unwrap();
        let error = read(&[("Secret", file.path().to_str().unwrap()), ("Types", "price")]);
        assert!(error.err().unwrap().to_string().contains("fewer than 32"));
    }
}
