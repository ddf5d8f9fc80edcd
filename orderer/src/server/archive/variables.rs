//! The environment variables that configure a bucket. They are validated here because `object_store` panics on some
//! malformed values, and rejects others without naming the variable.

use std::io;
use std::path::Path;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{Certificate, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};

use super::OpenError;
use crate::config::{Cloud, Environment};

/// The client's timeout does not depend on the request size, so it is set high enough never to apply.
const CLIENT_TIMEOUT: &str = "2h";
/// Kept low because every caller of the archive retries later.
const RETRIES_MAX: usize = 2;
const QUOTES: [char; 6] = ['"', '\'', '“', '”', '‘', '’'];
const AWS_KEYS: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    #[error("is empty; set a value or unset the variable")]
    Empty,
    #[error("has leading or trailing whitespace, or a control character; remove it")]
    Whitespace,
    #[error("is enclosed in quotes, which are taken as part of the value; remove them")]
    Quotes,
    #[error("contains a space or a non-ASCII character")]
    NotAscii,
    #[error("must be a URL such as https://HOST:PORT, without credentials or options")]
    NotUrl,
    #[error("begins with http://; use https://, or set {0}=true to send blocks without TLS")]
    PlainHttp(&'static str),
    #[error("must be true or false")]
    NotFlag,
    #[error("is set without {0}")]
    Without(&'static str),
}

/// The environment variable names for one cloud provider.
pub(super) struct Names {
    prefix: &'static str,
    /// The first variable that is set is used.
    endpoints: &'static [&'static str],
    allow_http: &'static str,
    /// The credential variables, as listed in error messages.
    pub(super) credentials: &'static str,
    pub(super) ca_bundle: &'static str,
    /// Variables that override the default credentials (the machine's role).
    credential_sources: &'static [&'static str],
}

impl Names {
    pub(super) fn for_cloud(cloud: Cloud) -> Self {
        match cloud {
            Cloud::S3 => Self {
                prefix: "AWS_",
                endpoints: &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"],
                allow_http: "AWS_ALLOW_HTTP",
                credentials: "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN and AWS_REGION",
                ca_bundle: "AWS_CA_BUNDLE",
                credential_sources: &["AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE"],
            },
            Cloud::Google => Self {
                prefix: "GOOGLE_",
                endpoints: &["GOOGLE_BASE_URL"],
                allow_http: "GOOGLE_ALLOW_HTTP",
                credentials: "GOOGLE_SERVICE_ACCOUNT",
                ca_bundle: "SSL_CERT_FILE",
                credential_sources: &[
                    "GOOGLE_SERVICE_ACCOUNT",
                    "GOOGLE_SERVICE_ACCOUNT_PATH",
                    "GOOGLE_SERVICE_ACCOUNT_KEY",
                    "GOOGLE_APPLICATION_CREDENTIALS",
                ],
            },
            Cloud::Azure => Self {
                prefix: "AZURE_",
                endpoints: &["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"],
                allow_http: "AZURE_ALLOW_HTTP",
                credentials: "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
                ca_bundle: "SSL_CERT_FILE",
                credential_sources: &[
                    "AZURE_STORAGE_ACCOUNT_KEY",
                    "AZURE_STORAGE_ACCESS_KEY",
                    "AZURE_STORAGE_SAS_TOKEN",
                    "AZURE_CLIENT_SECRET",
                    "AZURE_FEDERATED_TOKEN_FILE",
                ],
            },
        }
    }

    /// Returns the endpoint variable that is set, or the default one.
    pub(super) fn endpoint(&self, environment: &Environment) -> &'static str {
        let set = self
            .endpoints
            .iter()
            .find(|name| environment.contains_key(**name));
        set.or(self.endpoints.last()).unwrap_or(&self.prefix)
    }
}

/// False if the client would ask the machine's metadata service for credentials.
pub fn has_credentials(cloud: Cloud, environment: &Environment) -> bool {
    let is_set = |name: &str| environment.get(name).is_some_and(|value| !value.is_empty());
    let is_usable = |name: &&str| match *name {
        "AWS_WEB_IDENTITY_TOKEN_FILE" => is_set(name) && is_set("AWS_ROLE_ARN"),
        "AZURE_CLIENT_SECRET" | "AZURE_FEDERATED_TOKEN_FILE" => {
            is_set(name) && is_set("AZURE_CLIENT_ID") && is_set("AZURE_TENANT_ID")
        }
        _ => is_set(name),
    };
    Names::for_cloud(cloud).credential_sources.iter().any(is_usable)
}

/// Whether a custom endpoint replaces the cloud's default.
pub fn has_endpoint(cloud: Cloud, environment: &Environment) -> bool {
    environment.contains_key(Names::for_cloud(cloud).endpoint(environment))
}

/// Builds the clients for a bucket. The clients differ only in how they upload objects.
pub(super) fn clients(
    cloud: Cloud,
    bucket: &str,
    environment: &Environment,
) -> Result<Vec<Box<dyn ObjectStore>>, OpenError> {
    let names = Names::for_cloud(cloud);
    validate(cloud, &names, environment)?;
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        ..RetryConfig::default()
    };
    let timeout = ClientConfigKey::Timeout;
    let built = match cloud {
        Cloud::S3 => {
            let mut builder = AmazonS3Builder::new().with_client_options(with_ca_bundle(environment)?);
            let set = environment
                .iter()
                .filter(|(name, value)| name.starts_with(names.prefix) && !value.is_empty());
            for (name, value) in set {
                if let Ok(key) = name.to_ascii_lowercase().parse() {
                    builder = builder.with_config(key, value);
                }
            }
            let builder = builder.with_bucket_name(bucket).with_retry(retry);
            let plain = builder.with_config(AmazonS3ConfigKey::Client(timeout), CLIENT_TIMEOUT);
            // Object Lock requires a checksum header, and some other servers refuse it.
            let with_checksum = plain.clone().with_checksum_algorithm(Checksum::SHA256);
            vec![plain.build().map(boxed), with_checksum.build().map(boxed)]
        }
        Cloud::Google => {
            let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket);
            let builder = builder.with_config(GoogleConfigKey::Client(timeout), CLIENT_TIMEOUT);
            vec![builder.with_retry(retry).build().map(boxed)]
        }
        Cloud::Azure => {
            let builder = MicrosoftAzureBuilder::from_env().with_container_name(bucket);
            let builder = builder.with_config(AzureConfigKey::Client(timeout), CLIENT_TIMEOUT);
            vec![builder.with_retry(retry).build().map(boxed)]
        }
    };
    let built: Result<_, _> = built.into_iter().collect();
    built.map_err(|source| OpenError::Client {
        prefix: names.prefix,
        source,
    })
}

fn boxed(store: impl ObjectStore) -> Box<dyn ObjectStore> {
    Box::new(store)
}

fn with_ca_bundle(environment: &Environment) -> Result<ClientOptions, OpenError> {
    let Some(file) = environment.get("AWS_CA_BUNDLE").filter(|file| !file.is_empty()) else {
        return Ok(ClientOptions::new());
    };
    let certificates = read_certificates(Path::new(file)).map_err(|source| OpenError::CaBundle {
        file: file.into(),
        source,
    })?;
    Ok(certificates
        .into_iter()
        .fold(ClientOptions::new(), ClientOptions::with_root_certificate))
}

fn read_certificates(file: &Path) -> io::Result<Vec<Certificate>> {
    let certificates =
        Certificate::from_pem_bundle(&input::file::read_text_or_binary(file)?).map_err(io::Error::other)?;
    if certificates.is_empty() {
        return Err(io::Error::other("the file contains no PEM certificate"));
    }
    Ok(certificates)
}

fn validate(cloud: Cloud, names: &Names, environment: &Environment) -> Result<(), OpenError> {
    let check = |variable: &str, rule: &dyn Fn(&str) -> Result<(), Fault>| {
        let checked = environment
            .get(variable)
            .map_or(Ok(()), |value| check_pasted(value).and_then(|()| rule(value)));
        checked.map_err(|fault| OpenError::Variable {
            variable: variable.to_owned(),
            fault,
        })
    };
    let allow_http = environment
        .get(names.allow_http)
        .filter(|value| !value.is_empty());
    check(names.allow_http, &|_| {
        allow_http
            .map_or(Some(false), |value| flag(value))
            .map(drop)
            .ok_or(Fault::NotFlag)
    })?;
    let is_plain_allowed = allow_http.and_then(|value| flag(value)) == Some(true);
    check(names.endpoint(environment), &|value| {
        check_endpoint(value, is_plain_allowed, names)
    })?;
    match cloud {
        Cloud::S3 => {
            for [key, other] in [AWS_KEYS, [AWS_KEYS[1], AWS_KEYS[0]]] {
                check(key, &|value| match value {
                    "" => Err(Fault::Empty),
                    _ if !environment.contains_key(other) => Err(Fault::Without(other)),
                    _ => Ok(()),
                })?;
            }
            let in_headers = [
                "AWS_ACCESS_KEY_ID",
                "AWS_SESSION_TOKEN",
                "AWS_REGION",
                "AWS_DEFAULT_REGION",
            ];
            in_headers.iter().try_for_each(|name| check(name, &check_ascii))
        }
        Cloud::Azure => {
            let pasted = [
                "AZURE_STORAGE_ACCOUNT_NAME",
                "AZURE_STORAGE_ACCOUNT_KEY",
                "AZURE_STORAGE_SAS_TOKEN",
            ];
            pasted.iter().try_for_each(|name| check(name, &check_ascii))
        }
        Cloud::Google => check("GOOGLE_SERVICE_ACCOUNT", &|_| Ok(())),
    }
}

/// Detects stray characters left by copy and paste, or by `echo` into a secret file.
fn check_pasted(value: &str) -> Result<(), Fault> {
    if value.trim() != value || value.contains(char::is_control) {
        return Err(Fault::Whitespace);
    }
    if value.starts_with(QUOTES) && value.ends_with(QUOTES) {
        return Err(Fault::Quotes);
    }
    Ok(())
}

fn check_ascii(value: &str) -> Result<(), Fault> {
    value
        .bytes()
        .all(|byte| byte.is_ascii_graphic())
        .then_some(())
        .ok_or(Fault::NotAscii)
}

fn check_endpoint(value: &str, is_plain_allowed: bool, names: &Names) -> Result<(), Fault> {
    if value.is_empty() {
        return Err(Fault::Empty);
    }
    let url = value.parse::<http::Uri>().map_err(|_| Fault::NotUrl)?;
    let (ca, host) = url.authority().zip(url.host()).ok_or(Fault::NotUrl)?;
    let is_port_valid = ca.as_str() == host || ca.port_u16().is_some();
    if host.is_empty() || !is_port_valid || value.contains(['@', '?', '#']) {
        return Err(Fault::NotUrl);
    }
    match url.scheme_str() {
        Some("http") if !is_plain_allowed => Err(Fault::PlainHttp(names.allow_http)),
        Some("http" | "https") => Ok(()),
        _ => Err(Fault::NotUrl),
    }
}

/// Parses a boolean, accepting the same values as `object_store`.
fn flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" | "yes" | "y" => Some(true),
        "0" | "false" | "off" | "no" | "n" => Some(false),
        _ => None,
    }
}
