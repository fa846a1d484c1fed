"""etcd counts the pages that a compaction has freed last only after further commits."""

from conclave import Cluster
from conclave.node.client.etcd_client import EtcdClient
from conclave.transport.tls import ClientFiles
from tests.support.polling import until


def write_until_etcd_counts_free_pages(cluster: Cluster, in_use_bytes_max: int) -> None:
    files = cluster.status()["tls"]
    tls = ClientFiles(cacert=files["cacert"]) if files else None

    def is_counted(endpoint: str) -> bool:
        cluster.kv.put("commit", "")
        with EtcdClient([endpoint], tls=tls) as client:
            return client.status().dbSizeInUse < in_use_bytes_max

    until(lambda: all(map(is_counted, cluster.endpoints)), deadline_s=60)
