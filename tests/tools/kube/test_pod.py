"""What a fake node does with a pod, step by step until the pod is gone."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.tools.kube.api import conditions_of
from conclave.tools.kube.fake_nodes.node import node_address, timestamp
from conclave.tools.kube.fake_nodes.pod import (
    Evict,
    Look,
    Remove,
    Report,
    lost_action,
    needs,
    next_action,
    warnings,
)
from conclave.tools.kube.fake_nodes.pod_status import exited_status

START = datetime(2026, 1, 1, tzinfo=UTC)
ADDRESS = "198.18.0.7"
WEB = {"name": "web", "image": "nginx"}
SETUP = {"name": "setup", "image": "busybox"}
SIDECAR = {"name": "side", "image": "envoy", "restartPolicy": "Always"}


class Pod:
    """A pod on a fake node, with a clock of its own."""

    def __init__(self, annotations=None, **spec):
        self.object = {
            "metadata": {"name": "web-1"},
            "spec": {"nodeName": "fake-1", "containers": [WEB], **spec},
            "status": {"phase": "Pending"},
        }
        self.now, self.found = START, {}
        self.at_once = False
        self.history = []
        """Seconds since the start, and `summary`, for each report."""
        self.annotate(annotations or {})

    @property
    def status(self):
        return self.object["status"]

    @property
    def container(self):
        return self.status["containerStatuses"][0]

    @property
    def warnings(self):
        return [": ".join(each) for each in warnings(self.object, self.found)]

    def holds(self, kind):
        return conditions_of(self.object)[kind]["status"] == "True"

    def annotate(self, texts):
        self.object["metadata"]["annotations"] = {f"conclave/{k}": v for k, v in texts.items()}

    def delete(self, grace_s=30):
        end = timestamp(self.now + timedelta(seconds=grace_s))
        self.object["metadata"] |= {"deletionTimestamp": end, "deletionGracePeriodSeconds": grace_s}
        return self

    def action(self, **options):
        found = {
            each.path: self.found[each.path]
            for each in needs(self.object)
            if each.path in self.found
        }
        return next_action(self.object, ADDRESS, self.now, found, **options)

    def patch(self, status, manager="", fields=None):
        """As the API server: conditions are merged by their type."""
        known = conditions_of(self.object)
        for each in status.get("conditions", ()):
            known[each["type"]] = known.get(each["type"], {}) | each
        self.object["status"] |= status | {"conditions": [*known.values()]}
        owner = {"manager": manager, "fieldsV1": {"f:status": fields}}
        self.object["metadata"]["managedFields"] = [owner] if manager else []

    def run(self, seconds=0):
        """Let the node work for some time."""
        end = self.now + timedelta(seconds=seconds)
        for _ in range(200):
            match self.action(at_once=self.at_once):
                case Report(status):
                    self.patch(status)
                    self.history.append(((self.now - START).total_seconds(), self.summary()))
                case Look(at) if at <= end:
                    self.now = at
                case _:
                    self.now = end
                    return self
        raise AssertionError(f"the node does not come to rest: {self.history[-5:]}")

    def summary(self):
        """The phase, and for each container `running`, its exit code, or why it waits."""
        fields = ("initContainerStatuses", "containerStatuses")
        states = [each["state"] for field in fields for each in self.status.get(field, ())]
        words = [
            (each.get("waiting") or {}).get("reason")
            or (each.get("terminated") or {}).get("exitCode", "running")
            for each in states
        ]
        return " ".join(map(str, [self.status["phase"], *words]))


def test_bound_pod_runs_and_is_ready():
    pod = Pod().run(3_600)

    assert pod.history == [(0, "Running running")]
    assert (pod.status["podIP"], pod.status["hostIP"]) == (ADDRESS, node_address("fake-1"))
    assert pod.holds("Ready")
    assert pod.warnings == []


@pytest.mark.parametrize(("annotations", "seconds"), [({}, 0), ({"exit-after": "5s"}, 5)])
def test_pod_at_once_takes_only_the_time_of_its_annotations(annotations, seconds):
    slow = {"readinessProbe": {"initialDelaySeconds": 30}}
    slow["lifecycle"] = {hook: {"sleep": {"seconds": 9}} for hook in ("postStart", "preStop")}
    job = Pod(annotations, containers=[WEB], initContainers=[SETUP], restartPolicy="Never")
    server = Pod(containers=[WEB | slow])
    job.at_once = server.at_once = True

    assert job.run(60).history[-1] == (seconds, "Succeeded 0 0")
    assert server.run().holds("Ready")
    assert server.delete().run().history[-1] == (0, "Succeeded 0")


@pytest.mark.parametrize("empty", [None, []])
def test_optional_lists_may_be_null_or_empty(empty):
    lists = ("env", "envFrom", "ports", "volumeDevices", "restartPolicyRules")
    mounts = {"volumeMounts": [{"name": "a"}, {"name": "b"}]}
    source = {"name": "settings", "items": empty}
    volumes = [
        {"name": "a", "configMap": source, "ephemeral": None},
        {"name": "b", "projected": {"sources": empty}},
    ]
    pod = Pod(
        containers=[WEB | dict.fromkeys(lists, empty) | mounts, SETUP | {"volumeMounts": empty}],
        volumes=volumes,
        **dict.fromkeys(("initContainers", "ephemeralContainers", "readinessGates"), empty),
    )
    pod.found = {"configmaps/settings": {"data": None}}

    assert pod.run().holds("Ready")
    assert pod.warnings == []


def test_pod_on_the_network_of_its_node_has_that_address():
    assert Pod(hostNetwork=True).run().status["podIP"] == node_address("fake-1")


def test_pod_starts_after_its_time():
    pod = Pod({"start-after": "5s"}).run(4)
    assert "podIP" not in pod.status

    assert pod.run(1).history == [(0, "Pending ContainerCreating"), (5, "Running running")]


def test_containers_start_in_their_order_and_sidecars_end_with_the_pod():
    pod = Pod(restartPolicy="Never", initContainers=[SETUP, SIDECAR, SETUP | {"name": "more"}])
    assert not pod.run().holds("Initialized")

    assert pod.run(60).history == [
        (0, "Pending running PodInitializing PodInitializing PodInitializing"),
        (1, "Pending 0 running running PodInitializing"),
        (2, "Running 0 running 0 running"),
        (4, "Succeeded 0 0 0 0"),
    ]
    assert pod.holds("Initialized")
    assert not pod.holds("Ready")
    assert not pod.status["initContainerStatuses"][1]["started"]


@pytest.mark.parametrize(
    ("policy", "summary"),
    [("Never", "Failed 3 PodInitializing"), ("Always", "Pending CrashLoopBackOff PodInitializing")],
)
def test_init_container_that_fails_keeps_the_app_from_starting(policy, summary):
    pod = Pod({"init-exit-code": "3"}, restartPolicy=policy, initContainers=[SETUP]).run(5)

    assert pod.summary() == summary
    assert not pod.holds("Initialized")


def test_probes_pass_after_their_initial_delays():
    sidecar = SIDECAR | {"startupProbe": {"initialDelaySeconds": 3}}
    spec = {
        "initContainers": [sidecar],
        "containers": [WEB | {"readinessProbe": {"initialDelaySeconds": 5}}],
    }
    pod = Pod(**spec)

    assert pod.run(2).summary() == "Pending running PodInitializing"
    assert not pod.run(5).holds("Ready")
    assert pod.run(1).holds("Ready")
    assert Pod({"ready": "true"}, **spec).run().holds("Ready")


def test_container_is_not_ready_while_its_first_hook_sleeps():
    pod = Pod(containers=[WEB | {"lifecycle": {"postStart": {"sleep": {"seconds": 5}}}}])

    assert not pod.run(4).holds("Ready")
    assert pod.run(1).holds("Ready")


@pytest.mark.parametrize("probe", ["startupProbe", "readinessProbe"])
@pytest.mark.parametrize("action", ["httpGet", "tcpSocket"])
@pytest.mark.parametrize(("port", "passes"), [("http", True), (81, True), ("htpp", False)])
def test_probe_needs_the_port_that_it_names(probe, action, port, passes):
    ports = [{"name": "http", "containerPort": 80}]

    pod = Pod(containers=[WEB | {"ports": ports, probe: {action: {"port": port}}}]).run(60)

    assert pod.holds("Ready") is passes
    assert ['no port named "htpp"' in each for each in pod.warnings] == [True] * (not passes)


@pytest.mark.parametrize(
    "image",
    ["web:", ":1.0", "Web", "web:<nil>", "/web", "a//b", "${IMAGE}", "web:1+2", "web@sha256:12"],
)
def test_container_waits_until_its_image_has_a_valid_name(image):
    pod = Pod(containers=[WEB | {"image": image}]).run(60)
    assert pod.summary() == "Pending InvalidImageName"
    assert pod.warnings[0].startswith(f'InspectFailed: "{image}" is not a valid image name')

    pod.object["spec"]["containers"] = [WEB]

    assert pod.run().holds("Ready")


@pytest.mark.parametrize(
    ("image", "identity"),
    [
        ("a__b/c--d.e:V1.0_rc-1", "a__b/c--d.e@sha256:"),
        ("Example.com:5000/team/web", "Example.com:5000/team/web@sha256:"),
        ("[::1]:5000/web:1", "[::1]:5000/web@sha256:"),
        (f"web:1@sha256:{'0' * 64}", f"web@sha256:{'0' * 64}"),
    ],
)
def test_image_with_a_valid_name_runs_and_has_a_digest(image, identity):
    assert Pod(containers=[WEB | {"image": image}]).run().container["imageID"].startswith(identity)


@pytest.mark.parametrize(
    ("own", "summary"),
    [
        ({}, "Running running"),
        ({"runAsUser": 0}, "Pending CreateContainerConfigError"),
        ({"runAsUser": 0, "runAsNonRoot": False}, "Running running"),
    ],
)
def test_root_is_refused_where_the_pod_forbids_it(own, summary):
    context = {"runAsNonRoot": True, "runAsUser": 1_000}

    pod = Pod(securityContext=context, containers=[WEB | {"securityContext": own}])

    assert pod.run(60).summary() == summary


def test_each_run_of_a_container_has_its_own_id():
    one, other = Pod({"exit-after": "5s"}), Pod()
    other.object["metadata"]["uid"] = "other"
    first = one.run().container["containerID"]

    one.run(5)

    assert one.container["lastState"]["terminated"]["containerID"] == first
    assert len({first, one.container["containerID"], other.run().container["containerID"]}) == 3


def test_crash_loop_backs_off_as_a_kubelet_does():
    pod = Pod({"exit-after": "1s", "exit-code": "3"}).run(80)

    starts = [at for at, summary in pod.history if summary == "Running running"]
    assert starts == [0, 1, 12, 33, 74]  # 1 s of work, and pauses of 0, 10, 20 and 40 s
    assert pod.summary() == "Running CrashLoopBackOff"
    assert pod.container["restartCount"] == 4
    assert pod.container["lastState"]["terminated"]["exitCode"] == 3
    assert not pod.holds("Ready")
    assert pod.warnings == ["BackOff: Back-off restarting failed container web"]


@pytest.mark.parametrize(
    ("policy", "own", "code", "phase"),
    [
        ("Never", {}, "7", "Failed"),
        ("Never", {}, "0", "Succeeded"),
        ("OnFailure", {}, "7", "Running"),
        ("OnFailure", {"restartPolicy": "Never"}, "7", "Failed"),
        (
            "Never",
            {"restartPolicyRules": [{"exitCodes": {"operator": "In", "values": [7]}}]},
            "7",
            "Running",
        ),
    ],
)
def test_exit_code_and_restart_policy_decide_how_a_job_ends(policy, own, code, phase):
    pod = Pod({"exit-code": code}, restartPolicy=policy, containers=[WEB | own]).run(5)

    assert pod.status["phase"] == phase
    assert not [each for each in pod.warnings if "exit-code" in each]


def restarting_all(*codes):
    rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": codes}}
    return WEB | {"restartPolicy": "Never", "restartPolicyRules": [rule]}


def test_rule_restarts_all_containers_in_their_order():
    containers = {"initContainers": [SETUP, SIDECAR], "containers": [restarting_all(7)]}
    pod = Pod(restartPolicy="Always", **containers).run(2)
    pod.history.clear()

    pod.patch(exited_status(pod.object, pod.now, 7))
    pod.run(1)

    waits = "RestartingAllContainers"
    assert [words for _, words in pod.history] == [
        f"Running {waits} {waits} {waits}",
        f"Running running {waits} {waits}",
        "Running 0 running running",
    ]
    statuses = [*pod.status["initContainerStatuses"], pod.container]
    assert [each["restartCount"] for each in statuses] == [1, 1, 1]
    assert [each["lastState"]["terminated"]["exitCode"] for each in statuses] == [0, 137, 7]


@pytest.mark.parametrize(("code", "phase", "restarts"), [("7", "Running", 2), ("8", "Failed", 0)])
def test_restart_of_all_containers_needs_its_exit_code_and_backs_off(code, phase, restarts):
    annotations = {"exit-after": "0s", "exit-code": code}
    pod = Pod(annotations, initContainers=[SIDECAR], containers=[restarting_all(7)]).run(20)

    assert pod.status["phase"] == phase
    assert pod.status["initContainerStatuses"][0]["restartCount"] == restarts


def test_failure_by_command_restarts_only_the_app():
    pod = Pod(initContainers=[SIDECAR]).run(5)

    pod.patch(exited_status(pod.object, pod.now, 137))

    assert pod.run().container["restartCount"] == 1
    assert pod.status["initContainerStatuses"][0]["restartCount"] == 0


def test_new_image_restarts_its_container():
    pod = Pod().run(5)

    pod.object["spec"]["containers"] = [WEB | {"image": "newer"}]

    assert (pod.run().container["image"], pod.container["restartCount"]) == ("newer", 1)


def test_ephemeral_container_runs_and_does_not_count():
    pod = Pod().run()

    pod.object["spec"]["ephemeralContainers"] = [SETUP]

    assert "running" in pod.run(60).status["ephemeralContainerStatuses"][0]["state"]
    assert pod.holds("Ready")


@pytest.mark.parametrize(
    ("annotations", "spec", "ended"),
    [
        ({}, {}, (0, "Succeeded 0")),
        ({}, {"restartPolicy": "Never", "initContainers": [SIDECAR]}, (0, "Failed 0 143")),
        ({}, {"restartPolicy": "OnFailure"}, (0, "Failed 143")),
        ({}, {"initContainers": [SETUP]}, (0, "Failed 143 PodInitializing")),
        ({"start-after": "1m"}, {}, (0, "Failed 137")),
        ({"ready": "maybe"}, {}, (0, "Failed 137")),
        ({"exit-after": "0", "exit-code": "3"}, {}, (0, "Failed 3")),
        ({"stop-after": "5s"}, {}, (5, "Succeeded 0")),
        ({"stop-after": "1m"}, {}, (30, "Failed 137")),
        (
            {},
            {"containers": [WEB | {"lifecycle": {"preStop": {"sleep": {"seconds": 9}}}}]},
            (9, "Succeeded 0"),
        ),
    ],
)
def test_deleted_pod_ends_and_then_disappears(annotations, spec, ended):
    pod = Pod(annotations, **spec).run().delete().run(60)

    assert pod.history[-1] == ended
    assert pod.action() == Remove()


def test_removed_pod_ends_and_is_left_to_its_finalizers():
    pod = Pod(restartPolicy="Never").run().delete(grace_s=0).run()

    assert pod.status["phase"] == "Failed"
    assert pod.action() is None


@pytest.mark.parametrize("annotations", [{}, {"start-after": "1m"}, {"ready": "maybe"}])
def test_pod_fails_at_its_deadline(annotations):
    pod = Pod(annotations, activeDeadlineSeconds=9).run(60)

    assert pod.history[-1][0] == 9
    assert (pod.status["phase"], pod.status["reason"]) == ("Failed", "DeadlineExceeded")
    assert conditions_of(pod.object)["Ready"]["reason"] == "PodFailed"


def test_pod_is_evicted_after_its_time():
    pod = Pod({"evict-after": "30s"}).run(60)

    assert pod.history[-1] == (30, "Failed")
    assert pod.status["reason"] == "Evicted"
    assert pod.holds("DisruptionTarget")


def mounting(**volume):
    container = WEB | {"volumeMounts": [{"name": "it"}]}
    return {"containers": [container], "volumes": [{"name": "it", **volume}]}


def reading(**source):
    return {"containers": [WEB | {"env": [{"name": "A", "valueFrom": source}]}]}


@pytest.mark.parametrize(
    ("spec", "path", "reason"),
    [
        (
            {"containers": [WEB | {"envFrom": [{"secretRef": {"name": "a"}}]}]},
            "secrets/a",
            "CreateContainerConfigError",
        ),
        (
            reading(configMapKeyRef={"name": "a", "key": "k"}),
            "configmaps/a",
            "CreateContainerConfigError",
        ),
        (mounting(secret={"secretName": "a"}), "secrets/a", "ContainerCreating"),
        (
            mounting(projected={"sources": [{"configMap": {"name": "a"}}]}),
            "configmaps/a",
            "ContainerCreating",
        ),
        (
            mounting(persistentVolumeClaim={"claimName": "a"}),
            "persistentvolumeclaims/a",
            "ContainerCreating",
        ),
    ],
)
def test_pod_waits_for_what_it_needs(spec, path, reason):
    pod = Pod(**spec).run(5)
    assert pod.summary() == f"Pending {reason}"
    assert '"a" not found' in pod.warnings[0]

    pod.found[path] = {"data": {"k": ""}, "status": {"phase": "Bound"}}

    assert pod.run(1).holds("Ready")


@pytest.mark.parametrize(
    "spec",
    [
        reading(secretKeyRef={"name": "a", "key": "k"}),
        mounting(secret={"secretName": "a", "items": [{"key": "k", "path": "k"}]}),
    ],
)
def test_missing_key_is_named(spec):
    pod = Pod(**spec)
    pod.found["secrets/a"] = {"data": {"other": ""}}

    assert "couldn't find key k" in pod.run().warnings[0]


@pytest.mark.parametrize(
    "spec",
    [
        reading(secretKeyRef={"name": "a", "key": "k", "optional": True}),
        mounting(configMap={"name": "a", "optional": True}),
        {"volumes": [{"name": "unused", "secret": {"secretName": "a"}}]},
    ],
)
def test_pod_starts_without_what_it_does_not_need(spec):
    assert Pod(**spec).run().holds("Ready")


@pytest.mark.parametrize("opened", [False, True])
def test_readiness_gate_decides_when_the_pod_is_ready(opened):
    pod = Pod(readinessGates=[{"conditionType": "example.com/open"}]).run()
    assert not pod.holds("Ready")

    pod.patch({"conditions": [{"type": "example.com/open", "status": str(opened)}]})

    assert pod.run().holds("Ready") is opened


def test_readiness_follows_its_annotation():
    pod = Pod({"ready": "false"}).run()
    assert (pod.container["ready"], pod.holds("Ready")) == (False, False)

    pod.annotate({})

    assert pod.run().holds("Ready")


@pytest.mark.parametrize(
    ("manager", "node_is_ready", "corrected"),
    [
        ("kube-controller-manager", True, True),
        ("kube-controller-manager", False, False),
        ("kubectl-patch", True, False),
    ],
)
def test_pod_is_ready_again_once_its_node_is_back_unless_a_user_said_no(
    manager, node_is_ready, corrected
):
    pod, fields = Pod().run(), {"f:conditions": {'k:{"type":"Ready"}': {"f:status": {}}}}

    pod.patch({"conditions": [{"type": "Ready", "status": "False"}]}, manager, fields)

    assert isinstance(pod.action(node_is_ready=node_is_ready), Report) is corrected


@pytest.mark.parametrize("reason", ["ImagePullBackOff", "CrashLoopBackOff", "InvalidImageName"])
def test_container_that_was_set_to_wait_by_hand_goes_on_waiting(reason):
    pod = Pod().run()

    pod.container["state"] = {"waiting": {"reason": reason}}
    pod.patch({}, "kubectl-patch", {"f:containerStatuses": {}})

    assert pod.run(3_600).container["state"] == {"waiting": {"reason": reason}}


TIMES = st.sampled_from([None, "0001-01-01T00:00:00Z", timestamp(START), "9999-12-31T23:59:59Z"])
STATES = st.fixed_dictionaries(
    {},
    optional={
        "waiting": st.sampled_from(
            [{}, {"reason": "CrashLoopBackOff"}, {"reason": "ContainerCreating"}]
        ),
        "running": st.fixed_dictionaries({"startedAt": TIMES}),
        "terminated": st.fixed_dictionaries(
            {"exitCode": st.integers(-1, 1), "startedAt": TIMES, "finishedAt": TIMES}
        ),
    },
)


@settings(derandomize=True)
@given(STATES, STATES, TIMES, st.integers(-1, 2**31), st.sampled_from(["Always", "Never"]))
def test_pod_with_any_status_can_be_read_and_deleted(state, last, since, restarts, policy):
    pod = Pod(restartPolicy=policy)
    container = {"name": "web", "state": state, "lastState": last, "restartCount": restarts}
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": since}
    pod.patch({"containerStatuses": [container], "conditions": [ready], "startTime": since})

    assert all(pod.run(5).warnings)
    assert pod.delete().run(60).action() == Remove()


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("exit-after", "soon", "conclave/exit-after: 'soon' is not a duration"),
        ("exit-code", "-1", "conclave/exit-code: must be a number from 0 to 255, not '-1'"),
        ("ready", "no", "conclave/ready: must be true or false, not 'no'"),
    ],
)
def test_annotation_that_cannot_be_read_is_explained(name, text, reason):
    pod = Pod({name: text}).run(60)

    assert pod.summary() == "Pending BadAnnotation"
    assert reason in pod.container["state"]["waiting"]["message"]
    assert reason in pod.warnings[0]
    pod.annotate({})
    assert pod.run().holds("Ready")


@pytest.mark.parametrize(
    ("place", "key", "advice"),
    [
        ("annotations", "conclave/exit_after", "did you mean conclave/exit-after?"),
        ("annotations", "conclave.io/ready", "did you mean conclave/ready?"),
        ("annotations", "conclave/zzz", "use conclave/start-after, "),
        ("annotations", "conclave/exit-code", "add conclave/exit-after"),
        ("annotations", "conclave/init-exit-code", "no init container"),
        ("labels", "conclave/ready", "must be an annotation, not a label"),
    ],
)
def test_annotation_without_effect_is_a_warning(place, key, advice):
    pod = Pod()
    pod.object["metadata"][place] = {key: "1", "example.com/ready": "of another program"}

    (warning,) = pod.run().warnings

    assert advice in warning
    assert pod.holds("Ready")


@pytest.mark.parametrize(
    ("seconds", "evicts", "action"),
    [(300, True, Evict()), (300, False, None), (20, True, None), (None, True, None)],
)
def test_pod_of_a_lost_node_is_evicted_unless_it_has_its_own_toleration(seconds, evicts, action):
    pod = Pod(tolerations=[{"operator": "Exists", "tolerationSeconds": seconds}]).run()

    pod.patch(lost_action(pod.object, pod.now, evicts=evicts).status)

    assert not pod.holds("Ready")
    assert ("DisruptionTarget" in conditions_of(pod.object)) is (action is not None)
    assert lost_action(pod.object, pod.now, evicts=evicts) == action
