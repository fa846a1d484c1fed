"""The programs of conclave's container image, which can take the place of an etcd image.

start       the entry point: chooses what the container runs
access      whether a whole cluster serves other machines
member      `etcd`: one member, with the defaults of the usual etcd images
variables   the environment variables of Bitnami's image
root_user   ETCD_ROOT_PASSWORD
container   the volumes and the address of this container
account     the user under which a program runs
etcdctl     the commands of `etcdctl` that health checks and scripts use
health      the image's own health check
bitnami/    the shell scripts that compose files call in Bitnami's image
"""
