"""The hints of a verification."""

import pytest

from conclave.cluster.backups.verification.check import verify
from conclave.cluster.model.backup import damage_hint
from conclave.cluster.model.errors import BadRequest


def verified(root, name):
    (place := root / "backups").mkdir()
    (place / name).write_bytes(b"content")
    return verify("c", root / "data", str(place), None, root)


def test_snapshot_of_another_tool_gets_the_command_that_checks_it(tmp_path):
    with pytest.raises(BadRequest) as raised:
        verified(tmp_path, "snapshot.db")

    assert f"snapshot status {tmp_path}/backups" in raised.value.hint


def test_hint_for_a_damage_names_the_directory_because_a_new_host_knows_none(tmp_path):
    result = verified(tmp_path, "c-000001-20200101T000000Z-abcdef.db.gz")

    assert {each.arguments for each in damage_hint(result).commands} == {(f"{tmp_path}/backups",)}
