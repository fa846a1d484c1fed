# Runs Kubernetes' tests of its etcd storage. Each test starts SERVER in place of an embedded etcd.
#
#     make -C tests/kubernetes storage-tests [SERVER=PATH] [PACKAGES=etcd3] [RUN=PATTERN]
#
# With the path of etcd as SERVER, a run shows whether a failure is specific to conclave.

ROOT := $(abspath ../..)
SERVER ?= $(ROOT)/.venv/bin/conclave-etcd
PACKAGES ?= etcd3 storagebackend/factory cacher
RUN ?= .

# The build flags are those of Kubernetes' programs, so that both share Go's build cache.
# The packages run one at a time, because many tests have short time limits.
.PHONY: storage-tests
storage-tests:
	CGO_ENABLED=0 STORAGE_SERVER=$(abspath $(SERVER)) \
		go test -buildvcs=false -gcflags=all=-dwarf=false -vet=off -count=1 -p=1 -timeout=30m \
		-run='$(RUN)' $(TEST_FLAGS) $(PACKAGES:%=k8s.io/apiserver/pkg/storage/%)
