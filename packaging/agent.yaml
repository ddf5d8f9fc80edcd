# Agent settings. docs/services/settings.md describes every key and its default. Variables in /etc/default/ordain-agent override
# this file: for example, ORDAIN_AGENT_CHANNEL_CONNECTION sets Channel.Connection. Relative paths are resolved against the
# directory of this file.

# Holds the account key and the agent's own records. Anyone who can read them can spend the funds.
Folder: /var/lib/ordain-agent

# For applications and commands on this machine. Users other than the agent's and root need mutual TLS.
API:
  ListenAddress: 127.0.0.1:9050

# /healthz, /readyz, /metrics. Prometheus needs a client certificate, because the metrics contain balances.
Operations:
  ListenAddress: 127.0.0.1:9051

Channel:
  # The channel's nodes and the agent's signing identity.
  Connection: connection.json

  # Payment channels between members require all of the following settings.
  #ListenAddress: 0.0.0.0:9052
  #TLS: {Certificate: tls/agent.crt, PrivateKey: tls/agent.key, RootCAs: tls/members.pem}
  #Partners: ['shop=agent.shop.example:9052']
  #Accept: ['eur=5000']
  #Guards: ['guard.example:9052']
