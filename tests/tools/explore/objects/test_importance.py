"""A finding names the difference that matters first, and its entry of `accept` keeps its order."""

import pytest

from tests.tools.explore.objects.test_expected import thing
from tests.tools.explore.report.test_accept_objects import symptom_of

READY = {"type": "Ready", "status": "True", "reason": "Up", "message": "all is well"}


def database(*conditions, size=1, label="a", **status):
    status["conditions"] = list(conditions)
    metadata = {"labels": {"tier": label}}
    return thing("Database", "a", metadata=metadata, spec={"size": size}, status=status)


CLEAN = [database(READY, active=1), thing("Service", "z")]
DOWN = READY | {"status": "False", "message": "down"}


@pytest.mark.parametrize(
    ("objects", "title"),
    [
        ([database(DOWN, size=2), thing("ConfigMap", "b")], "Service default/z is missing"),
        ([database(DOWN, size=2), CLEAN[1], thing("Secret", "b")], "Secret default/b is extra"),
        ([database(DOWN, size=2, label="b"), CLEAN[1]], "has a wrong spec.size"),
        ([database(DOWN), CLEAN[1]], "has a wrong status.conditions[type=Ready].status"),
        ([database(READY | {"message": "a"}, active=1, size=1, up=2), CLEAN[1]], "status.up"),
    ],
)
def test_title_names_the_most_important_difference(objects, title):
    symptom = symptom_of(objects, CLEAN)

    assert symptom.text.endswith(f"{title} after step 1")


def test_failure_repeats_if_its_most_important_difference_does():
    first = symptom_of([database(DOWN, size=2, label="b"), CLEAN[1]], CLEAN)

    assert first.repeats(symptom_of([database(READY, size=2), CLEAN[1]], CLEAN))
    assert not first.repeats(symptom_of([database(DOWN, label="b"), CLEAN[1]], CLEAN))


def test_missing_or_extra_condition_is_one_line():
    missing = symptom_of([database()], [database(READY)])
    extra = symptom_of([database(READY)], [database()])

    assert missing.text == "Database default/a lacks the condition Ready after step 1"
    values = 'Ready: status is "True", reason is "Up"'
    assert missing.detail[:-1] == (
        f"Database default/a lacks the condition {values} in the clean runs",
    )
    assert extra.detail[:-1] == (f"Database default/a has an extra condition {values}",)


def test_missing_item_of_any_list_is_one_line():
    web, proxy = {"name": "web"}, {"name": "proxy", "env": [{"name": "A", "value": "1"}]}
    found, clean = (thing("Database", "a", spec={"parts": it}) for it in ([web], [web, proxy]))

    line, _ = symptom_of([found], [clean]).detail

    assert line.startswith("Database default/a lacks spec.parts[name=proxy]: env[name=A].")


def test_text_for_accept_has_each_field_in_the_order_of_released_versions():
    symptom = symptom_of([database(active=1), thing("ConfigMap", "b")], CLEAN)

    fields = (
        f'Database default/a: status.conditions[type=Ready].{key} is absent, but "{READY[key]}"'
        " in the clean runs"
        for key in sorted(READY)
    )
    usual = ["ConfigMap default/b is extra", "Service default/z is missing", *fields]
    assert symptom.facts == "; ".join(usual)
