# A single-node cluster on localhost, without TLS or authentication. See keelson --help for all keys.
# For a cluster, replace this file with examples/keelson.yaml from Keelson's documentation directory
# before the first start.
name: default
data-dir: /var/lib/keelson/data
listen-client-urls: http://localhost:2379
advertise-client-urls: http://localhost:2379
