"""A small client of the Kubernetes API: JSON over HTTPS."""

from __future__ import annotations

import json
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

CALL_S = 60.0
"""As long as the API server itself takes for a request."""
PATCH = "application/merge-patch+json"

Document = dict[str, Any]


class Refused(Exception):
    """An answer other than success."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


class KubeClient:
    """One connection for each request: nothing here is fast, and threads may share it."""

    def __init__(self, port: int, token: str, ca: Path) -> None:
        self.url = f"https://127.0.0.1:{port}"
        self._port = port
        self._headers = {"Authorization": f"Bearer {token}"}
        self._tls = ssl.create_default_context(cafile=str(ca))

    def get(self, path: str) -> Document:
        return self._ask("GET", path)

    def names(self, path: str) -> list[str]:
        return [item["metadata"]["name"] for item in self.get(path)["items"]]

    def create(self, path: str, name: str, **content: Any) -> Document:
        return self._ask("POST", path, {"metadata": {"name": name}, **content})

    def patch(self, path: str, **content: Any) -> Document:
        return self._ask("PATCH", path, content, PATCH)

    def delete(self, path: str) -> Document:
        return self._ask("DELETE", path, {"propagationPolicy": "Background"})

    def text(self, path: str) -> tuple[int, str]:
        """Status and body of a plain-text page; 0 if there is no answer."""
        try:
            with self._response("GET", path) as response:
                return response.status, response.read().decode()
        except OSError:
            return 0, ""

    def watch(self, path: str, revision: str) -> Iterator[Document]:
        with self._response("GET", f"{path}?watch=1&resourceVersion={revision}") as response:
            yield from map(json.loads, response)

    def _ask(
        self,
        method: str,
        path: str,
        content: Document | None = None,
        kind: str = "application/json",
    ) -> Document:
        body = None if content is None else json.dumps(content)
        # As client-go does. The API server responds with 429 while it rebuilds a watch cache.
        for _ in range(10):
            with self._response(method, path, body, {"Content-Type": kind}) as response:
                answer: Document = json.load(response)
            if response.status != 429:
                break
            time.sleep(float(response.getheader("Retry-After", "1")))
        if response.status >= 300:
            raise Refused(response.status, answer["message"])
        return answer

    @contextmanager
    def _response(
        self, method: str, path: str, body: str | None = None, headers: dict[str, str] | None = None
    ) -> Iterator[HTTPResponse]:
        connection = HTTPSConnection("127.0.0.1", self._port, timeout=CALL_S, context=self._tls)
        try:
            connection.request(method, path, body, self._headers | (headers or {}))
            yield connection.getresponse()
        finally:
            connection.close()
