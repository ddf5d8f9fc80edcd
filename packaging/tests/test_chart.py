"""The objects that the chart renders, and real nodes that run from them."""

import re
import shutil
import subprocess
import unittest
from typing import Any

import yaml
from containers import LEDGER, PACKAGING, Container, NetworkTest

CHART = PACKAGING / "helm/ordain"
ALL_VALUES = f"--values={PACKAGING}/tests/all-values.yaml"
SELECTOR = {"app.kubernetes.io/name": "ordain", "app.kubernetes.io/instance": "ordain"}


def render(*options: str) -> dict[str, Any]:
    """Returns the objects by KIND/NAME."""
    text = subprocess.check_output(["helm", "template", "ordain", CHART, *options], text=True)
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in yaml.safe_load_all(text) if item}


def pod_of(workload: Any) -> Any:
    return workload["spec"]["template"]["spec"]


class Objects(unittest.TestCase):
    default: dict[str, Any]
    full: dict[str, Any]

    @classmethod
    def setUpClass(cls) -> None:
        cls.default = render()
        cls.full = render(ALL_VALUES)

    def test_immutable_fields_match_installed_releases(self) -> None:
        selector = {"matchLabels": {**SELECTOR, "ordain/node": "ordain-0"}}
        released = {"serviceName": "ordain", "podManagementPolicy": "Parallel", "selector": selector}
        for objects in (self.default, self.full):
            spec = objects["StatefulSet/ordain-0"]["spec"]
            immutable = spec.keys() - {"replicas", "template", "updateStrategy"}
            self.assertEqual({key: spec[key] for key in immutable}, released)
            self.assertEqual(objects["Service/ordain-0"]["spec"]["selector"], selector["matchLabels"])

    def test_nodes_keep_the_volumes_of_earlier_charts(self) -> None:
        for node in ("ordain-0", "ordain-1", "ordain-2"):
            pod = pod_of(self.default[f"StatefulSet/{node}"])
            self.assertIn({"name": "data", "persistentVolumeClaim": {"claimName": f"data-{node}"}}, pod["volumes"])
            self.assertIn({"name": "data", "mountPath": LEDGER}, pod["containers"][0]["volumeMounts"])
            claim = self.default[f"PersistentVolumeClaim/data-{node}"]
            self.assertEqual(claim["metadata"]["annotations"]["helm.sh/resource-policy"], "keep")

    def test_each_pod_mounts_only_its_own_secrets(self) -> None:
        maintenance = render(ALL_VALUES, "--set=maintenance=true")
        for index in range(4):
            node = f"ordain-{index}"
            for pod in (
                pod_of(self.full[f"StatefulSet/{node}"]),
                maintenance[f"Pod/ordain-maintenance-{index}"]["spec"],
            ):
                sources = [
                    source for volume in pod["volumes"] for source in volume.get("projected", {}).get("sources", [])
                ]
                self.assertEqual([source["secret"]["name"] for source in sources], [node, f"{node}-tls"])
                self.assertFalse(pod["automountServiceAccountToken"])

    def test_reused_values_of_first_release_render_the_defaults(self) -> None:
        released = "nodes image mspId settings storage resources service metrics nodeSelector tolerations"
        added = yaml.safe_load((CHART / "values.yaml").read_text()).keys() - released.split()
        self.assertEqual(render(*(f"--set={key}=null" for key in added)), self.default)

    def test_optional_values_reach_the_pod(self) -> None:
        values = yaml.safe_load((PACKAGING / "tests/all-values.yaml").read_text())
        template = self.full["StatefulSet/ordain-0"]["spec"]["template"]
        pod, container = template["spec"], template["spec"]["containers"][0]
        self.assertEqual(template["metadata"]["labels"], {**SELECTOR, "ordain/node": "ordain-0", "team": "ledger"})
        self.assertEqual(template["metadata"]["annotations"], values["podAnnotations"])
        self.assertEqual(pod["initContainers"], values["initContainers"])
        self.assertEqual(container["envFrom"], values["envFrom"])
        self.assertIn(values["extraEnv"][0], container["env"])
        self.assertIn(values["extraVolumes"][0], pod["volumes"])
        self.assertIn(values["extraVolumeMounts"][0], container["volumeMounts"])
        account = self.full[f"ServiceAccount/{pod['serviceAccountName']}"]
        self.assertEqual(account["metadata"]["annotations"], values["serviceAccount"]["annotations"])
        spread = {item["topologyKey"]: item["labelSelector"] for item in pod["topologySpreadConstraints"]}
        keys = ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
        self.assertEqual(spread, {key: {"matchLabels": SELECTOR} for key in keys})

    def test_admin_listener_admits_only_the_listed_administrators(self) -> None:
        reused, renamed = (render(f"--set=secrets.identity.admins={value}") for value in ("", "staff.pem"))
        for objects, entry in ((self.default, "admins.crt"), (reused, "admins.crt"), (renamed, "staff.pem")):
            pod = pod_of(objects["StatefulSet/ordain-0"])
            setting = {"name": "ORDERER_ADMIN_TLS_CLIENTROOTCAS", "value": "[/etc/ordain/$(POD)/tls/admins.crt]"}
            self.assertIn(setting, pod["containers"][0]["env"])
            (keys,) = (volume for volume in pod["volumes"] if volume["name"] == "keys")
            items = [item for source in keys["projected"]["sources"] for item in source["secret"]["items"]]
            self.assertIn({"key": entry, "path": "ordain-0/tls/admins.crt"}, items)

    def test_external_services_publish_only_the_client_port(self) -> None:
        for kind, ports in (("ClusterIP", [7050, 7053, 7054]), ("NodePort", [7050]), ("LoadBalancer", [7050])):
            service = render(f"--set=service.type={kind}")["Service/ordain-0"]
            self.assertEqual([port["port"] for port in service["spec"]["ports"]], ports)

    def test_numbers_in_settings_have_no_exponent(self) -> None:
        env = pod_of(self.full["StatefulSet/ordain-0"])["containers"][0]["env"]
        self.assertIn({"name": "ORDERER_GENERAL_MAXRECVMSGSIZE", "value": "104857600"}, env)
        self.assertIn({"name": "ORDERER_GENERAL_TRACING_SAMPLERATIO", "value": "0.25"}, env)

    def test_alerts_select_the_job_of_the_pod_monitor(self) -> None:
        (endpoint,) = self.full["PodMonitor/ordain"]["spec"]["podMetricsEndpoints"]
        jobs = {rule["replacement"] for rule in endpoint["relabelings"] if rule["targetLabel"] == "job"}
        alerts = (PACKAGING.parent / "docs/operating/alerts.yaml").read_text()
        self.assertEqual(set(re.findall(r'job="(.*?)"', alerts)), jobs)

    def test_budget_allows_eviction_only_with_a_spare_node(self) -> None:
        for values, allowed in [
            ("nodes=2", 0),
            ("nodes=3", 1),
            ("nodes=1,maxUnavailable=1", 1),
            ("maxUnavailable=0", 0),
        ]:
            with self.subTest(values):
                budget = render(f"--set={values}")["PodDisruptionBudget/ordain"]
                self.assertEqual(budget["spec"]["maxUnavailable"], allowed)
                policy = budget["spec"].get("unhealthyPodEvictionPolicy")
                self.assertEqual(policy, "AlwaysAllow" if allowed else None)

    def test_agent_is_outside_the_budget_and_keeps_its_volume(self) -> None:
        labels = self.full["StatefulSet/ordain-agent"]["spec"]["template"]["metadata"]["labels"]
        (names,) = self.full["PodDisruptionBudget/ordain"]["spec"]["selector"]["matchExpressions"]
        self.assertNotIn(labels[names["key"]], names["values"])
        claim = self.full["PersistentVolumeClaim/data-ordain-agent"]
        self.assertEqual(claim["metadata"]["annotations"]["helm.sh/resource-policy"], "keep")

    def test_upgrade_check_is_a_hook_outside_the_budget(self) -> None:
        job = self.default["Job/ordain-upgrade-check"]
        self.assertEqual(job["metadata"]["annotations"]["helm.sh/hook"], "pre-upgrade,pre-rollback")
        self.assertFalse(SELECTOR.items() <= job["spec"]["template"]["metadata"]["labels"].items())

    def test_on_delete_strategy_restarts_nothing(self) -> None:
        objects = render("--set=updateStrategy=OnDelete")
        self.assertEqual(objects["StatefulSet/ordain-0"]["spec"]["updateStrategy"]["type"], "OnDelete")
        self.assertIn("--only-evictions", pod_of(objects["Deployment/ordain-coordinator"])["containers"][0]["args"])

    def test_adding_a_node_keeps_the_pod_template(self) -> None:
        larger = render("--set=nodes=4")
        self.assertEqual(pod_of(larger["StatefulSet/ordain-0"]), pod_of(self.default["StatefulSet/ordain-0"]))


class Nodes(NetworkTest):
    def secrets(self) -> dict[str, dict[str, str]]:
        """The Secrets that the manual creates, and for each node one in the format of cert-manager."""
        secrets = {}
        for index in range(len(self.nodes)):
            ca, certificate, key = (self.pem(index, f"tls/{name}") for name in ("ca.crt", "server.crt", "server.key"))
            secrets[f"ordain-{index}"] = {
                "cert.pem": self.pem(index, "msp/signcerts/*"),
                "key.pem": self.pem(index, "msp/keystore/*"),
                "admins.crt": self.pem(index, "tls/admins.crt"),
                "ca.crt": ca,
                "server.crt": certificate,
                "server.key": key,
            }
            secrets[f"ordain-{index}-tls"] = {"ca.crt": ca, "tls.crt": certificate, "tls.key": key}
        return secrets

    def configure(self, node: Container, pod: Any) -> None:
        """Applies the variables and volumes of a pod, as the kubelet does."""
        (container,) = pod["containers"]
        env = {variable["name"]: variable["value"] for variable in container["env"]}
        node.env = {variable: value.replace("$(POD)", env["POD"]) for variable, value in env.items()}
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        node.volumes = [mounts["data"]]
        (keys,) = (volume for volume in pod["volumes"] if volume["name"] == "keys")
        secrets = self.secrets()
        for source in (source["secret"] for source in keys["projected"]["sources"]):
            self.assertTrue(source["optional"])
            for item in source["items"]:
                node.files[f"{mounts['keys']}/{item['path']}"] = secrets[source["name"]][item["key"]]

    def install(self, *options: str) -> None:
        self.objects = render(*options)
        for index, node in enumerate(self.nodes):
            self.configure(node, pod_of(self.objects[f"StatefulSet/ordain-{index}"]))
            node.start()
        # Without a query, /readyz does not ask for any channel.
        self.wait_for(lambda: all(node.get(7054, "/readyz")[0] == 200 for node in self.nodes), "the nodes to start")

    def is_ready(self, node: Container) -> bool:
        probe = pod_of(self.objects["StatefulSet/ordain-0"])["containers"][0]["readinessProbe"]
        *command, address = probe["exec"]["command"]
        return node.execute(*command, address.replace("127.0.0.1", node.host)).returncode == 0

    def wait_until_ready(self) -> None:
        self.wait_for(lambda: all(map(self.is_ready, self.nodes)), "the readiness probes")

    def can_stop(self, index: int) -> bool:
        listeners = [f"--operations={node.host}:7054" for node in self.nodes]
        result = self.nodes[index].execute("ordain", "node", "can-stop", f"{self.nodes[index].host}:7054", *listeners)
        self.assertIn(result.returncode, (0, 3), result.stdout)
        return result.returncode == 0

    def test_follower_or_empty_volume_is_not_ready_and_blocks_restarts(self) -> None:
        self.create_network(3)
        self.install()
        self.assertFalse(any(map(self.is_ready, self.nodes)))
        self.join()
        self.wait_until_ready()
        self.wait_for(lambda: self.can_stop(1), "a spare member")

        first = self.nodes[0]
        self.succeed(self.ordain("config", "remove-consenter", f"{first.host}:7050", "--yes"))
        self.wait_for(lambda: '"follower"' in first.get(7054, "/readyz?verbose")[1], "the removal")
        self.assertFalse(self.is_ready(first))
        self.assertFalse(self.can_stop(1))
        first.remove()
        shutil.rmtree(first.path(LEDGER))
        first.start()
        self.wait_for(lambda: first.get(7054, "/readyz")[0] == 200, "the restart")
        self.assertFalse(self.is_ready(first))

    def test_bft_orders_with_tls_secrets_of_cert_manager(self) -> None:
        self.create_network(4, "bft")
        tls = "secrets.tls.suffix=-tls,secrets.tls.certificate=tls.crt,secrets.tls.key=tls.key"
        self.install(f"--set=nodes=4,channels={{mychannel}},{tls}")
        self.assertFalse(any(map(self.is_ready, self.nodes)))
        self.join()
        self.wait_until_ready()
        self.order("all")
        self.wait_for(lambda: self.can_stop(0), "a spare member")
        self.objects = render(ALL_VALUES)
        self.assertFalse(self.is_ready(self.nodes[0]), "the channel `other` is missing")

        self.nodes[3].remove()
        self.assertFalse(self.can_stop(0))
        self.order("three")

    def test_maintenance_pod_accepts_a_restored_volume(self) -> None:
        self.create_network(1)
        self.install("--set=nodes=1")
        self.join()
        self.order("before")
        (node,) = self.nodes
        node.remove()
        backup = node.path(LEDGER).rename(self.folder / "backup")
        shutil.copytree(backup, node.path(LEDGER))
        node.start()
        self.wait_for(lambda: "not_taking_part" in node.get(7054, "/readyz")[1], "the copy to be detected")
        node.remove()

        objects = render("--set=nodes=1,maintenance=true")
        self.assertEqual(objects["StatefulSet/ordain-0"]["spec"]["replicas"], 0)
        self.assertNotIn("Deployment/ordain-coordinator", objects)
        self.assertIn("PersistentVolumeClaim/data-ordain-0", objects)
        pod = objects["Pod/ordain-maintenance-0"]["spec"]
        self.assertIn({"name": "data", "persistentVolumeClaim": {"claimName": "data-ordain-0"}}, pod["volumes"])
        self.configure(node, pod)
        node.create()
        self.succeed(node.execute("orderer", "ledger", "accept-copy"))

        self.install("--set=nodes=1")
        self.wait_until_ready()
        self.order("after")
