# shellcheck shell=bash source-path=SCRIPTDIR
# Functions and tests that the runs of kubernetes.md share. The caller sets HELM and NODES, and may set MACHINES and VOLUMES (per machine).
# shellcheck source=steps.sh
. /tools/steps.sh
repository=registry.example.com/ordain
previous_version=$(sed -n 's/^appVersion: //p' /w/previous/packaging/helm/ordain/Chart.yaml)

helm() {
    # The default CPU requests do not fit on two cores.
    [[ $1 != install ]] || set -- "$@" --set "nodes=$NODES,resources.requests.cpu=50m"
    "$HELM" "$@"
}

# The manual gives `kubectl port-forward` two seconds, which a loaded machine can exceed.
await_forward() { eventually prints "pid=$!," ss --listening --tcp --processes; }
edit='s/& sleep 2/\& await_forward/; s/rollout status/& --timeout=8m/'

upgrade() { helm upgrade ordain packaging/helm/ordain --reuse-values "$@"; }
client() { kubectl exec client -- "$@"; }
coordinator_reports() { eventually prints "$1" kubectl logs --tail 1 deployment/ordain-coordinator; }
rolled_out() { kubectl rollout status --timeout=8m deployment/ordain-coordinator; }
pod_ids() { kubectl get pods "$@" --output 'custom-columns=:metadata.uid'; }

# evict POD [QUERY] : a dry run, unless QUERY is empty.
evict() {
    echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"$1"'"}}' |
        kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction${2-?dryRun=All}" -f -
}
eviction_is_refused() { eventually prints 'disruption budget' evict "$1"; }

# join ORDINALS
join() { edit="$edit; s/in 0 .*;/in $1;/; /rollout/d" follow kubernetes/Install/2; }

# Between these two calls, no two nodes may be down at once, and no acknowledged envelope may be lost.
watch_start() {
    kubectl get pods --selector app.kubernetes.io/name=ordain --watch --no-headers \
        --output 'custom-columns=:metadata.name,:metadata.deletionTimestamp,:status.containerStatuses[0].started' >/tmp/pods &
    watch_pid=$!
    load_start client
}
watch_stop() {
    load_stop
    kill "$watch_pid"
    # The pod of an earlier chart and its waiting successor belong to the same node, and must never run together.
    awk '{ split($1, name, "-"); node = name[2]; now = $2 == "<none>" && $3 == "true" }
        !(node in running) { down++ }
        { down -= running[node] == 0; running[node] += now - was[$1]; was[$1] = now; down += running[node] == 0 }
        down > most { most = down }
        running[node] > 1 { twice = 1 }
        END { exit most != 1 || twice }' /tmp/pods
}

start_client() {
    kubectl apply -f - <<END
apiVersion: v1
kind: Pod
metadata: { name: client }
spec:
  securityContext: { runAsNonRoot: true, runAsUser: 1000, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: client
      image: $repository:next
      command: [sleep, infinity]
      workingDir: /tmp
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
END
    kubectl wait --for=condition=Ready --timeout=4m pod/client
    (cd network && tar -c -- *) | kubectl exec -i client -- tar -x
}

cluster_starts() {
    cluster up "${MACHINES:-1}"
    cluster import --index-name $repository:next /w/source/target/release-files/*.oci.tar
    cluster volumes "${VOLUMES:-8}"
    kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
    cd "$(mktemp -d -p /run)" || return
}

previous_version_installs() {
    cluster image ordain:previous "$repository:$previous_version"
    ln -s /w/previous/packaging .
    follow kubernetes/Install/1
    # That chart's pods have the names of their nodes.
    # shellcheck disable=SC2016 # The manual's variable.
    edit="$edit"'; s/$node-0/$node/' join "$(seq -s ' ' 0 $((NODES - 1)))"
    ln -sfn /w/source/packaging packaging
    start_client
    eventually client ordain status --once
}

first_upgrade_cannot_stop_pods() {
    not upgrade --set image.tag=next,maintenance=true
    prints 'an earlier chart has created this pod' kubectl logs job/ordain-upgrade-check
    kubectl get statefulset ordain
}

stalled_first_upgrade_is_rolled_back() {
    local first
    first=$(pod_ids ordain-0)
    watch_start
    upgrade --set image.tag=next,secrets.tls.suffix=-missing
    eventually prints 'Error|CrashLoopBackOff' kubectl get pods
    REVISION=1 follow 'kubernetes/A stalled upgrade/1'
    watch_stop
    [[ $(pod_ids ordain-0) == "$first" ]]
}

upgrade_under_load_keeps_the_quorum() {
    watch_start
    TAG=next follow 'kubernetes/Upgrades and drains/1'
    watch_stop
    not prints ":$previous_version" kubectl get pods --output 'jsonpath={..spec.containers[*].image}'
    eventually evict ordain-1-0
}

pods_have_only_their_own_keys() {
    local ordinal
    for ordinal in $(seq 0 $((NODES - 1))); do
        [[ $(kubectl exec "ordain-$ordinal-0" -- ls /etc/ordain) == "ordain-$ordinal" ]]
    done
    [[ $(kubectl get pvc --output name | wc -l) == "$NODES" ]]
}

pod_passes_doctor() { eventually kubectl exec ordain-1-0 -- orderer doctor; }

stalled_upgrade_is_rolled_back() {
    local revision first ordinal
    revision=$(helm status ordain --output json | jq .version)
    first=$(pod_ids ordain-0-0)
    # The new Secret of ordain-1 is missing.
    for ordinal in 0 $(seq 2 $((NODES - 1))); do
        kubectl create secret generic "ordain-$ordinal-new" --from-file="network/orderer$((ordinal + 1))/tls"
    done
    watch_start
    upgrade --set secrets.tls.suffix=-new
    eventually prints 'Error|CrashLoopBackOff' kubectl get pod ordain-1-0
    coordinator_reports 'ordain-1-0 is not ready'
    eviction_is_refused ordain-0-0
    REVISION=$revision follow 'kubernetes/A stalled upgrade/1'
    watch_stop
    [[ $(pod_ids ordain-0-0) == "$first" ]]
}

removing_a_member_is_refused() {
    not upgrade --set nodes=$((NODES - 1))
    prints 'cannot lower nodes' kubectl logs job/ordain-upgrade-check
}
