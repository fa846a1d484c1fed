"""Of a Helm release, only the state of the newest revision is compared."""

import pytest

from tests.tools.explore.objects.test_expected import NUMBERS, differences, taught, thing

TITLE = "Secret default/sh.helm.release.v1.db.v*"


def revision(number, status="deployed", release="db", kind="Secret"):
    labels = {"status": status, "version": str(number), "modifiedAt": str(next(NUMBERS))}
    name, data = f"sh.helm.release.v1.{release}.v{number}", {"release": str(next(NUMBERS))}
    return thing(kind, name, metadata={"labels": labels}, data=data)


@pytest.mark.parametrize("kind", ["Secret", "ConfigMap"])
def test_upgrade_that_succeeds_after_a_rollback_equals_a_clean_one(kind):
    found = revision(10, kind=kind), revision(9, "failed", kind=kind)

    assert differences(taught([revision(2, kind=kind)]), *found) == []


def test_upgrade_that_stays_pending_differs():
    assert differences(taught([revision(2)]), revision(1), revision(2, "pending-upgrade")) == [
        f'{TITLE}: metadata.labels.status is "pending-upgrade", but "deployed" in the clean runs'
    ]


def test_leftover_release_is_extra():
    other = revision(5, release="web")

    assert differences(taught([other]), other, revision(1, "superseded")) == [f"{TITLE} is extra"]
