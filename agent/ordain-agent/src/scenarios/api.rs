//! Calls an agent's gRPC services without HTTP/2.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use prost::Message;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt as _;
use tracing::info;

use super::coverage::Coverage;
use super::host::grpc_frame;

#[derive(Clone)]
pub(super) struct Api {
    pub(super) routes: Routes,
    pub(super) coverage: Coverage,
}

impl Api {
    /// Calls a method such as `Agent/RunOnce`, and returns its first response.
    pub(super) async fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R, Status> {
        Ok(R::decode(self.first_response(method, request.encode_to_vec()).await?).unwrap())
    }

    /// Like [`call`](Self::call), and ignores the response.
    pub(super) async fn run(&self, method: &str, request: &impl Message) -> Result<(), Status> {
        self.call(method, request).await
    }

    pub(super) async fn first_response(&self, method: &str, request: Vec<u8>) -> Result<Bytes, Status> {
        let response = self.exchange(method, &request).await;
        match &response {
            Ok(_) => self.coverage.note(method),
            Err(status) => info!("{method} fails: {}", status.message()),
        }
        response
    }

    async fn exchange(&self, method: &str, request: &[u8]) -> Result<Bytes, Status> {
        let body = Body::new(Full::new(grpc_frame(request)));
        let request = http::Request::post(format!("/ordain.agent.v1.{method}"))
            .body(body)
            .unwrap();
        let Ok(mut response) = self.routes.clone().oneshot(request).await;
        check(response.headers())?;
        match response.frame().await.unwrap()?.into_data() {
            Ok(data) => {
                let length = u32::from_be_bytes(data[1..5].try_into().unwrap()) as usize;
                Ok(data.slice(5..5 + length))
            }
            Err(end) => check(end.trailers_ref().unwrap()).map(|()| Bytes::new()),
        }
    }
}

fn check(headers: &http::HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers)
        .filter(|status| status.code() != Code::Ok)
        .map_or(Ok(()), Err)
}
