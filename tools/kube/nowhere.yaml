# KUBECONFIG points to this file when `conclave kube env` fails. Nothing can listen on port 0. With
# an empty KUBECONFIG or a missing file, some clients would fall back to another cluster.
apiVersion: v1
kind: Config
clusters:
- {name: no-control-plane, cluster: {server: "https://127.0.0.1:0"}}
contexts:
- {name: no-control-plane, context: {cluster: no-control-plane, user: nobody}}
users:
- {name: nobody, user: {}}
current-context: no-control-plane
