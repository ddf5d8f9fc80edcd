# The organisations to generate identities for. Save a copy, edit it, and run
#
#     ordain crypto generate --config crypto-config.yaml --output crypto-config
#
# Keys are case-sensitive. Unknown keys have no effect.

# Organisations that run orderers. Output directory: ordererOrganizations.
OrdererOrgs:
  # Name is only informational.
  - Name: Orderer
    # The directory name, the suffix of all names, and the O attribute of the CAs.
    Domain: example.com
    # true: each certificate has an organisational unit that marks it as orderer, peer, client or admin, and a config.yaml in each
    # MSP directory maps the units to roles, so that policies can distinguish them.
    # false: the administrator's certificate is listed in the admincerts directories.
    EnableNodeOUs: false

    # The two certificate authorities, for signing and for TLS. The commented-out values are defaults, or examples
    # for keys that are empty by default. The location (Country and so on) is part of every subject that the CAs certify.
    # CA:
    #   Hostname: ca
    #   CommonName: "{{.Hostname}}.{{.Domain}}"
    #   Country: US
    #   Province: California
    #   Locality: San Francisco
    #   OrganizationalUnit: Operations
    #   StreetAddress: Main Street 1
    #   PostalCode: 8000
    #   PublicKeyAlgorithm: ecdsa     # or ed25519

    # Individually specified nodes.
    Specs:
      - Hostname: orderer
        # CommonName: "{{.Hostname}}.{{.Domain}}"
        # Names and IP addresses for which the TLS certificate is valid, in addition to CommonName and Hostname:
        # SANS:
        #   - "{{.Hostname}}.internal.{{.Domain}}"
        #   - localhost
        #   - 127.0.0.1
        # PublicKeyAlgorithm: ecdsa   # or ed25519: four times cheaper to verify, channels need capability V3_0

# Organisations that use channels. Output directory: peerOrganizations.
PeerOrgs:
  - Name: Org1
    Domain: org1.example.com
    EnableNodeOUs: false
    # Numbered nodes: peer0, peer1, ... (orderer0, ... in an orderer organisation), added after the nodes in Specs.
    Template:
      Count: 1
      # Start: 0
      # Hostname: "{{.Prefix}}{{.Index}}"
      # SANS:
      #   - "{{.Hostname}}.alt.{{.Domain}}"
      # PublicKeyAlgorithm: ecdsa
    # User1@DOMAIN, User2@DOMAIN, ... in addition to Admin@DOMAIN, which every organisation has.
    Users:
      Count: 1
      # PublicKeyAlgorithm: ecdsa

  - Name: Org2
    Domain: org2.example.com
    EnableNodeOUs: false
    Template:
      Count: 1
    Users:
      Count: 1
