"""Installs the manifests of the key `install`.

`read` collects their objects, `prepare` adapts them to a control plane without containers, and
`install` applies them. A search reads and prepares them once, so all jobs get the same objects.

    certificate_spec   reads and validates the `spec` of a cert-manager Certificate
    certificates       does cert-manager's work for manifests
    documents          parses manifests in YAML or JSON, and names their objects
    install            applies prepared manifests to a cluster's control plane
    pods               gives the pods of a workload with a stand-in the same names in every job and
                       search
    prepare            adapts objects to a control plane without containers
    read               reads the objects of a *source*
    scalars            gives a YAML scalar the value that kubectl and Helm send to the API server
    signing            generates the key and the X.509 certificate for the spec of a Certificate
    values             reads a text in YAML or JSON into the values that kubectl and Helm would read
    webhooks           removes the webhooks and aggregated APIs that no program on this machine will
                       serve
"""
