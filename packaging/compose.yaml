# A network for evaluation: three Raft nodes with the channel mychannel, and the console (docs/operating/install.md).
# One volume holds all keys and ledgers, so every container can read them.
name: ordain

x-node: &node
  image: ${ORDAIN_IMAGE:-ordain}
  command: [sh, -c, 'until [ -d /data/network ]; do sleep 1; done; cd "$$FABRIC_CFG_PATH" && exec orderer']
  healthcheck: { test: [CMD, orderer, health], interval: 10s, start_period: 60s }
  volumes: ["data:/data"]
  restart: unless-stopped
  stop_grace_period: 30s

services:
  orderer1:
    <<: *node
    environment: { FABRIC_CFG_PATH: /data/network/orderer1 }
  orderer2:
    <<: *node
    environment: { FABRIC_CFG_PATH: /data/network/orderer2 }
  orderer3:
    <<: *node
    environment: { FABRIC_CFG_PATH: /data/network/orderer3 }
  console:
    image: ${ORDAIN_IMAGE:-ordain}
    command:
      - sh
      - -ec
      - |
        if [ ! -d network ]; then
            rm -rf new
            ordain network init new --nodes orderer1:7050,orderer2:7050,orderer3:7050 > /dev/null
            mv new network
        fi
        [ -e joined ] || ordain channel join --timeout 2m
        touch joined
        exec ordain console --listen :8420 --name localhost \
            --tls-cert network/orderer1/tls/server.crt --tls-key network/orderer1/tls/server.key
    working_dir: /data
    environment: { ORDAIN_CONNECTION: /data/network/connection.json }
    # The image's check is for nodes and agents.
    healthcheck: { disable: true }
    ports: ["127.0.0.1:8420:8420"]
    volumes: ["data:/data"]
    restart: unless-stopped

volumes:
  data:
