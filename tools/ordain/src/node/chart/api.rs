//! The requests to the Kubernetes API, authenticated as the pod's service account.

use std::path::Path;
use std::time::Duration;

use sdk::participation::{answer, http, refused};
use sdk::tls::ClientTls;
use serde_json::{Value, json};
use settings::Listen;

use super::plan::Pod;
use crate::Failure;

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(5);

/// The stateful set of a Helm release, and its pods.
pub(super) struct Release {
    name: String,
    set_path: String,
    pods_path: String,
}

impl Release {
    pub(super) fn new(name: String) -> Result<Self, Failure> {
        let namespace = account_file("namespace")?;
        Ok(Self {
            set_path: format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"),
            pods_path: format!("/api/v1/namespaces/{namespace}/pods"),
            name,
        })
    }

    /// Returns one entry per replica, by ordinal, even if its pod does not exist.
    pub(super) async fn pods(&self) -> Result<Vec<Pod>, Failure> {
        let set = request("GET", &self.set_path, None).await?;
        if set["status"]["observedGeneration"] != set["metadata"]["generation"] {
            return Err(Failure::new(
                "Kubernetes has not yet processed the last change of the StatefulSet",
            ));
        }
        let path = format!(
            "{}?labelSelector=app.kubernetes.io/instance={}",
            self.pods_path, self.name
        );
        let list = request("GET", &path, None).await?;
        let pods = (0..set["spec"]["replicas"].as_u64().unwrap_or(0)).map(|ordinal| {
            let name = format!("{}-{ordinal}", self.name);
            let object = elements(&list["items"]).find(|pod| pod["metadata"]["name"] == name);
            parse_pod(
                name,
                object.unwrap_or(&Value::Null),
                &set["status"]["updateRevision"],
            )
        });
        Ok(pods.collect())
    }

    /// Fails if the pod has changed since it was listed.
    pub(super) async fn delete(&self, pod: &Pod) -> Result<(), Failure> {
        let options = json!({"preconditions": {"resourceVersion": pod.version}});
        request(
            "DELETE",
            &format!("{}/{}", self.pods_path, pod.name),
            Some(options),
        )
        .await
        .map(drop)
    }
}

fn parse_pod(name: String, object: &Value, revision: &Value) -> Pod {
    let (metadata, status) = (&object["metadata"], &object["status"]);
    let exists = metadata.is_object() && metadata["deletionTimestamp"].is_null();
    let runs = elements(&status["containerStatuses"])
        .any(|container| container["name"] == "orderer" && container["state"]["running"].is_object());
    let is_ready = elements(&status["conditions"])
        .any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
    Pod {
        name,
        version: metadata["resourceVersion"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
        host: status["podIP"]
            .as_str()
            .filter(|_| exists && runs)
            .map(str::to_owned),
        is_ready: exists && is_ready,
        is_outdated: exists && metadata["labels"]["controller-revision-hash"] != *revision,
    }
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// Returns null if the object does not exist. Reads the credentials each time, because the kubelet rotates them.
async fn request(method: &str, path: &str, body: Option<Value>) -> Result<Value, Failure> {
    let variable = |name| std::env::var(name).map_err(|error| Failure::new(format!("{name}: {error}")));
    let server = Listen {
        host: variable("KUBERNETES_SERVICE_HOST")?,
        port: variable("KUBERNETES_SERVICE_PORT")?.parse()?,
    };
    let tls = ClientTls::new(account_file("ca.crt")?.as_bytes(), None)?;
    let (client, base) = http(&server.to_string().parse()?, Some(&tls), TIMEOUT)?;
    let request = client
        .request(method.parse()?, format!("{base}{path}"))
        .bearer_auth(account_file("token")?)
        .header("content-type", "application/json")
        .body(body.as_ref().map_or_default(Value::to_string));
    match answer(request, &base).await? {
        (status, body) if status.is_success() => Ok(serde_json::from_slice(&body)?),
        (status, _) if status == 404 => Ok(Value::Null),
        (status, body) => Err(Failure::new(format!(
            "{method} {path}: {}",
            refused(status, &body)
        ))),
    }
}

fn account_file(name: &str) -> Result<String, Failure> {
    let path = Path::new(ACCOUNT).join(name);
    input::file::read_to_string(&path).map_err(|error| {
        Failure::file(&path, &error).hint("this command runs only in the pods of the Helm chart")
    })
}
