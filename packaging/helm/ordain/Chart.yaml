apiVersion: v2
name: ordain
description: Nodes that order channels together with Raft or BFT, and speak Hyperledger Fabric's protocol
type: application
version: 0.8.0
# The default image tag.
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
