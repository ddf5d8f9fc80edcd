# syntax=docker/dockerfile:1
# A node, or an agent, in a container: docker build --file packaging/Dockerfile --tag ordain .
#
# Environment variables override the settings files, which list every key. Keep the data directories on volumes:
#   orderer       /etc/hyperledger/fabric/orderer.yaml   /var/hyperledger/production/orderer   blocks, raft log, checkpoints
#   ordain-agent  /etc/ordain/agent.yaml                 /var/lib/ordain-agent                 the account's key, records
# docs/operating/install.md has examples.

FROM docker.io/library/rust:1.100-bookworm AS toolchain

# packaging/release replaces this stage with the binaries and notices of the packages.
FROM toolchain AS build
WORKDIR /source
COPY . .
ARG ORDAIN_COMMIT="unknown"
RUN cargo build --profile dist --locked --bin orderer --bin ordain --bin ordain-agent \
    && packaging/notices >target/dist/THIRD-PARTY-NOTICES

FROM docker.io/library/debian:bookworm-slim AS runtime
COPY --from=build /source/target/dist/orderer /source/target/dist/ordain /source/target/dist/ordain-agent /usr/local/bin/
COPY --from=build /source/target/dist/THIRD-PARTY-NOTICES /usr/share/doc/ordain/
COPY LICENSE /usr/share/doc/ordain/
COPY --chmod=0755 packaging/healthcheck /usr/local/bin/orderer-healthcheck
COPY packaging/orderer.yaml /etc/hyperledger/fabric/orderer.yaml
COPY packaging/agent.yaml /etc/ordain/agent.yaml
# Agents connect to web servers and Ethereum providers.
COPY --from=toolchain /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# Like Fabric's image, this one runs as root so that it can read mounted keys. Any other user that can read them also works
# (`user:` in a compose file, `--user`) and can write here. The node's files are accessible only to its user.
# The listen address is in the file and not in a variable, so that a mounted file decides.
RUN install --directory --mode=1777 /var/hyperledger/production/orderer /var/lib/ordain-agent \
    && sed -i 's/^  ListenAddress: 127.0.0.1$/  ListenAddress: 0.0.0.0/' /etc/hyperledger/fabric/orderer.yaml

ENV FABRIC_CFG_PATH=/etc/hyperledger/fabric \
    ORDAIN_CONTAINER=true \
    ORDAIN_AGENT_FOLDER=/var/lib/ordain-agent
WORKDIR /etc/hyperledger/fabric
# 7050: clients and orderers. 9052: other members' agents. By default, other listeners are reachable only inside the container.
EXPOSE 7050 9052
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["orderer-healthcheck"]
# No ENTRYPOINT: compose files made for Fabric's image give the whole command, `orderer`.
CMD ["orderer"]

# `--target ledger-volume`: for containers whose data is in an anonymous volume at the ledger's path, as earlier images declared
# it. Compose reattaches such a volume only if the new image declares the same path. Not for Kubernetes: see below.
FROM runtime AS ledger-volume
VOLUME /var/hyperledger/production/orderer

# The default image declares the same data volume as Fabric's. A deeper path is unsafe: containerd covers it with a temporary
# directory even if a persistent volume is mounted above it. The agent's folder is not declared, because every node would then
# get an empty volume for it.
FROM runtime
VOLUME /var/hyperledger
