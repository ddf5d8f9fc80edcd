//! Converts typed values to a program's configuration, and collects problems.

use std::path::PathBuf;

use crate::error::Problem;
use crate::listener::{Keepalive, Limits, Listen, ServerTls};
use crate::values::Values;

/// Converts values to a program's own types, and collects problems and warnings.
#[derive(Debug)]
pub struct Assembly<'a> {
    pub values: &'a Values,
    problems: Vec<Problem>,
    warnings: Vec<String>,
}

impl<'a> Assembly<'a> {
    pub fn new(values: &'a Values) -> Self {
        Self {
            values,
            problems: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Reports a problem with the key at `path`. The message `what` must include the key's name.
    pub fn problem(&mut self, path: &str, what: impl Into<String>) {
        self.problems.push(Problem {
            origin: self.values.origin(path),
            what: what.into(),
        });
    }

    /// Adds a warning for the operator.
    pub fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }

    /// Returns the warnings, ending with those about ineffective keys and variables.
    ///
    /// # Errors
    /// Fails with the collected problems, if there are any.
    pub fn finish(mut self) -> Result<Vec<String>, Vec<Problem>> {
        self.warn_about_keys();
        self.warn_about_variables();
        if self.problems.is_empty() {
            Ok(self.warnings)
        } else {
            Err(self.problems)
        }
    }

    /// Reads a key whose value is `host:port`.
    pub fn listen(&mut self, path: &str) -> Listen {
        let text = self.values.text(path);
        Listen::parse(text).unwrap_or_else(|| {
            self.problem(
                path,
                format!("invalid value '{text}' for {path}: expected HOST:PORT"),
            );
            Listen {
                host: String::new(),
                port: 0,
            }
        })
    }

    /// Reads the host and port from separate keys.
    pub fn host_and_port(&mut self, address: &str, port: &str) -> Listen {
        let host = self.values.text(address);
        let bare = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
            .unwrap_or(host);
        if Listen::parse(host).is_some() {
            self.problem(
                address,
                format!("{address} is '{host}', but the port must be set in {port}"),
            );
        }
        Listen {
            host: bare.to_owned(),
            port: u16::try_from(self.values.number(port)).unwrap_or_default(),
        }
    }

    /// Reads the keys `Enabled`, `PrivateKey`, `Certificate`, `RootCAs`, `ClientAuthRequired`, `ClientRootCAs` and
    /// `TLSHandshakeTimeShift` from `section`. Returns `None` if TLS is disabled.
    pub fn tls(&mut self, section: &str) -> Option<ServerTls> {
        let name = |key: &str| format!("{section}.{key}");
        if !self.values.flag(&name("Enabled")) {
            return None;
        }
        let tls = ServerTls {
            private_key: PathBuf::from(self.values.text(&name("PrivateKey"))),
            certificate: PathBuf::from(self.values.text(&name("Certificate"))),
            root_cas: self.paths(&name("RootCAs")),
            client_auth_required: self.values.flag(&name("ClientAuthRequired")),
            client_root_cas: self.paths(&name("ClientRootCAs")),
            handshake_time_shift: self.values.duration(&name("TLSHandshakeTimeShift")),
        };
        for (key, path) in [
            ("PrivateKey", &tls.private_key),
            ("Certificate", &tls.certificate),
        ] {
            if path.as_os_str().is_empty() {
                let what = format!("{} is true, but {} is not set", name("Enabled"), name(key));
                self.problem(&name("Enabled"), what);
            }
        }
        Some(tls)
    }

    /// Reads the section `section` with the keys `ServerMinInterval`, `ServerInterval` and `ServerTimeout`.
    pub fn keepalive(&self, section: &str) -> Keepalive {
        let duration = |key: &str| self.values.duration(&format!("{section}.{key}"));
        Keepalive {
            server_interval_min: duration("ServerMinInterval"),
            server_interval: duration("ServerInterval"),
            server_timeout: duration("ServerTimeout"),
        }
    }

    /// Reads the section `section` with the keys `Connections`, `Handshakes`, `StreamsPerConnection` and `HeaderTime`.
    pub fn limits(&mut self, section: &str) -> Limits {
        let name = |key: &str| format!("{section}.{key}");
        let streams = name("StreamsPerConnection");
        let streams_per_connection = u32::try_from(self.values.number(&streams)).unwrap_or_else(|_| {
            self.problem(&streams, format!("{streams} must not exceed {}", u32::MAX));
            0
        });
        Limits {
            connections: self.size(&name("Connections")),
            handshakes: self.size(&name("Handshakes")),
            streams_per_connection,
            header_time: self.values.duration(&name("HeaderTime")),
        }
    }

    pub fn paths(&self, path: &str) -> Vec<PathBuf> {
        self.values.list(path).iter().map(PathBuf::from).collect()
    }

    /// Returns the value of a numeric key, clamped to the range of `usize`.
    pub fn size(&self, path: &str) -> usize {
        usize::try_from(self.values.number(path)).unwrap_or(usize::MAX)
    }

    fn warn_about_keys(&mut self) {
        for (key, why) in self.values.unsupported() {
            self.warn(format!("{key} is set, but has no effect here: {why}"));
        }
        if !self.values.unknown_accepted.is_empty() {
            let keys = self.values.unknown_accepted.join(", ");
            self.warn(format!("ignoring unknown keys: {keys}"));
        }
    }

    fn warn_about_variables(&mut self) {
        if !self.values.quoted_variables.is_empty() {
            let names = self.values.quoted_variables.join(", ");
            self.warn(format!(
                "these environment variables have quotes around their value, which are treated as part of \
                 it: {names}; Docker does not strip quotes in env files or compose file lists, so use \
                 NAME=VALUE without quotes"
            ));
        }
        if !self.values.idle_variables.is_empty() {
            let names = self.values.idle_variables.join(", ");
            self.warn(format!(
                "these environment variables do not match any key: {names}"
            ));
        }
    }
}
