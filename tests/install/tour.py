"""A tour of a cluster with the data of all earlier tours, through the parts that need libraries."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Self

import psutil

from tests.install import names
from tests.install.environment import Environment, Failed, run, variables_of_user
from tests.support.terminal import Terminal

COMMAND_S = 300.0
"""Only ends a hang, also on a busy machine."""
DRILL = """
workload: {rate: 50/s, linearizable: 20/s, serializable: 10/s, timeout: 5s}
steady: {for: 0s, operations_min: 1/s, patience: 1m}
steps: [{sleep: 500ms}, {pause: {nodes: any-follower, for: 100ms}}]
"""


class Tour:
    """`up`, `put`, `kill leader`, `get` and `down` with one data directory for all environments."""

    def __init__(self, home: Path) -> None:
        """Keep data, sockets and settings below `home`."""
        self.home = home
        self.variables = {
            "HOME": str(home),
            "XDG_CONFIG_HOME": str(home / "config"),
            "XDG_DATA_HOME": str(home / "data"),
            "XDG_RUNTIME_DIR": str(home / "run"),
        }
        self._written: list[str] = []

    def __enter__(self) -> Self:
        (self.home / "run").mkdir(parents=True, mode=0o700)
        return self

    def __exit__(self, *_: object) -> None:
        self._end_processes()

    def take(self, environment: Environment, *, whole: bool) -> str:
        """Take the tour; returns what was done, in words.

        Args:
            whole: also doctor, a service, a drill and top.

        Raises:
            Failed: Python lacks a name, a command failed, a key is lost, or a process is left.
        """
        (package,) = environment.path.glob("lib/python*/site-packages/conclave")
        names.check(environment.program("python"), package)
        key = f"tour-{len(self._written)}"
        try:
            self._conclave(environment, "up", "--ports", "auto", "--timeout", "90s")
            for earlier in self._written:
                self._expect(environment, earlier)
            self._conclave(environment, "kv", "put", key, f"value of {key}")
            self._written.append(key)
            self._conclave(environment, "kill", "leader")
            self._expect(environment, key)
            self._replace_zygote(environment)
            if whole:
                self._conclave(environment, "doctor")
                self._run_service_and_drill(environment)
                self._look_at_top(environment)
            self._conclave(environment, "down")
        finally:
            left = self._end_processes()
        if left:
            raise Failed(f"conclave down left processes: {', '.join(left)}")
        more = "doctor, service, drill, top, " if whole else ""
        return f"up, {len(self._written) - 1} earlier keys, put, kill, restart, {more}down"

    def _replace_zygote(self, environment: Environment) -> None:
        status = json.loads(self._conclave(environment, "status", "--json"))
        psutil.Process(status["supervisor"]["zygote_pid"]).kill()
        self._conclave(environment, "restart", "n2")

    def _run_service_and_drill(self, environment: Environment) -> None:
        self._conclave(environment, "start", "down")  # no drill begins beside a dead node
        python = environment.program("python")
        served = f"{python} -m http.server {{port}}"
        self._conclave(environment, "service", "add", "web", "--run", served)
        (self.home / "short.yaml").write_text(DRILL)
        text = self._conclave(environment, "drill", "run", "short.yaml")
        if "PASSED" not in text:
            raise Failed(f"the drill did not pass:\n{text}")
        self._conclave(environment, "service", "rm", "web")

    def _look_at_top(self, environment: Environment) -> None:
        terminal = Terminal(
            "top",
            command=(str(environment.program("conclave")),),
            environment=variables_of_user(self.variables),
        )
        try:
            terminal.read_until("running")
        except AssertionError as error:
            raise Failed(f"conclave top: {error}") from error
        terminal.answer("q")
        if code := terminal.close():
            raise Failed(f"conclave top: exit code {code}")

    def _expect(self, environment: Environment, key: str) -> None:
        found = self._conclave(environment, "kv", "get", key, "--print-value-only").strip()
        if found != f"value of {key}":
            raise Failed(f"conclave kv get {key} printed {found!r}")

    def _conclave(self, environment: Environment, *arguments: str) -> str:
        return run(
            [environment.program("conclave"), *arguments],
            timeout_s=COMMAND_S,
            directory=self.home,
            variables=self.variables,
        )

    def _end_processes(self) -> list[str]:
        """Kill what still runs of this tour's clusters; returns their names."""
        left = []
        for process in psutil.process_iter():
            try:
                if process.environ().get("XDG_RUNTIME_DIR") == self.variables["XDG_RUNTIME_DIR"]:
                    left.append(process.name())
                    process.kill()
            except psutil.Error:
                continue
        return left
