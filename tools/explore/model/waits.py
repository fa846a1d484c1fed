"""All waits and time limits of a search, each with its reason.

A run gives a program the *short wait* to recover. Before a failure counts, one run gives it the
*long wait*. A limit that the user has set replaces both.
"""

from __future__ import annotations

from typing import Final

# Recovery after the fault.

SHORT_WAIT_S: Final = 10.0
"""Most programs recover within this time, and each failing run costs it."""
LONG_WAIT_S: Final = 30.0
"""Longer than the usual backoff of an etcd client."""
CONTROLLER_LONG_WAIT_S: Final = 70.0
"""kopf repeats a failed handler after 60 s."""
STEP_SLOWDOWN: Final = 3.0
"""Besides the short wait, a step may take this many times as long as in a clean run."""
BACKOFF_S: Final = 2.0
"""A correct client may pause this long after a fault. A test that gives up sooner shows no bug."""
IDLE_MARGIN_S: Final = 0.5
"""An idle run that serves several runs lasts this much longer than the first of them needs."""

# The whole search.

SWEEPS_FROM_S: Final = 120.0
"""A first pass begins with sweeps if one job would need longer for it, or lacks the time."""
TEST_SEARCH_MIN_S: Final = 60.0
"""Each of several tests gets this much of a time limit, so that clean runs do not use it up."""
GRACE_FRACTION: Final = 0.05
"""Runs that have begun may outlast a time limit by this fraction of it."""

# Jobs and load.

CALM_S: Final = 30.0
"""The last run of a confirmation waits this long for the end of an overload."""
STARVED_MAX_S: Final = 60.0
"""An overload extends a limit by at most this time."""
LOAD_S: Final = 0.5
TREND_S: Final = 10.0
"""The load of the last moment decides about another run, and the trend about another server."""
STAGGER_S: Final = 0.5
"""One run per CPU begins within this time, because its load shows only later."""
LOCKSTEP_S: Final = 300.0
"""A clean run waits this long for another job, whose `setup` may build the program."""

# Faults.

FAULT_S: Final = 2.0
"""The duration of `reject`, `delay`, `cut` and `stale`. Client libraries hide a shorter error by
their retries."""
TTL_FRACTION: Final = 0.25
"""At a keep-alive, they last at most this fraction of the TTL. A client counts its TTL from the
response, so a later one would give two leaders on a real etcd too."""
TAKEOVER_S: Final = 0.5
"""A pause goes on for this long after the expiry, so that another replica can act."""
PAUSABLE_MS: Final = 2_000
"""A replica may reach the point of a pause just before it is ready and holds a lease."""
STEP_GRACE_S: Final = 2.0
"""A step may wait for the affected replica. The fault ends if the step takes this much longer than
in a clean run."""
NOTICE_S: Final = 0.2
"""A step may fail because its request is held, a moment before the run knows of that."""
LINGER_S: Final = 2.0
"""The request of a point may follow the last step."""
RETRY_S: Final = 5.0
"""`race`, `stale`, `conflict` and `late` wait this much longer for a request than it took in a
clean run. The program may not send it at all."""
ETCD_WRITE_S: Final = 7.0
API_SERVER_WRITE_S: Final = 30.0
"""The network delays a late write by less than the server's own timeout: by default 7 s in etcd,
and 34 s in the API server."""
REPLAY_MAX_S: Final = 15.0
"""The events of some resources never stop."""

# Leases.

SHORT_TTL_S: Final = 10
"""A longer lease may belong to data that is meant to outlive the process. It counts as the
process's own only if that has kept it alive, is elected, or runs to completion."""
TTL_MAX_S: Final = 120
"""No run waits for the expiry of a longer lease, except to pause a service past it."""
PAUSE_TTL_S: Final = 30
"""A pause lasts as long as the lease. With a longer TTL, it runs only if the user names it."""
PAUSE_TTL_MAX_S: Final = 600
"""The limit of a pause that the user has named."""
ADOPT_S: Final = 2.0
"""A restarted process has this long to take its old lease over."""
LATE_EXPIRY_S: Final = 3.0
"""etcd rounds the remaining time down, and looks for expired leases twice a second."""

# The start of a process.

START_S: Final = 30.0
"""The limit for a first request. A program may be compiled at its start, as by `go run`."""
READY_MS: Final = 1e3 * START_S
FIRST_REQUEST_S: Final = 2.0
"""Most programs send a request within this time. A slower one costs more clean runs."""
COMPUTING_S: Final = 5.0
"""While its start is unknown, a silent process gets this much longer if it computes."""
START_SLOWDOWN: Final = 2.0
"""A pause of a start may be this many times as long as in the clean runs."""
LATE_READ_S: Final = 1.0
"""A read or a watch may be this much later still. Unlike a write, a restart rarely skips it."""
REACTION_S: Final = 0.5
"""A request that follows an event or an equal request within this time is not a pause's end."""
PAUSE_SLOWDOWN: Final = 1.5
PAUSE_MARGIN_S: Final = 0.3
"""One clean run waits this much longer for a request that may belong to the start. The margins
are small, because programs without a pause wait too."""
SHORT_PAUSE_S: Final = 3.0
"""It waits this long for a service that has sent nothing during the steps."""
LONG_PAUSE_S: Final = 15.0
"""Replaces that if a step has failed, if the service is a controller, or if it has only read."""
START_TEST_MAX_S: Final = 60.0
"""Some programs never stop sending new requests."""

# Services and steps.

STEP_MS: Final = 60_000.0
"""A function, or a program that runs to completion, gets the time of an `exec`."""
EXPECT_MS: Final = 10_000.0
"""A function that checks the result gets the time of an `expect`."""
NEXT_REPLICA_S: Final = 5.0
"""The next replica starts after this time in any case: replicas may wait for each other."""
STOP_MS: Final = 2_000
"""At the end of a run, a service may have to remove what it has outside of `TMPDIR`."""
CONTROLLER_STOP_MS: Final = 50
"""What a controller leaves is restored, and some take seconds to stop."""
STEADY_LEADER_S: Final = 0.5
STEADY_LEADER_CHECKS: Final = 3
"""After a fault, one replica has to lead for that time and this many checks, because a second
leader may still appear."""
LED_MS: Final = 1_000.0
"""Checks are periodic. A replica was the leader at its pause if it had said so within this time."""

# Quiet times: no new kind of request, and no change of an object.

QUIET_S: Final = 0.1
"""Requests that belong together follow each other within this time."""
SETTLE_S: Final = 1.0
"""A service that keeps sending new requests to etcd counts as settled after this time."""
LEARN_QUIET_S: Final = 2.0
"""A controller may pause within a step, and the first clean run has nothing to compare with."""
POLLING_QUIET_S: Final = 11.0
"""Replaces `LEARN_QUIET_S` for a controller without a watch, which may poll every 10 s."""
UNFINISHED_QUIET_S: Final = 12.0
"""Replaces it while a status says that more is to come. Many operators requeue after 10 s."""
FAULT_QUIET_S: Final = 1.2
"""Once after the fault. It outlasts a retry after one second."""
QUIET_TIMES_MAX: Final = 4
"""A service that keeps computing or sending is awaited for this many quiet times."""
CLEAN_S: Final = 30.0
"""Some objects never come to rest. This limits a wait in a clean run."""
TIMERS_S: Final = 100.0
"""A comparison waits this long for `minReadySeconds`, which a rollout needs once for each pod."""

# Properties.

REACTION_QUIET_S: Final = 0.3
"""The survey's quiet time after a change. Controllers react to an event within milliseconds."""
PENDING_S: Final = 4.0
"""Replaces it while more is to come. The scheduler backs off for 1 s, and then for 2 s."""
IDLE_S: Final = 0.06
"""Replaces it for an idle controller. A limit of 20 requests per second causes pauses of 50 ms."""
PAUSED_CONTROLLERS_S: Final = 25.0
"""The controller manager takes a node for dead 40 s after the last heartbeat that it has seen."""
NO_WRITE_S: Final = 6.0
"""The writes have ended after this time without one. Many loops requeue after 5 s."""
BATCH_S: Final = 40.0
"""A run begins no further case after this time, so that a time limit loses few results."""

# Intervals of polls. Shorter ones would take the CPU from the program.

LEADER_POLL_S: Final = 0.05
"""Each look at the leaders costs several requests."""
JOBS_POLL_S: Final = 0.1
"""For the load of the machine."""
FUNCTION_POLL_S: Final = 0.1
SERVICE_POLL_MS: Final = 300
"""Both only check a time limit. Success ends these waits at once."""
POLL_MIN_S: Final = 0.02
POLL_MAX_S: Final = 0.1
OBJECTS_POLL_MIN_S: Final = QUIET_S
OBJECTS_POLL_MAX_S: Final = 0.2
"""These intervals grow with the wait, because most waits are short."""
BURST_S: Final = 2.0
"""In this first part of a wait, objects that keep changing are not compared."""
WRITES_POLL_S: Final = 0.5
"""A loop of writes has a long trace."""
CPU_POLL_S: Final = 0.4
"""The kernel counts CPU time in steps of 10 ms, which a shorter interval cannot tell from noise."""
