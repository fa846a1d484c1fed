"""Former names of etcd's flags. Test fixtures of many releases pass them, etcd 3.7 refuses them."""

from __future__ import annotations

from typing import Final

FORMER_NAMES: Final = {
    **{
        f"experimental-{name}": name
        for name in (
            "backend-bbolt-freelist-type",
            "bootstrap-defrag-threshold-megabytes",
            "compact-hash-check-time",
            "compaction-batch-limit",
            "compaction-sleep-interval",
            "corrupt-check-time",
            "distributed-tracing-address",
            "distributed-tracing-instance-id",
            "distributed-tracing-sampling-rate",
            "distributed-tracing-service-name",
            "downgrade-check-time",
            "enable-distributed-tracing",
            "max-learners",
            "memory-mlock",
            "peer-skip-client-san-verification",
            "snapshot-catchup-entries",
            "warning-apply-duration",
            "warning-unary-request-duration",
            "watch-progress-notify-interval",
        )
    },
    "experimental-snapshot-catch-up-entries": "snapshot-catchup-entries",
    "log-output": "log-outputs",
}
"""Former name → current name."""
