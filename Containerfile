# podman build --format docker -t conclave . && podman run -p 127.0.0.1:2379-2381:2379-2381 conclave --open-to-network
# `--target nonroot` builds the variant that starts as user 1000.
# BASE is any image with Python 3.11 to 3.14, and its module venv. 3.15 also needs g++ and LevelDB: see docs/install.md.
ARG BASE=docker.io/library/python:3.13-slim

# The dependencies have layers of their own, which outlive a change of the code.
FROM ${BASE} AS dependencies
COPY setup.cfg /source/
RUN python3 -m venv /opt/conclave \
 && python3 -c "import configparser as c; p = c.ConfigParser(); p.read('/source/setup.cfg'); print(p['options']['install_requires'])" > /source/needs.txt \
 && /opt/conclave/bin/pip install --no-cache-dir --requirement /source/needs.txt

FROM dependencies AS without-pip
RUN /opt/conclave/bin/pip uninstall --yes setuptools pip

FROM dependencies AS code
COPY . /source
RUN /opt/conclave/bin/pip install --no-cache-dir --no-deps --root /installed /source

FROM ${BASE} AS common
COPY --from=without-pip /opt/conclave /opt/conclave
COPY tools/image/bitnami /opt/bitnami/scripts/etcd
# One program with the names that it has in the images of etcd and of Bitnami: see tools/image.
RUN mkdir -p /opt/conclave/image /opt/bitnami/etcd/bin \
 && printf '%s\n' '#!/opt/conclave/bin/python' 'from conclave.tools.terminal.prepare import prepare' 'prepare()' \
      'from conclave.tools.image.start import main' 'main()' > /opt/conclave/image/start \
 && chmod -R 755 /opt/conclave/image /opt/bitnami \
 && for name in /opt/conclave/image/conclave /opt/conclave/image/conclave-etcd /opt/conclave/image/health \
      /opt/conclave/image/bitnami-etcd /usr/local/bin/etcd /usr/local/bin/etcdctl \
      /opt/bitnami/etcd/bin/etcd /opt/bitnami/etcd/bin/etcdctl; \
    do ln -s /opt/conclave/image/start "$name"; done \
 && install -d -m 1777 /data /bitnami/etcd
# /dev/shm is the only folder that every engine makes writable in a read-only container.
ENV PATH=/opt/conclave/image:/opt/conclave/bin:$PATH XDG_DATA_HOME=/data XDG_RUNTIME_DIR=/dev/shm
VOLUME /data
WORKDIR /data
EXPOSE 2379-2381
HEALTHCHECK --start-period=30s CMD ["/opt/conclave/image/health"]
ENTRYPOINT ["/opt/conclave/image/start"]
CMD []

# For Kubernetes' restricted profile: no root, and no setuid or setgid file, not even of the base image.
FROM common AS nonroot
RUN find / -xdev -perm /6000 -exec chmod ug-s {} +
ENV HOME=/data
USER 1000:1000
COPY --from=code /installed/opt/conclave /opt/conclave

# The default. The volumes of etcd images often belong to root. The programs leave root where they can: see
# tools/image/account.py. User 1000 owns the setuid file and could rewrite it, so only root may enter its directory.
FROM common
RUN install -d -m 700 /opt/conclave/usual-user \
 && install -o 1000 -g 1000 -m 4510 /usr/bin/env /opt/conclave/usual-user/env
# Root's shells and Pythons run files in $HOME, and every account can write to /data.
ENV HOME=/root
USER 0:1000
COPY --from=code /installed/opt/conclave /opt/conclave
