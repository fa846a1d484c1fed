"""Loads botocore's descriptions of the APIs, also after the installation was replaced."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from functools import cache
from typing import Any, Final

from botocore.exceptions import DataNotFoundError
from botocore.loaders import Loader

from conclave.cluster.host.kept_code import BOTOCORE_DATA, BOTOCORE_SERVICES, KEPT

DECODERS: Final[dict[str, Callable[[bytes], bytes]]] = {".json": bytes, ".json.gz": gzip.decompress}


@cache
def loader() -> Loader:
    """All sessions share it, because it caches the parsed files."""
    return _KeptLoader() if f"{BOTOCORE_DATA}/endpoints.json" in KEPT.files else Loader()


class _KeptLoader(Loader):  # type: ignore[misc]
    def list_available_services(self, type_name: str) -> list[str]:
        return sorted(BOTOCORE_SERVICES)

    def list_api_versions(self, service_name: str, type_name: str) -> list[str]:
        folder = f"{BOTOCORE_DATA}/{service_name}/"
        return sorted({each.split("/")[-2] for each in KEPT.files if each.startswith(folder)})

    def load_data_with_path(self, name: str) -> tuple[Any, str]:
        return _kept(name), f"{self.BUILTIN_DATA_PATH}/{name}"


@cache
def _kept(name: str) -> Any:
    for suffix, decode in DECODERS.items():
        if (file := f"{BOTOCORE_DATA}/{name}{suffix}") in KEPT.files:
            return json.loads(decode(KEPT.read(file)))
    raise DataNotFoundError(data_path=name)
