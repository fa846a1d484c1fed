"""Starts the cluster of a drill or a search, and executes its steps. Read `perform` first.

cluster           starts a temporary cluster for a drill or a search, from the file's key
                  `cluster`
cluster_secrets   reads the secrets that no file names
cluster_values    keeps the values of a cluster that was not created for the run out of its
                  report
consent           decides whether a drill may lose data or history
data_steps        executes the steps `snapshot`, `restore` and `recover`
done_step         the record of an executed step
environment       the environment variables that tell a step's command where the cluster and the
                  services are
execute           runs a user's shell command, such as that of a step `exec`
images            lets local programs stand in for images in a drill or a search
kube_programs     finds the programs, such as kube-apiserver, that a file's key `kubernetes`
                  needs
manifests         reads and installs the manifests of a drill or a scenario
perform           executes steps on a cluster
secret            collects the secrets of a drill or a search
selectors         resolves random selectors, words that stand for nodes, from the seed of the
                  drill
"""
