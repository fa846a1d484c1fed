"""The invariants of a connection. None of them knows which event has happened."""

import time
from collections.abc import Callable

from tests.sequences.operations.connected import verdicts
from tests.sequences.operations.connected.backups import DIRECTORY, Backups
from tests.sequences.operations.connected.history import document_in
from tests.sequences.operations.connected.user import BACKUP_KEEP, User
from tests.sequences.operations.connected.verdicts import accused_in, named_in, names
from tests.sequences.operations.shell import WORK, Violation
from tests.support.polling import pauses

CERTIFICATE_DELAY_S = 60
"""The reference allows this much until a member's new certificate shows."""
LOGIN_DELAY_S = 30
"""And this much until a rejected password is tried again."""
DAY_S = 86_400


class Checks:
    def __init__(self, user: User, backups: Backups) -> None:
        self._user, self._etcd, self._shell, self._backups = user, user.etcd, user.shell, backups
        self._incidents: list[dict] = []
        self._was_locked_out = False
        self._events: set[str] = set()
        self._failed: list[Callable[[], str]] = []

    def check(self) -> None:
        """Check the connection against the state that the etcd is in."""
        self._eventually(self._error_in_health, LOGIN_DELAY_S * self._was_locked_out)
        self._was_locked_out = not self._etcd.accepts_password
        self._check_settings()
        self._eventually(self._error_in_backups)
        self._eventually(self._error_in_alerts)
        if self._etcd.setup.login == "certificate":
            self._eventually(self._error_in_expiry, CERTIFICATE_DELAY_S)
        self._user.get()
        if self._etcd.different:
            self._user.diagnose()

    def check_records(self) -> None:
        """Check what the supervisor has recorded since the cluster was last healthy."""
        lines = self._shell.query("conclave events -c prod -n 10000").output.splitlines()
        for line in (line for line in lines if line not in self._events):
            for member in verdicts.accused_in_event(line) - names(self._etcd.suspects):
                self._shell.report(f"an event accuses the healthy member {member}\n{line}")
        self._events.update(lines)
        before = self._incidents
        self._incidents = self._document("diagnose --since 1h").get("incidents") or []
        for lost in verdicts.lost_incidents(before, self._incidents)[:1]:
            self._shell.report(f"an incident is lost: {lost['began']} {lost['summary']}")

    def _eventually(self, find_error: Callable[[], str], delay_s: int = 0) -> None:
        """A check that has failed is left out from then on, because it would wait each time."""
        if find_error in self._failed:
            return
        began = time.monotonic()
        for pause_s in pauses(self._shell.timeout_s + delay_s):
            if not (error := find_error()):
                break
            time.sleep(4 * pause_s)  # each look starts a process
        if (waited_s := round(time.monotonic() - began)) > 1:
            self._shell.script.append(f"sleep {waited_s}  # {find_error.__name__.split('_')[-1]}")
        if error:
            self._failed.append(find_error)
            self._shell.report(error)

    def _document(self, command: str) -> dict:
        return document_in(self._shell.query(f"conclave {command} -c prod --json").output)

    def _series(self) -> dict[str, float]:
        return verdicts.series_in(self._shell.query("conclave metrics -c prod").output)

    def _error_in_health(self) -> str:
        etcd, health = self._etcd, self._document("health")
        self._user.check_accusations(health, "health")
        state, faulty = health.get("state"), names(etcd.stopped | etcd.different)
        members = {each["name"] for each in health.get("members", ())}
        if state == "healthy" and not faulty and members == names(etcd.members):
            return ""
        report = self._shell.query("conclave health -c prod").output
        self._user.obey(report, "conclave health -c prod")
        if etcd.is_restored and ("", "history-changed") in verdicts.findings_in(health):
            accepted = self._shell.run("conclave connect prod --accept-data-loss")
            etcd.is_restored = accepted.code != 0
        if state is None:
            error = "health gives no result"
        elif not etcd.has_quorum:
            error = "" if state == "unavailable" else "health misses the loss of the quorum"
        elif not etcd.is_usable:
            error = ""
        elif missed := names(etcd.different) - accused_in(health):
            error = f"health does not say that {min(missed)} differs"
        elif named_in(health) != faulty or state != ("degraded" if faulty else "healthy"):
            error = f"health is wrong: the faulty members are {sorted(faulty)}"
        elif members != names(etcd.members):
            error = f"health lists the members {sorted(members)}"
        else:
            error = ""
        return error and f"{error}\n{report}"

    def _check_settings(self) -> None:
        status, setup = self._document("status"), self._etcd.setup
        schedule = status.get("backups") or {}
        found = [schedule.get(key) for key in ("every_ms", "keep", "directory")]
        if found != [1000 * setup.backup_every_s, BACKUP_KEEP, str(WORK / DIRECTORY)]:
            raise Violation(f"the backup schedule is lost: {found}")
        if not status["connection"]["maintenance"]:
            raise Violation("the permission for maintenance is lost")
        if setup.is_attached and self._shell.query('kill -0 "$(< unit.pid)"').code:
            raise Violation("the supervisor has left its unit")

    def _error_in_backups(self) -> str:
        if self._backups.has_all_writes():
            return ""
        if self._etcd.is_usable:
            return "no backup has the last write, although a majority serves it"
        series = self._series()
        has_alert = any(series.get(name) for name in verdicts.BACKUP_ALERTS)
        return "" if has_alert else "no backup has the last write, and no alert fires"

    def _error_in_alerts(self) -> str:
        etcd, series = self._etcd, self._series()
        if missing := {*verdicts.BACKUP_ALERTS, verdicts.HEALTHY} - series.keys():
            return f"no alert can fire without {sorted(missing)}"
        if (etcd.stopped or etcd.different) and series[verdicts.HEALTHY]:
            return "a member is faulty, and no alert fires"
        firing = [name for name in verdicts.BACKUP_ALERTS if series[name]] * etcd.is_usable
        firing += [verdicts.HEALTHY] * (etcd.is_healthy and not series[verdicts.HEALTHY])
        return f"an alert fires without a reason: {firing}" if firing else ""

    def _error_in_expiry(self) -> str:
        times = [at for name, at in self._series().items() if name.startswith(verdicts.EXPIRY)]
        days = round((min(times) - time.time()) / DAY_S) if times else None
        right = self._etcd.certificate_days
        return "" if days == right else f"a certificate has {right} days left, the metric {days}"
