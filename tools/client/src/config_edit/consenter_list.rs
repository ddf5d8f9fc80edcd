//! A list of consenters that is being edited. Raft and BFT use different protobuf messages for consenters.

use bytes::Bytes;
use identity::Certificate;
use protos::address::host_port;
use protos::wire::{common, etcdraft};
use sdk::connection::Address;

use super::EditError;

pub(super) trait Endpoint {
    fn host_and_port(&self) -> (&str, u32);

    fn is_at(&self, address: &Address) -> bool {
        self.host_and_port() == (address.host(), address.port().into())
    }

    fn address(&self) -> String {
        let (host, port) = self.host_and_port();
        host_port(host, port)
    }
}

impl Endpoint for etcdraft::Consenter {
    fn host_and_port(&self) -> (&str, u32) {
        (&self.host, self.port)
    }
}

impl Endpoint for common::Consenter {
    fn host_and_port(&self) -> (&str, u32) {
        (&self.host, self.port)
    }
}

pub(super) struct ConsenterList<C> {
    /// Path of the value in the config.
    pub(super) path: String,
    pub(super) list: Vec<C>,
}

impl<C: Endpoint> ConsenterList<C> {
    pub(super) fn find(&self, address: &Address) -> Result<usize, EditError> {
        let found = self.list.iter().position(|member| member.is_at(address));
        found.ok_or_else(|| EditError::NoConsenter {
            path: self.path.clone(),
            address: address.to_string(),
            known: self.list.iter().map(C::address).collect(),
        })
    }

    pub(super) fn refuse_taken(&self, address: &Address) -> Result<(), EditError> {
        if !self.list.iter().any(|member| member.is_at(address)) {
            return Ok(());
        }
        Err(EditError::IsConsenter {
            path: self.path.clone(),
            address: address.to_string(),
        })
    }

    pub(super) fn remove(&mut self, address: &Address) -> Result<(), EditError> {
        let index = self.find(address)?;
        if self.list.len() == 1 {
            return Err(EditError::LastConsenter {
                path: self.path.clone(),
                address: address.to_string(),
            });
        }
        self.list.remove(index);
        Ok(())
    }

    pub(super) fn check_certificate(&self, member: &C, pem: &Bytes) -> Result<(), EditError> {
        let read = Certificate::from_pem(pem).map(drop);
        read.map_err(|source| EditError::Certificate {
            path: self.path.clone(),
            address: member.address(),
            source,
        })
    }
}
