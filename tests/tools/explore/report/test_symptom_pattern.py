"""Patterns for the symptoms of accepted findings."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.tools.explore.report.symptom_pattern import fits, pattern_like, pattern_of


@pytest.mark.parametrize(
    ("symptoms", "pattern"),
    [
        (["total 12500 pid=7 tmp.abc", "total 12500 pid=9 tmp.xyz"], "total 12500 pid=* tmp.*"),
        (["retry retry total 90", "retry total 90"], "** retry total 90"),
    ],
)
def test_only_text_that_varies_is_left_open(symptoms, pattern):
    assert pattern_of(symptoms) == pattern


def test_similar_run_keeps_its_own_result():
    assert pattern_like("total 80 pid=3", "total 90 pid=*") == "total 80 pid=*"


@given(st.lists(st.text("ab1s*.: ", max_size=12), min_size=1, max_size=3))
def test_pattern_fits_each_of_its_symptoms(symptoms):
    assert all(fits(each, pattern_of(symptoms)) for each in symptoms)
