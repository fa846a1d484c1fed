"""Draws the setup and the steps of a seed for a connected cluster. Pure.

A step is an event that others cause, and two commands of the user: one directly after the event,
and one after the checks. A repeated value in a choice is more likely.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.sequences.operations.connected import others
from tests.sequences.operations.connected.etcd import TOKENS, Setup
from tests.sequences.operations.connected.user import User
from tests.sequences.operations.plan import Dice

STEPS = 3
MAINTENANCE = ("compact", "defrag followers leader", "transfer", "alarm disarm")


class Step(NamedTuple):
    event: partial
    """Takes the etcd, and returns a context manager."""
    is_disconnected: bool
    """Whether the supervisor is down while the event begins."""
    hasty_command: partial[None]
    command: partial[None]
    """Both take the user."""

    @property
    def name(self) -> str:
        return self.event.func.__name__.replace("_", " ")


class Plan(NamedTuple):
    setup: Setup
    steps: list[Step]


def plan_of(seed: int) -> Plan:
    dice = Dice(seed)
    setup = Setup(
        size=dice.pick(1, *[3] * 10, 5),
        login=dice.pick("none", "password", "jwt", "certificate"),
        knows_all_endpoints=dice.chance(60),
        backup_every_s=dice.pick(1, 2, 2, 5),
        is_attached=dice.chance(25),
    )
    weights = weights_for(setup)
    steps = [
        Step(
            partial(kind, **draw_arguments(dice, kind, setup)),
            dice.chance(20),
            draw_command(dice, setup),
            draw_command(dice, setup),
        )
        for kind in dice.choices([*weights], [*weights.values()], k=STEPS)
    ]
    return Plan(setup, steps)


def weights_for(setup: Setup) -> dict[Callable, int]:
    has_peers, has_tokens = setup.size > 1, setup.login in TOKENS
    return {
        others.write_and_compact: 8,
        others.stay_idle: 8 * has_tokens,
        others.stop_members: 10,
        others.restart_members: 4,
        others.replace_member: 10 * has_peers,
        others.resize: 8 * has_peers,
        others.restore: 12,
        others.add_user: 8 * (setup.login != "none"),
        others.lock_out_user: 8 * (setup.login != "none"),
        others.age_certificate: 14 * (setup.login == "certificate"),
        others.force_new_cluster: 9 * has_peers,
        others.start_other_cluster: 5 * has_peers,
        others.alter_value: 11 * has_peers,
        others.lose_writes: 6 * has_peers,
    }


def draw_arguments(dice: Dice, kind: Callable, setup: Setup) -> dict[str, object]:
    place, signal = dice.pick(0, 0, 1, 2), dice.pick("TERM", "KILL")
    ages = [(each, days) for each in ("client", "server", "peer") for days in (3, -1)]
    # etcdctl needs one member whose certificate is valid.
    certificate, days = dice.choice([e for e in ages if setup.size > 1 or e != ("server", -1)])
    choices = {
        others.write_and_compact: {"rounds": dice.pick(1, 4), "defragments": dice.chance(30)},
        others.stop_members: {
            "place": place,
            "extent": dice.pick("one", "one", "majority", "all"),
            "signal": signal,
        },
        others.restart_members: {"signal": signal},
        others.replace_member: {"place": place, "keeps_address": dice.chance(50)},
        others.resize: {"place": place, "as_learner": dice.chance(50)},
        others.restore: {
            "lost_writes": dice.pick(0, 1, 5),
            "has_new_token": dice.chance(60),
            "bump": dice.pick(0, 0, 1000),
        },
        others.lock_out_user: {"by_password": setup.login in TOKENS and dice.chance(50)},
        others.age_certificate: {"place": place, "kind": certificate, "days": days},
        others.force_new_cluster: {"place": place, "writes": dice.pick(0, 1, 8)},
        others.start_other_cluster: {"place": place},
        others.alter_value: {"place": place, "is_stopped": dice.chance(50)},
        others.lose_writes: {"place": place, "writes": dice.pick(1, 4)},
    }
    return choices.get(kind, {})


def draw_command(dice: Dice, setup: Setup) -> partial[None]:
    maintenance = [each for each in MAINTENANCE if setup.size > 1 or each in MAINTENANCE[::3]]
    return dice.pick(
        partial(User.connect_again),
        partial(User.connect_with_endpoints, place=dice.pick(None, dice.randrange(3))),
        partial(User.down_and_up),
        *[partial(User.save_snapshot)] * 2,
        *[partial(User.get, consistency=dice.pick("l", "s"))] * 2,
        partial(User.put),
        *[partial(User.maintain, command=dice.choice(maintenance))] * 2,
        partial(User.check_from_cron),
        partial(User.diagnose),
    )
