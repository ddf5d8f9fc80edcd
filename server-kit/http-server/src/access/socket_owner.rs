//! Looks up the user of a local TCP socket with `sock_diag(7)`. The kernel finds the socket in its hash table and
//! responds within the call, so the cost does not depend on the number of sockets.

use std::io;
use std::net::SocketAddr;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags};
use netlink_packet_sock_diag::{
    AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage, TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2,
};
use netlink_sys::Socket;

/// Matches the socket with the given addresses, whatever its cookie.
const ANY_COOKIE: [u8; 8] = [0xff; 8];

/// Returns the user of the socket that is connected from `client` to `server`. IPv4 addresses must not be mapped.
pub(super) fn user_of_client(client: SocketAddr, server: SocketAddr) -> io::Result<u32> {
    let socket = query(&request(client, server))
        .map_err(|error| io::Error::other(format!("the socket lookup through AF_NETLINK failed: {error}")))?;
    // Without such a connection, the kernel reports any listener on the client's port. A closed socket has no inode,
    // and can appear to belong to root.
    let is_connected = [TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2].contains(&socket.state);
    if !is_connected || socket.inode == 0 {
        return Err(io::Error::other("the client has closed its socket"));
    }
    Ok(socket.uid)
}

fn request(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family: if client.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_address: client.ip(),
            source_port: client.port(),
            destination_address: server.ip(),
            destination_port: server.port(),
            interface_id: 0,
            cookie: ANY_COOKIE,
        },
    }));
    message.header.flags = NLM_F_REQUEST;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

fn query(request: &[u8]) -> io::Result<InetResponseHeader> {
    let kernel = Socket::new(libc::NETLINK_SOCK_DIAG)?;
    kernel.set_nonblocking(true)?;
    // A connected socket receives nothing from other processes.
    kernel.connect(&netlink_sys::SocketAddr::new(0, 0))?;
    kernel.send(request, 0)?;
    let (response, _) = kernel.recv_from_full()?;
    match NetlinkMessage::deserialize(&response)
        .map_err(io::Error::other)?
        .payload
    {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => Ok(socket.header),
        NetlinkPayload::Error(error) if error.to_io().kind() == io::ErrorKind::NotFound => {
            Err(io::Error::other("no socket matches the connection"))
        }
        NetlinkPayload::Error(error) => Err(error.to_io()),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
