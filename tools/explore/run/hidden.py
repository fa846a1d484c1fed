"""Hides the secrets in a run's result, before a search compares, shortens or reports its texts."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from conclave.tools.explore.model.result import CleanResult, FaultResult, Result, Symptom
from conclave.tools.scenario.secret.hiding import Secrets, hidden_texts

TEXTS: Final = ("text", "output", "hint", "facts", "group")


def hidden_run(run: Result, known: Secrets) -> Result:
    """Return a result without secrets, but with its exact `records`, `mismatch` and `observations`.
    The search needs those, and hides the ones that it reports.

    Args:
        known: the secrets of the scenario.
    """
    secrets = known | run.secrets
    hide = secrets.hide
    hidden = replace(
        run,
        secrets=secrets,
        symptom=run.symptom and _hidden_symptom(run.symptom, secrets),
        failed_retries=[it._replace(output=hide(it.output)) for it in run.failed_retries],
        exits=[it._replace(reason=hide(it.reason), log=(*map(hide, it.log),)) for it in run.exits],
        panics=[hidden_texts(it, hide) for it in run.panics],
        log=tuple(map(hide, run.log)),
        marks=[it._replace(text=hide(it.text)) for it in run.marks],
    )
    if isinstance(hidden, FaultResult):
        hidden.retries = [hidden_texts(it, hide) for it in hidden.retries]
    elif isinstance(hidden, CleanResult):
        hidden.progress = [hidden_texts(it, hide) for it in hidden.progress]
        hidden.stuck = [hidden_texts(it, hide) for it in hidden.stuck]
    return hidden


def _hidden_symptom(symptom: Symptom, secrets: Secrets) -> Symptom:
    texts = {name: it for name, it in symptom._asdict().items() if name in TEXTS and it is not None}
    hidden: dict[str, Any] = {name: secrets.hide(text) for name, text in texts.items()}
    return symptom._replace(**hidden, detail=(*map(secrets.hide, symptom.detail),), secrets=secrets)
