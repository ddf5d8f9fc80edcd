//! The file beside the genesis block that holds the newest verified config (`docs/spec/clients.md`).
//!
//! It supplies only endpoints and TLS CAs, because the Python and Node.js packages write it too, and verify less.

use std::io::{self, Write as _};
use std::path::Path;

use protos::SealedBlock;

use super::endpoints::includes;
use crate::connection::Address;
use crate::consensus::VerifiedConfig;
use crate::saved_file::{SavedFile, split_line};

/// The format's name and version.
const FORMAT: &str = "ordain-saved-config 1";
/// Limits the growth of the file while an organisation keeps changing its endpoints.
const ENDPOINTS_MAX: usize = 1024;
/// The longest DNS name, with a port.
const ADDRESS_BYTES_MAX: usize = 260;

#[derive(Clone, Debug)]
pub(super) struct SavedConfig {
    pub(super) config: VerifiedConfig,
    /// The endpoints of this config and of those that were saved before it. They distinguish a removed node from a proxy.
    pub(super) endpoints: Vec<Address>,
}

/// Whether a config may replace a newer one, as is necessary after a forced recovery or a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rollback {
    Allowed,
    Refused,
}

#[derive(Debug)]
pub(super) struct ConfigFile {
    file: SavedFile,
    /// The addresses in the connection file.
    listed: Vec<Address>,
}

impl ConfigFile {
    pub(super) fn beside(genesis_path: &Path, genesis: &SealedBlock, listed: Vec<Address>) -> Self {
        let file = SavedFile::beside((genesis_path, genesis), "latest", FORMAT);
        Self { file, listed }
    }

    pub(super) fn path(&self) -> &Path {
        &self.file.path
    }

    /// Returns `None` if the file is missing or corrupt, or belongs to another genesis block or version.
    pub(super) fn read(&self) -> Option<SavedConfig> {
        let body = self.file.read()?;
        let (endpoints, block) = split_line(&body)?;
        Some(SavedConfig {
            config: VerifiedConfig::from_bytes(block.to_vec().into())?,
            endpoints: endpoints.split(' ').flat_map(str::parse).collect(),
        })
    }

    pub(super) fn is_writable(&self) -> bool {
        self.file.create().is_ok()
    }

    /// Saves `config`, which has these `endpoints`. Returns false if the file keeps a newer config.
    pub(super) fn write(
        &self,
        config: &VerifiedConfig,
        endpoints: Vec<Address>,
        rollback: Rollback,
    ) -> io::Result<bool> {
        let temporary = self.file.create()?;
        temporary.file().write_all(&self.encode(config, endpoints)?)?;
        temporary.file().sync_all()?;
        // This check comes last, because another process may have saved a config during the sync.
        let is_outdated = self.read().is_some_and(|saved| match rollback {
            Rollback::Allowed => saved.config.has_signature_quorum() && !config.has_signature_quorum(),
            Rollback::Refused => saved.config.rank() > config.rank(),
        });
        if !is_outdated {
            temporary.commit()?;
        }
        Ok(!is_outdated)
    }

    fn encode(&self, config: &VerifiedConfig, mut endpoints: Vec<Address>) -> io::Result<Vec<u8>> {
        let mut former = self.read().map_or_default(|saved| saved.endpoints);
        former.retain(|address| !includes(&endpoints, address));
        // Otherwise an organisation could displace the listed nodes, which would then count as proxies.
        former.sort_by_key(|address| !includes(&self.listed, address));
        endpoints.extend(former);
        let endpoints = endpoints.iter().map(Address::to_string);
        let endpoints = endpoints
            .filter(|text| text.len() <= ADDRESS_BYTES_MAX)
            .take(ENDPOINTS_MAX);
        let mut body = (endpoints.collect::<Vec<_>>().join(" ") + "\n").into_bytes();
        body.extend(config.to_bytes().ok_or(io::ErrorKind::InvalidData)?);
        Ok(self.file.content(&body))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the configs of a recorded chain, beginning with its genesis config.
    fn configs(name: &str) -> Vec<VerifiedConfig> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/chain");
        let read = |number: u32| fs::read(folder.join(format!("{name}/o1-{number:03}.block"))).ok();
        let config = |bytes: Vec<u8>| VerifiedConfig::from_bytes(bytes.into());
        (0..).map_while(read).filter_map(config).collect()
    }

    fn at(port: u16) -> Vec<Address> {
        vec![format!("node:{port}").parse().unwrap()]
    }

    fn file_of(folder: &tempfile::TempDir, genesis: &VerifiedConfig) -> ConfigFile {
        ConfigFile::beside(&folder.path().join("genesis.block"), &genesis.block, at(1))
    }

    #[test]
    fn older_config_needs_a_rollback_and_never_replaces_bft() {
        let folder = tempfile::tempdir().unwrap();
        let raft = configs("raft-three");
        let file = file_of(&folder, &raft[0]);
        for (config, port, rollback, is_saved) in [
            (&raft[1], 1, Rollback::Refused, true),
            (&raft[0], 2, Rollback::Refused, false),
            (&raft[0], 3, Rollback::Allowed, true),
            (&configs("bft-four")[0], 1, Rollback::Refused, true),
            (&raft[1], 4, Rollback::Allowed, false),
        ] {
            assert_eq!(file.write(config, at(port), rollback).unwrap(), is_saved);
            let saved = file.read().unwrap().config;
            assert_eq!(saved.block.hash() == config.block.hash(), is_saved);
        }
        assert_eq!(file.read().unwrap().endpoints, [at(1), at(3)].concat());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn corrupt_or_foreign_file_is_ignored_and_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let raft = configs("raft-three");
        let file = file_of(&folder, &raft[0]);
        file.write(&raft[1], at(1), Rollback::Refused).unwrap();
        assert!(file_of(&folder, &configs("raft-one")[0]).read().is_none());
        let intact = fs::read(folder.path().join("genesis.block.latest")).unwrap();
        for index in (0..200).chain([intact.len() - 1]) {
            let mut flipped = intact.clone();
            flipped[index] ^= 1;
            for content in [&flipped[..], &intact[..index]] {
                fs::write(file.path(), content).unwrap();
                assert!(file.read().is_none(), "{index}");
            }
        }
        assert!(file.write(&raft[0], at(1), Rollback::Refused).unwrap());
    }

    #[test]
    fn flood_of_endpoints_is_bounded_and_keeps_listed_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let raft = configs("raft-three");
        let file = file_of(&folder, &raft[0]);
        let long: Address = format!("{}:1", "a".repeat(300)).parse().unwrap();
        for endpoints in [
            at(1),
            (2..1000).flat_map(at).collect(),
            (1000..2000).flat_map(at).collect(),
            vec![long.clone()],
        ] {
            file.write(&raft[1], endpoints, Rollback::Refused).unwrap();
        }
        let saved = file.read().unwrap().endpoints;
        assert_eq!(saved.len(), ENDPOINTS_MAX);
        assert!(saved.contains(&at(1)[0]) && !saved.contains(&long));
    }

    #[test]
    fn format_is_stable() {
        let folder = tempfile::tempdir().unwrap();
        let raft = configs("raft-three");
        let content = file_of(&folder, &raft[0]).encode(&raft[1], [at(1), at(2)].concat());
        let expected = "ordain-saved-config 1 4b63064b845cf9052327787492ed2b442a7e60125225a7e2ee83f9f2ca5d7451 \
                        d59cd161480ccde1265900b39c2e436385b86c8be57c0ed304bcb1eb0311ef93";
        assert_eq!(split_line(&content.unwrap()).unwrap().0, expected);
    }
}
