"""The entry points that installed scripts call: `conclave` and `conclave-etcd`."""

from conclave.tools.cli.__main__ import main as conclave
from conclave.tools.etcd.__main__ import main as conclave_etcd

__all__ = ["conclave", "conclave_etcd"]
