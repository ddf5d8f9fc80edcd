//! Replaces the certificates in one file, and keeps its other content. Every function can be repeated after a crash.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use identity::{Certificate, SigningIdentity};

use super::ca::{Ca, FILE_MODE, KEY, id, is_among, save, to_pem};
use crate::ca_chain::{self, certificate_files};
use crate::{Failure, files};

const KEY_MODE: u32 = 0o600;
const ROOTS: &str = "cacerts";
const INTERMEDIATES: &str = "intermediatecerts";

/// The CAs that a file of trusted CAs lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trust {
    Both,
    New,
}

fn read_text(file: &Path) -> Result<String, Failure> {
    Certificate::pem_text(&files::read_text_or_binary(file)?)
        .ok_or_else(|| Failure::new(format!("{} has no readable certificate", file.display())))
}

/// Replaces the certificate of a node or user, and any CAs that follow it, with `chain`.
pub(super) fn leaf(ca: &Ca, file: &Path, chain: &[Arc<Certificate>]) -> Result<(), Failure> {
    let old = read_text(file)?;
    let mut text = old.clone();
    let mut new = to_pem(chain);
    let blocks: Vec<_> = ca_chain::blocks(&old).collect();
    if let Some((own, cas)) = blocks.split_first() {
        save(
            &ca.directory.join("replaced"),
            &Certificate::from_pem(own.as_bytes())?,
        )?;
        for block in cas.iter().filter(|block| is_among(&ca.old, block.as_bytes())) {
            text = text.replace(*block, "");
        }
        new = text.replace(*own, new.trim());
    }
    write(file, &new)
}

/// Updates a file of CA certificates. New CAs come first, since some readers use only one certificate.
pub(super) fn trusted(ca: &Ca, file: &Path, trust: Trust) -> Result<(), Failure> {
    let old = read_text(file)?;
    let mut text = old.clone();
    for block in ca_chain::blocks(&old).filter(|block| ca.is_retired(block.as_bytes())) {
        let is_issuing = is_among(&ca.old[..1], block.as_bytes());
        if is_issuing {
            replace_key(ca, &file.with_file_name(KEY))?;
            complete_msp(ca, file)?;
        }
        let mut new = successors(ca, file, is_issuing).to_vec();
        new.retain(|one| !text.contains(one.to_pem().trim()));
        let kept = if trust == Trust::Both { block } else { "" };
        text = text.replace(block, (to_pem(&new) + kept).trim());
    }
    if text == old {
        Ok(())
    } else if text.trim().is_empty() {
        fs::remove_file(file).map_err(|error| Failure::file(file, &error))
    } else {
        write(file, &text)
    }
}

fn write(file: &Path, text: &str) -> Result<(), Failure> {
    files::replace(file, format!("{}\n", text.trim()).as_bytes(), FILE_MODE)
}

fn name(path: &Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default()
}

/// Splits the name of the directory of `file` into the prefix `tls`, if it has it, and the rest.
fn folder(file: &Path) -> (&str, &str) {
    let folder = file.parent().map_or("", name);
    folder
        .strip_prefix("tls")
        .map_or(("", folder), |rest| ("tls", rest))
}

/// Returns the CAs that take the position of an old CA in `file`.
fn successors<'a>(ca: &'a Ca, file: &Path, is_issuing: bool) -> &'a [Arc<Certificate>] {
    let (intermediates, root) = ca.split_new();
    match (folder(file).1, is_issuing) {
        (INTERMEDIATES, true) => intermediates.get(..1).unwrap_or_default(),
        (INTERMEDIATES, false) => &[],
        (ROOTS, _) | (_, false) => root,
        // Admin listeners accept every certificate below a trusted CA, so the root must not be added.
        (_, true) => &ca.new[..1],
    }
}

/// If the old issuing CA in `file` belongs to an MSP directory, adds the CAs that replace no file there.
fn complete_msp(ca: &Ca, file: &Path) -> Result<(), Failure> {
    let ((prefix, ROOTS | INTERMEDIATES), Some(msp)) = (folder(file), file.ancestors().nth(2)) else {
        return Ok(());
    };
    let in_place = successors(ca, file, true);
    for one in ca.split_new().0 {
        if !in_place.contains(one) && !ca.old.contains(one) {
            save(&msp.join(format!("{prefix}{INTERMEDIATES}")), one)?;
        }
    }
    if prefix.is_empty() && !in_place.contains(&ca.new[0]) {
        rebind_roles(ca, msp, file)?;
    }
    Ok(())
}

/// Updates the references to `file` in `config.yaml` when an intermediate CA succeeds a root, or the reverse.
fn rebind_roles(ca: &Ca, msp: &Path, file: &Path) -> Result<(), Failure> {
    let settings = msp.join("config.yaml");
    if !settings.exists() {
        return Ok(());
    }
    let roots = certificate_files(vec![msp.join(ROOTS)])?;
    let new = match roots.first().filter(|_| ca.new.len() == 1) {
        Some(root) => format!("{ROOTS}/{}", name(root)),
        None => format!("{INTERMEDIATES}/{}.pem", id(&ca.new[0])),
    };
    let old = format!("{}/{}", folder(file).1, name(file));
    let text = files::read_text(&settings)?.replace(&old, &new);
    files::replace(&settings, text.as_bytes(), FILE_MODE)
}

/// Replaces `key` if it is the old CA's key, so that the new CA issues from now on. A user's key has the same file name.
fn replace_key(ca: &Ca, key: &Path) -> Result<(), Failure> {
    let staged = ca.directory.join(KEY);
    if !staged.exists() || !key.is_file() {
        return Ok(());
    }
    let old = files::read_text_or_binary(key)?;
    if SigningIdentity::new("", &ca.old[0].to_pem(), &String::from_utf8_lossy(&old)).is_err() {
        return Ok(());
    }
    let backup = key.with_extension(format!("{}.old", id(&ca.old[0])));
    files::replace(&backup, &old, KEY_MODE)?;
    files::replace(key, &files::read(&staged)?, KEY_MODE)
}
