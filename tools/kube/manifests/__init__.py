"""Installs the manifests of the key `install`.

`read` collects their objects, `prepare` adapts them to a control plane without containers, and
`install` applies them. A search reads and prepares them once, so all jobs get the same objects.
"""
