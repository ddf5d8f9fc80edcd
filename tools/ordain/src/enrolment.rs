//! `MSPID:FILE`, the value of `--identity`: the block signing identity of a BFT consenter.

use std::path::PathBuf;
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Enrolment {
    pub(crate) msp_id: String,
    /// PEM file.
    pub(crate) certificate: PathBuf,
}

impl FromStr for Enrolment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (msp_id, certificate) = text.split_once(':').ok_or("expected MSPID:FILE")?;
        Ok(Self {
            msp_id: msp_id.to_owned(),
            certificate: certificate.into(),
        })
    }
}
