"""Which of several equal pods came first is not a difference."""

import pytest

from tests.tools.explore.objects.test_expected import differences, taught, thing


def database(status, selects=None, primary=None, claims=(0, 1, 2), **more):
    pods = [
        thing(
            "Pod",
            f"db-{number}",
            metadata={"labels": {"role": "primary" if number == primary else "replica"}},
            spec={"claim": f"data-db-{claim}"},
        )
        for number, claim in enumerate(claims)
    ]
    service = thing("Service", "db", spec={"selector": {"pod": selects}})
    members = thing("ConfigMap", "db", data={"members": "db-0.db,db-1.db,db-2.db"})
    return [*pods, service, members, thing("Database", "db", status=status, **more)]


def roles(*names):
    return {"members": [{"name": f"db-{at}", "role": role} for at, role in enumerate(names)]}


@pytest.mark.parametrize(
    ("clean", "found"),
    [
        (database({"first": "db-0"}), database({"first": "db-2"})),
        (database({"ready": "db-0, db-1, db-2"}), database({"ready": "db-1, db-2, db-0"})),
        (database({"first": "db-0"}, "db-0", 0), database({"first": "db-1"}, "db-1", 1)),
        (database(roles("leader", "voter")), database(roles("voter", "leader"))),
    ],
)
def test_equal_pods_may_change_places(clean, found):
    assert differences(taught(clean), *found) == []


@pytest.mark.parametrize(
    ("clean", "found"),
    [
        (database({"first": "db-0"}, "db-0"), database({"first": "db-1"}, "db-0")),
        (database({"first": "db-0"}, "db-0"), database({"first": "db-1"}, "db-2")),
        (database({"first": "db-0"}, primary=0), database({"first": "db-1"}, primary=2)),
        (database({"first": "db-0"}, primary=0), database({"first": "db-1"}, primary=0)),
        (database({"first": "db-0"}, primary=0), database({"first": "db-0"}, primary=1)),
        (database({"ready": "db-0, db-1"}), database({"ready": "db-0, db-0"})),
        (database({"first": "db-0"}), database({"first": "db-3"})),
        (database({"first": "db-0"}), database({"first": "db-1", "phase": "Failed"})),
        (database({}), database({}, claims=(1, 0, 2))),
        (database(roles("leader", "voter")), database(roles("voter", "voter"))),
    ],
    ids=[
        "old-selector",
        "other-selector",
        "other-label",
        "old-label",
        "old-status",
        "twice",
        "no-such-pod",
        "other-field",
        "crossed-claims",
        "no-leader",
    ],
)
def test_objects_that_disagree_on_the_order_differ(clean, found):
    assert differences(taught(clean), *found)
