"""The log of heartbeats under the load of linearizable reads."""

from conclave.node.metrics.heartbeat_log import HeartbeatLog, read_log

MS = 1_000_000


def test_slow_link_is_seen_among_a_thousand_heartbeats_a_second():
    log = HeartbeatLog()

    for now_ms in range(1, 5_000):
        log.add(now_ms * MS)
        if now_ms > 400 and now_ms % 2 == 0:  # the peer handles two at once
            log.answer((now_ms - 400) * MS, 400 * MS)
            log.answer_previous(now_ms * MS)

    found = read_log(log.fields())
    assert found[-1].sent_ns - found[0].sent_ns > 2_900 * MS
    assert {ns // MS for sent_ns, ns in found if sent_ns < 4_500 * MS} == {400, 401}
