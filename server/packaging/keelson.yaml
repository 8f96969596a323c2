# One member of a three-member cluster, with mutual TLS, JWT auth, a quota and automatic compaction.
# The keys are etcd's; see keelson --help. Change the name, URLs and cluster token.
# docs/operations/bootstrap.md shows how to create the certificates.
name: m1
data-dir: /var/lib/keelson/data

# --- Listen and advertise URLs ---
listen-client-urls: https://10.0.0.1:2379,https://127.0.0.1:2379
advertise-client-urls: https://10.0.0.1:2379
listen-peer-urls: https://10.0.0.1:2380
initial-advertise-peer-urls: https://10.0.0.1:2380
# Serves metrics, health and status without a client certificate. It exposes no keys or values.
# Add a reachable address for remote Prometheus servers and load balancers.
listen-metrics-urls: http://127.0.0.1:2381

# --- Bootstrap (ignored after the first start) ---
initial-cluster: m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
# Use a unique token for each cluster, so that members cannot join the wrong one.
initial-cluster-token: change-me
initial-cluster-state: new

# --- TLS and authentication ---
# Every client needs a certificate, even if it authenticates with a password.
client-transport-security:
  cert-file: /etc/keelson/tls/server.crt
  key-file: /etc/keelson/tls/server.key
  trusted-ca-file: /etc/keelson/tls/ca.crt
  client-cert-auth: true
peer-transport-security:
  cert-file: /etc/keelson/tls/peer.crt
  key-file: /etc/keelson/tls/peer.key
  trusted-ca-file: /etc/keelson/tls/peer-ca.crt
  client-cert-auth: true
tls-min-version: TLS1.2
# Each member verifies JWTs independently. Simple tokens (the default) also work.
auth-token: jwt,pub-key=/etc/keelson/tls/jwt.pub,priv-key=/etc/keelson/tls/jwt.key,sign-method=ES256,ttl=10m
# Password hashing cost. Each increment doubles the time.
bcrypt-cost: 12
# The only browser origin allowed to call the HTTP API.
cors: https://localhost

# --- Storage and limits ---
# 8 GiB of live data or uncompacted history. The files on disk can be larger.
quota-backend-bytes: 8589934592
# Keep 10 hours of history.
auto-compaction-mode: periodic
auto-compaction-retention: 10h
# Maximum concurrent calls per client connection.
max-concurrent-streams: 4096
max-request-bytes: 1572864

# --- Logging and metrics ---
logger: zap
log-level: info
log-outputs: [stderr]
metrics: basic
enable-pprof: false
