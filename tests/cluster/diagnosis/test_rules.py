"""Each row changes some signals of a calm cluster with 20 puts a second, in which n1 leads."""

import re
from typing import get_args

import pytest
from msgspec.structs import replace

from conclave.cluster.diagnosis.advice import advised
from conclave.cluster.diagnosis.gaps import conclusion
from conclave.cluster.diagnosis.reasons import SYMPTOMS, lasting
from conclave.cluster.diagnosis.rules import diagnose
from conclave.cluster.diagnosis.sample import (
    BusyProcess,
    Caller,
    Durations,
    Keyspace,
    Measurements,
    MemberSample,
    Origin,
    Process,
    Sample,
)
from conclave.cluster.members.rules.member import Member
from conclave.cluster.methods.table import refused_in
from conclave.cluster.model.capabilities import OBSERVED
from conclave.cluster.model.document import ReasonCode
from conclave.cluster.repair.plan.situation import Situation, Space
from tests.support.hints import commands_in

MIB = 1 << 20
CALM = {
    "pings_ms": [0.5, 0.6, 0.5, 2.0, 0.7],
    "echoes_ms": [0.3, 0.4, 0.3, 0.3, 0.4],
    "reads_ms": [1.5, 2.0, 4.0, 1.8, 2.2],
    "syncs": Durations(20, 40),
    "cpu_ms": 50,
    "requests": {"Put": 7},
    "database_bytes": MIB,
    "in_use_bytes": MIB,
    "quota_bytes": 100 * MIB,
}
RECORDED = {"pings_ms": [], "echoes_ms": [], "reads_ms": [], "process": Process()}
"""The supervisor's records have no probes."""
STARVED = {"pings_ms": [0.5, 60, 190, 20, 120], "reads_ms": [2, 70, 180, 30, 130]}
UNEVEN = {**STARVED, "echoes_ms": [110, 0.4, 30, 170, 70]}
LOSSY = {"reads_ms": [1.5, 2, 205, 2, 2]}
GONE = {**RECORDED, "syncs": Durations(), "requests": {}, "cpu_ms": None, "process": None}
SILENT = {**GONE, "presence": "silent", "pings_ms": [3000], "pings_failed": 1}
NO_READS = {"reads_ms": [3000] * 5, "reads_failed": 5, "has_contact": False}
NO_LEADER = {**NO_READS, "has_leader": False}
MUTE = {"pings_ms": [1500], "pings_failed": 1, "echoes_ms": [], "cpu_ms": 0, "process": Process()}
RANGES = {"requests": {"Range": 50, "Put": 70}, "sent_bytes": 52 * MIB, "cpu_ms": 700}
TRIPS = {"round_trips": dict.fromkeys(("n2", "n3", "n4", "n5"), Durations(5, 5))}
BUSY = {"requests": {"Put": 400}, "cpu_ms": 300}
FULL = {"database_bytes": 90 * MIB, "in_use_bytes": 90 * MIB}
ALARM = {"alarms": ["NOSPACE"]}


def reads(ms):
    return {"reads_ms": [ms * factor for factor in (0.9, 1.0, 1.1, 1.0, 1.2)]}


def syncs(ms):
    return {"syncs": Durations(5, 5 * ms)}


def samples(count=10, *, size=3, leader="n1", term=2, everyone={}, **changes):  # noqa: B006
    names = [f"n{number + 1}" for number in range(size)]
    members = {
        name: MemberSample(**{**CALM, **everyone, **changes.get(name, {})}) for name in names
    }
    return [Sample(at=0, seconds=1, leader=leader, term=term, members=members)] * count


def situation(**facts):
    members = [Member(name=name) for name in ("n1", "n2", "n3")]
    return Situation(members=members, leader="n1", **facts)


def causes(found, **more):
    return diagnose(Measurements(cluster="demo", samples=found, **more)).causes


WELL = {
    "calm": samples(),
    "one member": samples(size=1),
    "idle": samples(everyone={"syncs": Durations(), "requests": {}}),
    "much load, served quickly": samples(everyone={"requests": {"Put": 5000}, "cpu_ms": 800}),
    "one slow moment": samples(9)
    + samples(1, everyone={**reads(250), "syncs": Durations(20, 300)}),
    "a distant observer": samples(n2={**reads(92), "pings_ms": [90] * 5, "echoes_ms": [90] * 5}),
    "an uneven link to the observer": samples(n2=UNEVEN),
    "uneven links to all": samples(everyone=UNEVEN),
    "a member that only its peers hear": samples(n3={**SILENT, "presence": "hidden"}),
    "a late status of etcd, in the records": samples(
        everyone=RECORDED,
        n2={"silence_ms": 2000, "lateness_includes_disk": True, "commits": Durations(9, 2000)},
    ),
    "some logins": samples(n1={"requests": {"Authenticate": 4}, "cpu_ms": 300}),
    "cheap logins beside much load": samples(
        everyone={"requests": {"Authenticate": 20, "Put": 5000}, "cpu_ms": 800}
    ),
    "a transfer": samples(5) + samples(5, leader="n2", term=3),
}


@pytest.mark.parametrize("case", WELL)
def test_cluster_has_no_cause(case):
    assert causes(WELL[case]) == []


UNWELL = {
    "disk n2 slow": [samples(n2={**syncs(183), **reads(878)})],
    "disk n1 slow": [
        samples(everyone=reads(680), n1={**syncs(183), **reads(513)}),
        samples(
            everyone=RECORDED,
            n1={**syncs(183), "lateness": Durations(4, 1100), "lateness_includes_disk": True},
        ),
    ],
    "disk None slow": [samples(everyone={**syncs(60), **reads(150)})],
    "disk n2 stalled": [
        samples(n2={"syncs": Durations(), "disk_wait_ms": 4000}),
        samples(n2={"syncs": Durations(), "peer_bytes": {"n1": 900}, **NO_READS}),
    ],
    "disk n1 stalled": [
        samples(size=1, n1={**NO_READS, "syncs": Durations()}),
        samples(4) + samples(1, n1={"syncs": Durations(22, 940)}) + samples(5),
    ],
    "disk n2 full": [
        samples(n2={**GONE, "presence": "down", "exit": "exit code 74: No space left on device"}),
        samples(n2={"process": Process(disk_free_bytes=0)}),
    ],
    "cpu n3 None": [
        samples(n3={**STARVED, **syncs(25)}),
        samples(n3={**UNEVEN, **syncs(25)}),
        samples(
            everyone={**RECORDED, "process": None}, n3={"lateness": Durations(2, 160), **syncs(25)}
        ),
    ],
    "cpu n1 None": [samples(everyone=reads(210), n1=STARVED)],
    "cpu n2 throttled": [samples(n2={**UNEVEN, "process": Process(throttled_ms=800)})],
    "cpu n2 stopped": [
        samples(
            everyone=RECORDED,
            n2={"lateness": Durations(9, 400), "process": Process(is_stopped=True)},
        )
    ],
    "cpu n1 stopped": [
        samples(
            3,
            everyone={**RECORDED, "has_contact": False, "has_leader": False},
            n1={
                "lateness": Durations(9, 400),
                "disk_wait_ms": 660,
                "process": Process(is_stopped=True),
            },
        )
    ],
    "cpu None busy": [samples(everyone={**STARVED, "process": Process(queued_ms=700)})],
    "network n1 delay, load None None": [samples(everyone={**BUSY, **reads(400)})],
    "disk n1 slow, load None None": [samples(everyone={**BUSY, **reads(600)}, n1=syncs(183))],
    "network n2 delay": [
        samples(everyone=BUSY, n2=reads(140)),
        samples(n2=reads(140)),
        samples(
            everyone=RECORDED, n1={"round_trips": {"n2": Durations(5, 700), "n3": Durations(5, 5)}}
        ),
    ],
    "network n1 delay": [
        samples(everyone=reads(280), n1=reads(140)),
        samples(size=5, everyone=reads(60)),
    ],
    "network n3 loss": [
        (samples(1, n3={"reads_ms": [1.5, 2, 160, 2, 2]}) + samples(1)) * 5,
        samples(n3=LOSSY),
        samples(
            everyone=RECORDED,
            n1={"round_trips": {"n3": Durations(3, 3)}, "unanswered": {"n3": 0.3}},
        ),
    ],
    "network n1 loss": [samples(n2=LOSSY, n3=LOSSY)],
    "network n2 cut": [
        samples(n2={**NO_LEADER, "syncs": Durations()}),
        samples(n2={**NO_READS, "peer_bytes": {"n1": 900}, "peer_sent_bytes": {"n1": 800}}),
    ],
    "network n1 cut": [
        samples(3, size=5, everyone=RECORDED, n1=TRIPS)
        + samples(1, size=5, everyone=RECORDED, n5={"has_contact": False, "has_leader": False})
        + samples(
            4,
            size=5,
            leader="n2",
            term=3,
            everyone=RECORDED,
            n1={"has_contact": False, "has_leader": False},
        ),
        samples(
            3,
            everyone=RECORDED,
            n1={"round_trips": {"n3": Durations(5, 5)}, "unanswered": {"n2": 0.1, "n3": 0.08}},
            n2={"has_contact": False, "has_leader": False},
        ),
        samples(2) + samples(1, leader=None) + samples(7, leader="n2", term=3, n1=NO_LEADER),
    ],
    "load n3 None": [
        samples(everyone=reads(17), n3={**RANGES, **reads(30), "pings_ms": [1, 20] * 3})
    ],
    "load None None": [samples(everyone={**RANGES, **reads(30), **syncs(25)})],
    "space None None": [samples(everyone=FULL), samples(everyone=FULL | ALARM)],
    "space None alarm": [samples(everyone=ALARM)],
    "space None fragmentation": [samples(everyone={"database_bytes": 90 * MIB})],
    "down n1 exited": [
        samples(2, leader=None, everyone=NO_LEADER, n1={**GONE, "presence": "down"})
        + samples(8, leader="n2", term=3, n1={**GONE, "presence": "down"})
    ],
    "down n2 paused": [
        samples(2, n2={**MUTE, **NO_READS}),
        samples(n2={**SILENT, "accepts_connections": True}),
        samples(n2={**GONE, "silence_ms": 5000, "process": Process(is_stopped=True)}),
    ],
    "undecided n2 None": [
        samples(
            everyone={**RECORDED, "process": None, "lateness_includes_disk": True},
            n2={"silence_ms": 4000, **syncs(400)},
        ),
        samples(everyone=RECORDED, n1=TRIPS, n2={"has_contact": False}),
        samples(n2=SILENT),
        samples(n2={**UNEVEN, "retransmissions": 4}),
    ],
    "undecided None None": [
        samples(everyone=reads(200), n1={**GONE, "presence": "hidden"}),
        samples(leader=None, everyone=NO_LEADER),
        samples(everyone=SILENT),
    ],
    "down n3 exited, disk n2 slow": [
        samples(everyone=reads(200), n2=syncs(100), n3={**GONE, "presence": "down"})
    ],
    "network n3 delay, cpu n2 None": [samples(size=5, n2=STARVED, n3=reads(300))],
}


@pytest.mark.parametrize(
    ("expected", "found"), [(name, each) for name, rows in UNWELL.items() for each in rows]
)
def test_cause_is_reported_once_at_its_member(expected, found):
    named = [f"{e['cause']} {e['node']} {e['details'].get('kind')}" for e in causes(found)]

    assert ", ".join(named) == expected


UNSEEN = {
    "the disks of n1, n2 and n3": WELL["idle"],
    "the disk of n2": samples(9, n2={"syncs": Durations()})
    + samples(1, n2={"syncs": Durations(1, 100)}),
    "the member n3": WELL["a member that only its peers hear"],
    "the disk, the load and the database of n2": samples(
        n2={"quota_bytes": 0, "syncs": Durations()}
    ),
    "the network between the leader and n3": samples(n3={"reads_ms": [], "is_learner": True}),
}


@pytest.mark.parametrize("runs_members", [True, False])
@pytest.mark.parametrize("subject", UNSEEN)
def test_headline_names_what_was_not_seen(subject, runs_members):
    measured = Measurements(cluster="demo", runs_members=runs_members, samples=UNSEEN[subject])

    found = conclusion(*diagnose(measured), 10.0)

    assert found["verdict"] == "incomplete"
    assert found["headline"] == f"no cause found in 10s of observation, but not seen: {subject}"
    (gap,) = found["gaps"]
    methods = [each.method for each in commands_in(gap["next"].replace("&", ";")).commands]
    assert methods[-1] == "diagnose"
    assert runs_members or "bench" not in methods


@pytest.mark.parametrize(
    "case", ["calm", "one member", "a distant observer", "uneven links to all"]
)
def test_observed_cluster_is_clear(case):
    found = conclusion(*diagnose(Measurements(samples=WELL[case])), 10.0)

    assert (found["verdict"], found["headline"]) == (
        "clear",
        "no cause found in 10s of observation",
    )


@pytest.mark.parametrize("name", [each for each in UNWELL if "undecided" not in each])
def test_past_cause_is_in_the_past_tense(name):
    for cause in causes(UNWELL[name][0], is_past=True):
        assert cause["ended"]
        assert not re.search(r"\b(is|are|has|lacks?|blocks|delays|loses)\b", cause["summary"])


@pytest.mark.parametrize(
    ("before", "summary"),
    [
        (samples(5, n3={"is_defragmenting": True}), "n3: it was being defragmented"),
        (samples(5, everyone=ALARM), "the NOSPACE alarm was still active"),
        (samples(5, everyone=ALARM | FULL), "the database was full"),
        (
            samples(5, n2={**NO_LEADER, "syncs": Durations()}),
            "n2: the network blocked its messages to and from the leader n1",
        ),
    ],
)
def test_cause_that_the_last_sample_lacks_has_ended(before, summary):
    (cause,) = advised(causes(before + samples(1)), situation(), "demo")

    assert (cause["summary"], cause["ended"]) == (summary, True)


def test_database_that_has_lost_its_alarm_is_only_nearly_full():
    (cause,) = causes(samples(5, everyone=ALARM | FULL) + samples(1, everyone=FULL))

    assert (cause["summary"], "ended" in cause) == ("the database is nearly full", False)


def test_busy_machine_with_fast_members_may_still_delay_its_clients():
    found = diagnose(Measurements(samples=[replace(e, machine_busy=1.0) for e in samples()]))

    assert found == ([], [], ["delays inside the clients: the CPUs of this machine were busy"])


def test_slow_leader_is_told_to_hand_over_in_its_own_cluster():
    (cause,) = advised(causes(UNWELL["disk n1 slow"][0]), situation(), "demo")

    assert cause["text"].startswith("Syncs took 183 ms (n2 and n3: up to 2.0 ms).")
    assert cause["next"].endswith("conclave transfer n2 -c demo")


@pytest.mark.parametrize("name", UNWELL)
def test_only_a_leader_with_its_own_slow_disk_or_cpu_gets_a_successor(name):
    successors = [each["details"].get("successor") for each in causes(UNWELL[name][0])]

    assert not any(successors) or name.split()[:2] in (["disk", "n1"], ["cpu", "n1"])


def test_load_names_the_request_and_its_client():
    caller = Caller(client="sync (pid 7)", request="Range", prefix="/jobs/", share=0.9)
    found = UNWELL["load n3 None"][0]

    assert causes(found)[0]["details"] == {"request": "Range"}
    assert causes(found, callers={"n3": [caller]})[0]["details"] == {
        "request": "Range",
        "client": "sync (pid 7)",
        "prefix": "/jobs/",
    }


def test_streamed_ranges_are_the_load_beside_more_frequent_writes():
    streams = {**RANGES, "requests": {"RangeStream": 50, "Range": 5, "Put": 70}}

    (cause,) = causes(samples(n3={**streams, **reads(30), "pings_ms": [1, 20] * 3}))

    assert cause["details"] == {"request": "RangeStream"}
    assert "a watch may replace it" in cause["next"]


def test_logins_are_the_load_if_each_request_has_one():
    requests = {"requests": {"Authenticate": 20, "Range": 21}, "cpu_ms": 1500}

    (cause,) = causes(samples(n1={**requests, **reads(30), "pings_ms": [1, 20] * 3}))

    assert cause["details"] == {"request": "Authenticate"}


def test_busy_machine_names_the_other_processes():
    busy = [BusyProcess(pid=7, name="make", cpu_percent=180)]

    assert "make (pid 7" in causes(UNWELL["cpu None busy"][0], busy_processes=busy)[0]["text"]


@pytest.mark.parametrize(("live_mib", "kind"), [(70, "keys"), (5, "history")])
def test_space_names_what_holds_the_bytes(live_mib, kind):
    keyspace = Keyspace(keys=1000, bytes=live_mib * MIB, prefixes={"/logs/": live_mib * MIB})

    assert causes(samples(everyone=FULL), keyspace=keyspace)[0]["details"]["kind"] == kind


def test_space_names_the_writer_of_the_history():
    key = "/registry/configmaps/shop/state"
    origins = {key: Origin(kind="ConfigMap", namespace="shop", manager="sync")}
    keyspace = Keyspace(keys=9, bytes=MIB, prefixes={}, history={key: 60 * MIB}, origins=origins)

    (cause,) = causes(samples(everyone=FULL), keyspace=keyspace)

    assert f"MiB in '{key}' (ConfigMap in namespace shop, written by sync)." in cause["text"]
    assert cause["details"]["origins"][key]["manager"] == "sync"


@pytest.mark.parametrize("is_external", [False, True])
@pytest.mark.parametrize(
    ("member", "is_past", "steps"),
    [
        (ALARM, False, "disarm"),
        (ALARM | {"database_bytes": 90 * MIB}, False, "defrag disarm"),
        (ALARM | FULL, False, "quota disarm delete compact defrag"),
        (ALARM | FULL, True, ""),
    ],
)
def test_step_for_space_discards_nothing_in_vain(member, is_past, steps, is_external):
    live = member.get("in_use_bytes", MIB)
    keyspace = Keyspace(keys=1, bytes=live, prefixes={"/only": live})

    found = causes(samples(everyone=member), keyspace=keyspace, is_past=is_past)
    now = situation(space=Space(finding="", has_alarm=True), allows_maintenance=not is_external)

    (cause,) = found if is_past else advised(found, now, "demo")

    named = re.findall("quota|disarm|delete|compact|defrag", cause["next"])
    assert " ".join(dict.fromkeys(named)) == steps


def test_growth_predicts_when_the_quota_is_reached():
    half = [samples(1, everyone={"database_bytes": mib * MIB})[0] for mib in range(51, 61)]

    assert causes(half)[0]["evidence"]["quota_reached_in_s"] == pytest.approx(40, rel=0.15)


def test_storm_of_logins_is_a_load_although_other_requests_do_not_wait():
    caller = Caller(client="sync (pid 7)", request="Authenticate", prefix="", share=1.0)
    storm = samples(n1={"requests": {"Authenticate": 14}, "cpu_ms": 950})

    (cause,) = causes(storm, callers={"n1": [caller]})

    assert cause["summary"] == "n1: it is overloaded by Authenticate requests"
    assert cause["next"] == "let sync (pid 7) log in once, and keep the token"


@pytest.mark.parametrize("presence", ["running", "hidden", "unseen"])
def test_defragmentation_is_named_also_if_the_status_waits_for_it(presence):
    found = samples(n3={"presence": presence, "is_defragmenting": True})

    named = causes(found, reasons=[reason("silent", "n3")])

    assert [each["summary"] for each in named] == ["n3: it is being defragmented"]


def reason(code, member=None, **more):
    text, symptom = f"{member or 'the cluster'} is odd", code in SYMPTOMS
    return {"code": code, "member": member, "text": text, "hint": "wait", "symptom": symptom} | more


@pytest.mark.parametrize("member", [None, "n2", "8e9e05c52164694d"])
@pytest.mark.parametrize("code", get_args(ReasonCode))
def test_each_reason_of_the_health_has_a_cause(code, member):
    (cause,) = causes(samples(), reasons=[reason(code, member)])

    assert (cause["node"], cause["details"]["code"]) == (member, code)
    assert cause["next"]


def test_reason_keeps_its_hint_beside_a_measured_cause():
    reasons = [reason("late", "n2"), reason("no-commit"), reason("backup-overdue", hint="df -h")]

    slow, overdue = causes(UNWELL["disk n2 slow"][0], reasons=reasons)

    assert (slow["cause"], overdue["cause"], overdue["next"]) == ("disk", "health", "df -h")


def test_space_explains_only_its_own_alarm():
    alarms = [
        reason("alarm", alarm=e, text=f"the {e} alarm is active") for e in ("CORRUPT", "NOSPACE")
    ]

    full, corrupt = causes(samples(everyone=ALARM | FULL), reasons=alarms)

    assert (full["cause"], corrupt["summary"]) == ("space", "the CORRUPT alarm is active")


@pytest.mark.parametrize(
    ("looks", "counts"), [("x....", False), ("....x", False), ("...xx", True), ("xx.x.", True)]
)
def test_reason_counts_if_it_lasts(looks, counts):
    late = reason("late", "n2")

    assert lasting([[late] * (look == "x") for look in looks]) == [late] * counts


@pytest.mark.parametrize("is_past", [False, True])
def test_steps_for_an_external_etcd_need_no_permission(is_past):
    starting = samples(n2={**GONE, "presence": "starting"})
    reasons = [reason(code, "n2") for code in get_args(ReasonCode)]
    for found in (starting, samples(), *(each for rows in UNWELL.values() for each in rows)):
        for cause in causes(found, runs_members=False, is_past=is_past, reasons=reasons):
            assert refused_in(commands_in(cause["next"]), OBSERVED) == [], cause


@pytest.mark.parametrize(
    ("stored", "quota", "present", "replaced", "revisions", "kind"),
    [
        (1_230_000, MIB, 400_000, 800_000, 3, "history"),
        (1_230_000, MIB, 1_200_000, 0, 3, "keys"),
        (1_230_000, MIB, 1_200_000, 9 * MIB, 30, "keys"),  # the history is compressed
        (800_000, MIB, 400_000, 400_000, 2, "history"),
        (800_000, MIB, 400_000, 400_000, 1, "history"),
        (800_000, MIB, 800_000, 0, 2, "alarm"),
        (40_000, MIB, 100, 30_000, 300, "alarm"),
        (76 * MIB, 100 * MIB, MIB, 70 * MIB, 300, "alarm"),
    ],
)
def test_history_of_large_values_counts_if_a_write_may_not_fit(
    stored, quota, present, replaced, revisions, kind
):
    sizes = {"database_bytes": stored, "in_use_bytes": stored, "quota_bytes": quota}
    keyspace = Keyspace(
        keys=1, bytes=present, prefixes={}, revisions=revisions, replaced_bytes=replaced
    )

    (cause,) = causes(samples(everyone=ALARM | sizes), keyspace=keyspace)

    assert cause["details"]["kind"] == kind
