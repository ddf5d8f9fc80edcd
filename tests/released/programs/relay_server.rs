//! `ordain-agent` with a relay server that sells a stream of numbers over plain TCP.
//!
//! A connection carries one request: a frame with the `Signed` message, and one with the payload. Each frame has a 4-byte length.
//! Response frames begin with `D` (data), `M` (signature; more pieces follow), `E` (signature; the end) or `X` (refusal).

use std::process::ExitCode;
use std::sync::Arc;

use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use relayer::relay::{PayloadHash, RelayRequest};
use relayer::{AnswerFrame, RelayError, RelayServer, ServerContext, ServerError, StartStop};
use services::modules::Rules;
use services::watch::Ct;
use services::wire::relay::Signed;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

const CONNECTIONS_MAX: u32 = 256;
const FRAME_BYTES_MAX: u32 = 4096;

struct Counter {
    context: ServerContext,
    stop: Ct,
    connections: Arc<Semaphore>,
}

fn main() -> Result<ExitCode, ServerError> {
    relayer::register_relay_server("counter", |context| Ok(Arc::new(Counter::new(context))))?;
    Ok(ordain_agent::run(&Rules::default()))
}

impl Counter {
    fn new(context: ServerContext) -> Self {
        Self {
            context,
            stop: Ct::new(),
            connections: Arc::new(Semaphore::new(CONNECTIONS_MAX as usize)),
        }
    }
}

impl RelayServer for Counter {}

#[async_trait]
impl StartStop for Counter {
    async fn start(&self, _ct: Ct) -> Result<(), RelayError> {
        let listen = self.context.argument().to_owned();
        let listener = TcpListener::bind(&listen).await.map_err(|error| {
            let reason = error.to_string();
            RelayError::Listen { listen, reason }
        })?;
        let accepting = accept(listener, self.context.clone(), Arc::clone(&self.connections));
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(accepting));
        Ok(())
    }

    /// Waits for the responses in flight, so that they are paid.
    async fn stop(&self, ct: Ct) -> Result<(), RelayError> {
        self.stop.cancel();
        let idle = ct.run_until_cancelled(self.connections.acquire_many(CONNECTIONS_MAX));
        idle.await.map(drop).ok_or(RelayError::Cancelled)
    }
}

async fn accept(listener: TcpListener, context: ServerContext, connections: Arc<Semaphore>) {
    while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
        let Ok((mut socket, _)) = listener.accept().await else {
            continue;
        };
        let context = context.clone();
        tokio::spawn(timeout(context.idle_time(), async move {
            if let Err(error) = serve(&context, &mut socket).await {
                drop(send(&mut socket, b'X', error.to_string().as_bytes()).await);
            }
            drop(permit);
        }));
    }
}

/// The payload is how many numbers to send, or `next NUMBER` for the piece after the response to that request.
async fn serve(context: &ServerContext, socket: &mut TcpStream) -> Result<(), ServerError> {
    let signed = Signed::decode(&receive(socket).await?[..])?;
    let payload = String::from_utf8(receive(socket).await?)?;
    let request = RelayRequest::received(signed, PayloadHash::of(payload.as_bytes()))?;
    let admitted = context.admit(request)?;
    let mut answer = match payload.strip_prefix("next ") {
        Some(before) => admitted.next_piece(before.trim_end().parse()?)?,
        None => {
            let numbers = stream::iter(0..payload.parse::<u16>()?);
            let lines = numbers.map(|number| Ok(format!("{number}\n").into()));
            admitted.stream(lines, context.idle_time())
        }
    };
    while let Some(frame) = answer.next().await? {
        match frame {
            AnswerFrame::Data(data) => send(socket, b'D', &data).await?,
            AnswerFrame::End { response, has_more } => {
                let kind = if has_more { b'M' } else { b'E' };
                send(socket, kind, &response.signed.encode_to_vec()).await?;
            }
        }
    }
    Ok(())
}

async fn receive(socket: &mut TcpStream) -> Result<Vec<u8>, ServerError> {
    let length = socket.read_u32().await?;
    if length > FRAME_BYTES_MAX {
        return Err(format!("a frame has {length} bytes, but at most {FRAME_BYTES_MAX} are allowed").into());
    }
    let mut frame = vec![0; length as usize];
    socket.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn send(socket: &mut TcpStream, kind: u8, data: &[u8]) -> Result<(), ServerError> {
    let length = u32::try_from(data.len() + 1)?.to_be_bytes();
    Ok(socket.write_all(&[&length[..], &[kind], data].concat()).await?)
}
