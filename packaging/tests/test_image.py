"""A node with the directory layout and variables of each of Fabric's deployment tools keeps its data."""

import json

from containers import LEDGER, Container, Image, NetworkTest


def tls_settings(section: str, certificate: str, key: str, ca: str) -> dict[str, str]:
    values = {"ENABLED": "true", "CERTIFICATE": certificate, "PRIVATEKEY": key, "ROOTCAS": ca}
    if section != "GENERAL":
        values["CLIENTROOTCAS"] = ca
    return {f"ORDERER_{section}_TLS_{name}": value for name, value in values.items()}


class DeploymentTools(NetworkTest):
    def setUp(self) -> None:
        self.create_network(1)
        self.node: Container = self.nodes[0]

    def mount_identity(self, msp: str, certificate: str, key: str, ca: str) -> None:
        """Also sets the variables that all four tools set."""
        self.node.files |= {
            f"{msp}/signcerts/cert.pem": self.pem(0, "msp/signcerts/*"),
            f"{msp}/keystore/key.pem": self.pem(0, "msp/keystore/*"),
            f"{msp}/cacerts/cacert.pem": self.pem(0, "msp/cacerts/*"),
            certificate: self.pem(0, "tls/server.crt"),
            key: self.pem(0, "tls/server.key"),
            ca.strip("[]"): self.pem(0, "tls/ca.crt"),
        }
        self.node.env |= tls_settings("GENERAL", certificate, key, ca) | tls_settings("ADMIN", certificate, key, ca)
        self.node.env |= {
            "ORDERER_GENERAL_LISTENADDRESS": "0.0.0.0",
            "ORDERER_GENERAL_LISTENPORT": "7050",
            "ORDERER_GENERAL_LOCALMSPID": "OrdererMSP",
            "ORDERER_GENERAL_LOCALMSPDIR": msp,
            "ORDERER_GENERAL_BOOTSTRAPMETHOD": "none",
            "ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE": certificate,
            "ORDERER_GENERAL_CLUSTER_CLIENTPRIVATEKEY": key,
            "ORDERER_GENERAL_CLUSTER_ROOTCAS": ca,
            "ORDERER_CHANNELPARTICIPATION_ENABLED": "true",
            "ORDERER_ADMIN_LISTENADDRESS": "0.0.0.0:7053",
        }

    def configure_compose(self) -> None:
        """The test network and Fablo differ only in their volumes and working directory."""
        base = "/var/hyperledger/orderer"
        self.mount_identity(f"{base}/msp", f"{base}/tls/server.crt", f"{base}/tls/server.key", f"[{base}/tls/ca.crt]")
        self.node.env |= {
            "FABRIC_LOGGING_SPEC": "INFO",
            "ORDERER_OPERATIONS_LISTENADDRESS": f"{self.node.host}:9443",
            "ORDERER_METRICS_PROVIDER": "prometheus",
        }

    def configure_bevel(self) -> None:
        base = "/var/hyperledger"
        tls = f"{base}/tls/server"
        self.mount_identity(f"{base}/msp", f"{tls}/pair/tls.crt", f"{tls}/pair/tls.key", f"{tls}/cert/cacert.pem")
        self.node.volumes = [base]
        # The variables move the ledger, but the Raft log stays where the operator's own file puts it.
        self.node.files[f"{base}/fabric/config/orderer.yaml"] = json.dumps(
            {
                "General": {"BootstrapMethod": "file"},
                "FileLedger": {"Location": LEDGER},
                "Admin": {"TLS": {"ClientAuthRequired": True}},
                "Consensus": {"WALDir": f"{LEDGER}/etcdraft/wal", "SnapDir": f"{LEDGER}/etcdraft/snapshot"},
            }
        )
        self.node.env |= {
            "FABRIC_CFG_PATH": f"{base}/fabric/config",
            "ORDERER_FILELEDGER_LOCATION": f"{base}/ledger",
            "ORDERER_GENERAL_TLS_CLIENTAUTHREQUIRED": "false",
            "ORDERER_GENERAL_TLS_CLIENTROOTCAS": "[]",
            "ORDERER_OPERATIONS_LISTENADDRESS": "0.0.0.0:9444",
            "ORDERER_METRICS_PROVIDER": "prometheus",
            # Settings that no longer exist.
            "ORDERER_GENERAL_BATCHSIZE_MAXMESSAGECOUNT": "10",
            "ORDERER_GENERAL_BATCHTIMEOUT": "1s",
            "ORDERER_GENERAL_GENESISFILE": "/hl_config/genesis/genesis.block",
            "ORDERER_GENERAL_GENESISPROFILE": "initial",
            "ORDERER_GENERAL_LEDGERTYPE": "file",
            "ORDERER_GENERAL_LOGLEVEL": "info",
            "ORDERER_GENERAL_MAXWINDOWSIZE": "1000",
            "ORDERER_GENERAL_ORDERERTYPE": "etcdraft",
            # Kubernetes adds variables for a Service, here for one called orderer-node1.
            "ORDERER_NODE1_SERVICE_PORT": "7050",
        }
        # Its start script creates these directories.
        for directory in ("ledger/index", "msp/admincerts"):
            self.node.path(f"{base}/{directory}").mkdir(parents=True)

    def start(self, port: int, scheme: str = "http") -> None:
        self.node.start()
        self.wait_for(lambda: self.node.get(port, "/healthz", scheme)[0] == 200, "the liveness probe")
        self.succeed(self.node.execute("orderer", "health"))

    def order_and_remove(self, port: int, scheme: str = "http", admin_port: int = 7053) -> None:
        self.start(port, scheme)
        self.join(admin_port)
        self.order("before")
        self.node.remove()

    def assert_resumes(self, port: int, scheme: str = "http") -> None:
        self.start(port, scheme)
        self.wait_for(lambda: self.node.get(port, "/readyz?channel=mychannel", scheme)[0] == 200, "the channel")
        self.order("after")
        self.wait_for(lambda: "before" in self.ordain("deliver", "--format", "table").stdout, "the earlier block")

    def test_settings_file_decides_the_listen_address(self) -> None:
        def listen_address() -> str:
            self.node.create()
            lines = self.node.execute("orderer", "config", "check").stdout.splitlines()
            return next(line for line in lines if "General.ListenAddress" in line)

        self.assertIn(self.node.host, listen_address())
        self.node.files["/etc/hyperledger/fabric/orderer.yaml"] = "General: {ListenAddress: localhost}"
        self.assertIn("localhost", listen_address())

    def test_test_network_keeps_volume_of_earlier_image(self) -> None:
        self.configure_compose()
        self.node.volumes = [LEDGER]
        self.node.image = Image("ledger-volume")
        self.order_and_remove(9443)
        self.node.image = Image()
        self.assert_resumes(9443)

    def test_fablo_keeps_data_in_anonymous_volume(self) -> None:
        self.configure_compose()
        # Fablo mounts no data volume. Compose reattaches those that the image declares.
        self.node.volumes = self.node.image.volumes
        self.order_and_remove(9443)
        self.assert_resumes(9443)

    def test_bevel_keeps_raft_log_on_persistent_volume(self) -> None:
        self.configure_bevel()
        self.order_and_remove(9444)
        self.assert_resumes(9444)

    def test_bevel_loses_raft_log_under_deeper_image_volume(self) -> None:
        self.configure_bevel()
        self.node.image = Image("ledger-volume")
        self.order_and_remove(9444)
        self.start(9444)
        self.wait_for(lambda: "not_taking_part" in self.node.get(9444, "/readyz")[1], "the lost log to be reported")

    def test_fabric_operator_keeps_data_despite_recursive_chmod(self) -> None:
        tls = ("/certs/tls/signcerts/cert.pem", "/certs/tls/keystore/key.pem", "/certs/msp/tlscacerts/cacert-0.pem")
        self.mount_identity("/certs/msp", *tls)
        self.node.volumes = ["/ordererdata"]
        # fabric-operator generates orderer.yaml with camelCase keys and writes unset durations as "0s".
        self.node.files["/certs/orderer.yaml"] = json.dumps(
            {
                "general": {
                    "bootstrapMethod": "file",
                    "connectionTimeout": "0s",
                    "cluster": {"dialTimeout": "0s", "rpcTimeout": "0s", "replicationPullTimeout": "0s"},
                    "BCCSP": {"default": "SW", "SW": {"hash": "SHA2", "security": 256, "filekeystore": {}}},
                },
                "debug": {},
                "metrics": {"provider": "prometheus"},
                "channelParticipation": {"enabled": True, "maxRequestBodySize": 1048576},
            }
        )
        self.node.env |= tls_settings("OPERATIONS", *tls) | {
            "FABRIC_CFG_PATH": "/certs/",
            "ORDERER_FILELEDGER_LOCATION": "/ordererdata/ledger/ibporderer",
            "ORDERER_CONSENSUS_WALDIR": "/ordererdata/raft/ibporderer/wal",
            "ORDERER_CONSENSUS_SNAPDIR": "/ordererdata/raft/ibporderer/snapshot",
            "ORDERER_ADMIN_LISTENADDRESS": "0.0.0.0:9443",
            "ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED": "true",
            "ORDERER_OPERATIONS_LISTENADDRESS": "0.0.0.0:8443",
            "ORDERER_OPERATIONS_TLS_CLIENTAUTHREQUIRED": "false",
            "ORDERER_GENERAL_KEEPALIVE_SERVERMININTERVAL": "25s",
            "ORDERER_GENERAL_LEDGERTYPE": "file",
        }
        self.order_and_remove(8443, "https", admin_port=9443)
        # Its init container does this before every start.
        for file in self.node.path("/ordererdata").rglob("*"):
            file.chmod(0o775)
        self.assert_resumes(8443, "https")
