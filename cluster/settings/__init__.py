"""The settings of a cluster, and what follows from them: paths, addresses, certificates.

config, engine_defaults          `ClusterConfig`, the identity and the paths; defaults by engine
limits, backups, metrics_listen  the checks of these settings
bucket_variables                 the environment variables for an object store
age_keys                         the public and private keys of encrypted backups
live_change                      how each setting can change while the cluster runs
reach, audience                  the addresses for clients, and the clients that are admitted
tls, certificate                 the TLS settings, and generated certificates
expiry, connection_check         when certificates expire, and whether clients can connect
variables, kubeconfig            how programs find the cluster and its API server
"""
