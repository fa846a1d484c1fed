"""Whole searches in memory compare the objects after a fault with those of the clean runs."""

import secrets
from base64 import b64encode
from itertools import count

from tests.support.explored_plane import only_finding
from tests.tools.explore.memory_plane import document_of, search_in_memory


def create(objects):
    objects.create(document_of("configmaps", "mine", data={"size": "1"}))


def new_password():
    return {"data": {"password": b64encode(secrets.token_hex().encode()).decode()}}


def test_secrets_with_different_passwords_are_a_finding_in_spite_of_their_masks(tmp_path):
    def controller(api):
        password = new_password()
        for name in ("client", "server"):
            if not api.get("secrets", name):
                api.create("secrets", document_of("secrets", name) | password)
        api.follow(["configmaps"], lambda: api.list("configmaps"))

    only = ["crash at app create secrets/default/client"]
    report = search_in_memory(tmp_path, controller, [create], only=only, recovery="5s")

    finding = only_finding(report)
    assert [each.clean for each in finding.differences] == [
        "equal to Secret default/client data.password"
    ]
    assert finding.waited_ms >= 5_000


def test_masks_do_not_hide_a_missed_rollout_a_new_password_or_a_replaced_claim(tmp_path):
    minutes = count()

    def rollout():
        annotations = {"restartedAt": f"2001-09-09T01:{next(minutes):02}:00Z"}
        pod = {"metadata": {"annotations": annotations}, "spec": {"containers": [{"name": "web"}]}}
        return {"spec": {"replicas": 0, "template": pod}}

    def controller(api):
        api.patch("secrets", "login", new_password())
        api.delete("persistentvolumeclaims", "data")
        api.create("persistentvolumeclaims", {"metadata": {"name": "data"}})
        at_start = api.list("configmaps")

        def restart_after_change():
            if api.list("configmaps") != at_start:
                api.patch("deployments", "web", rollout())

        api.follow(["configmaps"], restart_after_change)

    setup = document_of("secrets", "login"), document_of("deployments", "web") | rollout()
    report = search_in_memory(
        tmp_path, controller, [create], setup=setup, only=["down at app step 1"], recovery="5s"
    )

    assert [each.summary for each in only_finding(report).differences] == [
        "Deployment default/web keeps its old spec.template.metadata.annotations.restartedAt",
        "PersistentVolumeClaim default/data is replaced",
        "Secret default/login has a new data.password",
    ]
