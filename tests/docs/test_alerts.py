"""Prometheus' own tool proves that each shipped alert fires, and is silent while all is well."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

FOLDER = Path(__file__).parents[2] / "docs" / "observability"
RULES = yaml.safe_load((FOLDER / "alerts.yml").read_text())["groups"][0]["rules"]
SYNCS = "etcd_disk_wal_fsync_duration_seconds_bucket"
EXPIRY = "conclave_certificate_expiry_timestamp_seconds"
VERIFIED = "conclave_backup_last_verification_timestamp_seconds"
WELL = {
    'up{job="conclave"}': "1x240",
    'conclave_health{state="healthy"}': "1x240",
    'conclave_health{state="degraded"}': "0x240",
    'conclave_health{state="unavailable"}': "0x240",
    "conclave_has_leader": "1x240",
    "conclave_quorum_up": "2x240",
    "conclave_quorum_needed": "2x240",
    'conclave_node_up{node="n3"}': "1x240",
    "conclave_leader_elections_total": "1x230 2x10",
    'conclave_node_lag_entries{node="n3"}': "900x240",
    'conclave_heartbeat_rtt_seconds{quantile="0.99"}': "0.002x240",
    "conclave_heartbeat_unanswered_ratio": "0x234 1 0x5",
    EXPIRY: f"{31 * 86_400}x240",
    "conclave_backup_failing": "0x234 1x6",
    "conclave_backup_overdue": "0x240",
    "conclave_backup_verification_problems": "0x240",
    VERIFIED: "-86400x240",
    f'{SYNCS}{{le="0.008"}}': "0+10x240",
    f'{SYNCS}{{le="0.512"}}': "0+10x240",
    f'{SYNCS}{{le="+Inf"}}': "0+10x240",
    "etcd_mvcc_db_total_size_in_bytes": "80x240",
    "etcd_server_quota_backend_bytes": "100x240",
    'conclave_node_database_size_bytes{node="n3"}': "70x240",
    'conclave_node_database_quota_bytes{node="n3"}': "100x240",
    "conclave_state_mismatches_total": "0x240",
    'conclave_fault_active{kind="link"}': "0x230 1x10",
}
"""Series of 40 minutes with a sample every 10 s, in promtool's notation."""
NOT_HEALTHY = {'conclave_health{state="healthy"}': "0x240"}
ENDED = dict.fromkeys(WELL, "stale")
CASES: dict[str, tuple[dict[str, str], list[str]]] = {
    "all is well": ({}, []),
    "degraded for a moment": ({'conclave_health{state="healthy"}': "1x236 0x4"}, []),
    "no quota": ({"etcd_server_quota_backend_bytes": "0x240"}, []),
    "all is dead": ({**ENDED, 'up{job="conclave"}': "1 1 0x240"}, ["SupervisorDown"]),
    "nothing is scraped": (ENDED, ["SupervisorDown"]),
    "degraded": ({**NOT_HEALTHY, 'conclave_health{state="degraded"}': "1x240"}, ["Degraded"]),
    "unavailable": (
        {**NOT_HEALTHY, 'conclave_health{state="unavailable"}': "1x240"},
        ["Degraded", "Unavailable"],
    ),
    "alarm": ({'conclave_health_reason{code="alarm"}': "1x240"}, ["WritesRefused"]),
    "went back": ({'conclave_health_reason{code="history-changed"}': "1x240"}, ["HistoryChanged"]),
    "no leader": ({"conclave_has_leader": "0x240"}, ["NoLeader"]),
    "no quorum": ({"conclave_quorum_up": "1x240"}, ["QuorumLost"]),
    "dead node": ({'conclave_node_up{node="n3"}': "0x240"}, ["NodeDown"]),
    "elections": ({"conclave_leader_elections_total": "1+1x240"}, ["ManyElections"]),
    "lag": ({'conclave_node_lag_entries{node="n3"}': "20000x240"}, ["NodeBehind"]),
    "slow link": ({'conclave_heartbeat_rtt_seconds{quantile="0.99"}': "1x240"}, ["SlowHeartbeats"]),
    "loss": ({"conclave_heartbeat_unanswered_ratio": "0.3x240"}, ["UnansweredHeartbeats"]),
    "old certificate": ({EXPIRY: f"{29 * 86_400}x240"}, ["CertificateExpiring"]),
    "failing backups": ({"conclave_backup_failing": "1x240"}, ["BackupFailing"]),
    "old backup": ({"conclave_backup_overdue": "1x240"}, ["BackupOverdue"]),
    "damaged backup": ({"conclave_backup_verification_problems": "1x240"}, ["BackupDamaged"]),
    "locked backup": (
        {'conclave_health_warning{code="backup-not-deleted"}': "1x240"},
        ["BackupNotDeleted"],
    ),
    "unverified": ({VERIFIED: "-200000x240"}, ["BackupUnverified"]),
    "never verified": ({VERIFIED: "stale"}, ["BackupUnverified"]),
    "new schedule": ({VERIFIED: "stale", "conclave_backup_overdue": "_x150 0x90"}, []),
    "no schedule": ({VERIFIED: "stale", "conclave_backup_overdue": "stale"}, []),
    "slow disk": ({f'{SYNCS}{{le="0.008"}}': "0x240"}, ["SlowDisk"]),
    "full": ({"etcd_mvcc_db_total_size_in_bytes": "95x240"}, ["StoreFull"]),
    "near the quota": ({'conclave_node_database_size_bytes{node="n3"}': "85x240"}, ["QuotaNear"]),
    "mixed": ({'conclave_health_warning{code="mixed-versions"}': "1x240"}, ["MixedVersions"]),
    "stuck": ({'conclave_health_warning{code="repair-abandoned"}': "1x240"}, ["RepairAbandoned"]),
    "corrupt": ({"conclave_state_mismatches_total": "0x230 1x10"}, ["StateDiffers"]),
    "old fault": ({'conclave_fault_active{kind="link"}': "1x240"}, ["FaultForgotten"]),
}
"""Series that differ from WELL, and all alerts that fire at the end."""


def promtool(*arguments: str | Path) -> None:
    if not shutil.which("promtool"):
        pytest.skip("needs promtool")
    ran = subprocess.run(["promtool", *arguments], capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_every_alert_has_a_case() -> None:
    fired = {f"Conclave{name}" for _, names in CASES.values() for name in names}

    assert fired == {rule["alert"] for rule in RULES}


def test_exactly_the_expected_alerts_fire(tmp_path: Path) -> None:
    tests = [
        {
            "name": case,
            "interval": "10s",
            "input_series": [{"series": s, "values": v} for s, v in (WELL | changed).items()],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": "40m",
                    "exp_samples": [
                        {"labels": f'{{alertname="Conclave{name}"}}', "value": 1} for name in names
                    ],
                }
            ],
        }
        for case, (changed, names) in CASES.items()
    ]
    rules = {"rule_files": [str(FOLDER / "alerts.yml")], "evaluation_interval": "1m"}
    (tmp_path / "tests.yml").write_text(json.dumps({**rules, "tests": tests}))

    promtool("test", "rules", tmp_path / "tests.yml")


def test_configuration_of_prometheus_is_valid() -> None:
    promtool("check", "config", FOLDER / "prometheus.yml")


def test_rules_are_evaluated_at_each_scrape() -> None:
    """Prometheus' default of a minute would let an outage pass that is longer than `for`."""
    settings = yaml.safe_load((FOLDER / "prometheus.yml").read_text())["global"]

    assert settings["evaluation_interval"] == settings["scrape_interval"]
