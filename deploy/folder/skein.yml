# The configuration of one member. You may edit it; `skein --help` lists the settings.
# Run it with `skein --config-file skein.yml`, or install it for systemd with `sh install.sh`.

# Relative paths start at the folder of this file, and flags on the command line override it.
member-folder: true

name: $name
# install.sh makes this a link to /var/lib/skein.
data-dir: data
# Without compaction, old values fill the database until it refuses writes.
auto-compaction-retention: 1h

# A member without data starts only on the machine that has this address.
# Behind NAT, delete the next two settings, and listen on an address of the machine.
expected-host: $host
# Dials from the advertised IP address, which the other members compare with the certificate.
feature-gates: SetMemberLocalAddr=true
listen-client-urls: $listenClientUrl
listen-peer-urls: $listenPeerUrl
advertise-client-urls: $clientUrl
initial-advertise-peer-urls: $peerUrl

client-transport-security:
  cert-file: tls/server.crt
  key-file: tls/server.key
  trusted-ca-file: tls/ca.crt
  client-cert-auth: true
# The members have their own CA, so that no client can pose as one.
peer-transport-security:
  cert-file: tls/peer.crt
  key-file: tls/peer.key
  trusted-ca-file: tls/peer-ca.crt
  client-cert-auth: true

# How the member finds its cluster while it has no data. Later changes of members need no edit.
