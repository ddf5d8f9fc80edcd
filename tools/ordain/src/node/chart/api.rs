//! The requests to the Kubernetes API, authenticated as the pod's service account.

use std::path::Path;
use std::time::Duration;

use sdk::participation::{answer, http, refused};
use sdk::tls::ClientTls;
use serde_json::{Value, json};
use settings::Listen;

use super::POLL_INTERVAL;
use super::plan::Pod;
use crate::Failure;

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(5);

/// The `StatefulSets` of a Helm release, and their pods.
///
/// The node `NAME-N` has a `StatefulSet` of that name, with the pod `NAME-N-0`. Charts up to 0.8.0 had one *shared*
/// `StatefulSet` `NAME`, with the pods `NAME-N`. Such a pod keeps running its node until it is deleted.
pub(super) struct Release {
    name: String,
    sets_path: String,
    pods_path: String,
}

impl Release {
    pub(super) fn new(name: String) -> Result<Self, Failure> {
        let namespace = account_file("namespace")?;
        Ok(Self {
            sets_path: format!("/apis/apps/v1/namespaces/{namespace}/statefulsets"),
            pods_path: format!("/api/v1/namespaces/{namespace}/pods"),
            name,
        })
    }

    /// Returns one entry per replica, by ordinal, even if its pod does not exist.
    pub(super) async fn pods(&self) -> Result<Vec<Pod>, Failure> {
        let sets = self.list(&self.sets_path).await?;
        if elements(&sets).any(|set| set["status"]["observedGeneration"] != set["metadata"]["generation"]) {
            return Err(Failure::new(
                "Kubernetes has not yet processed the last change of a StatefulSet",
            ));
        }
        Ok(parse_pods(&sets, &self.list(&self.pods_path).await?))
    }

    /// Returns the pods that the shared `StatefulSet` has created, with their ordinals.
    pub(super) async fn shared_pods(&self) -> Result<Vec<(String, usize)>, Failure> {
        let pods = self.list(&self.pods_path).await?;
        let shared = elements(&pods).map(name_of).filter_map(|name| {
            let ordinal = name.strip_prefix(&self.name)?.strip_prefix('-')?.parse().ok()?;
            Some((name.to_owned(), ordinal))
        });
        Ok(shared.collect())
    }

    /// Deletes the shared `StatefulSet`, if it exists, and leaves its pods running behind their nodes' Services.
    pub(super) async fn detach_shared_pods(&self) -> Result<(), Failure> {
        let path = format!("{}/{}", self.sets_path, self.name);
        // Kubernetes detaches the pods in the background. Until it has finished, Helm's deletion would still stop them.
        while !request("DELETE", &path, Some(json!({"propagationPolicy": "Orphan"})))
            .await?
            .is_null()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        for (name, _) in self.shared_pods().await? {
            let label = json!({"metadata": {"labels": {"ordain/node": name}}});
            request("PATCH", &format!("{}/{name}", self.pods_path), Some(label)).await?;
        }
        Ok(())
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

    /// Returns the array of the nodes' objects in the collection at `path`.
    async fn list(&self, path: &str) -> Result<Value, Failure> {
        let path = format!(
            "{path}?labelSelector=app.kubernetes.io/name=ordain,app.kubernetes.io/instance={}",
            self.name
        );
        Ok(request("GET", &path, None).await?["items"].clone())
    }
}

fn parse_pods(sets: &Value, objects: &Value) -> Vec<Pod> {
    let find = |name: &str| elements(objects).find(|pod| name_of(pod) == name);
    let mut sets: Vec<_> = elements(sets).collect();
    sets.sort_by_key(|set| (name_of(set).len(), name_of(set)));
    let mut pods = Vec::new();
    for set in sets {
        for ordinal in 0..set["spec"]["replicas"].as_u64().unwrap_or(0) {
            let name = match find(name_of(set)) {
                Some(shared_pod) => name_of(shared_pod).to_owned(),
                None => format!("{}-{ordinal}", name_of(set)),
            };
            let object = find(&name).unwrap_or(&Value::Null);
            pods.push(parse_pod(name, object, &set["status"]["updateRevision"]));
        }
    }
    pods
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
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
    let content_type = match method {
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    };
    let request = client
        .request(method.parse()?, format!("{base}{path}"))
        .bearer_auth(account_file("token")?)
        .header("content-type", content_type)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, replicas: u64) -> Value {
        json!({"metadata": {"name": name}, "spec": {"replicas": replicas}, "status": {"updateRevision": name}})
    }

    fn pod(name: &str, revision: &str) -> Value {
        json!({"metadata": {"name": name, "labels": {"controller-revision-hash": revision}}})
    }

    fn parse(sets: &[Value], pods: &[Value]) -> Vec<String> {
        let describe = |pod: Pod| format!("{}{}", pod.name, if pod.is_outdated { " outdated" } else { "" });
        let pods = parse_pods(&json!(sets), &json!(pods));
        pods.into_iter().map(describe).collect()
    }

    #[test]
    fn shared_pod_stands_for_its_node_until_deleted() {
        let sets = [set("o-0", 1), set("o-1", 1)];
        let pods = [pod("o-0", "o"), pod("o-0-0", "o-0"), pod("o-1-0", "o-1")];
        assert_eq!(parse(&sets, &pods), ["o-0 outdated", "o-1-0"]);
    }

    #[test]
    fn missing_pods_are_listed_by_ordinal() {
        assert_eq!(parse(&[set("o-10", 1), set("o-2", 1)], &[]), ["o-2-0", "o-10-0"]);
        assert_eq!(parse(&[set("o", 2)], &[pod("o-1", "o")]), ["o-0", "o-1"]);
    }
}
