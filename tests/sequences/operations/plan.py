"""Draws the setup and the steps of a seed. Pure: no step depends on the cluster's state.

Each step begins with a healthy cluster. A repeated value in a choice is more likely.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import NamedTuple

from tests.sequences.operations.cluster import Cluster, Setup
from tests.sequences.operations.neighbours import SHOP, TEMPORARY
from tests.sequences.operations.steps import care, commands, disks, settings, space
from tests.sequences.operations.steps.commands import Interruption, Operation

STEPS = 3
"""Between the first `up` and the final restart."""
OF_MANY_STEPS = ("replace", "replace", "replace", "add", "remove", "wipe", "restore")
DESTRUCTIVE = ("wipe", "wipe", "wipe", "restore", "copy", "save")
MAINTENANCE = ("save", "save", "save-beside-data", "defrag", "defrag", "compact", "restore")
ENDING_WITH_START = (
    commands.create_from_backup,
    disks.boot_read_only,
    disks.boot_without_data,
    settings.change_setting,
    settings.resize_with_given_size,
)
BESIDE_ROLLING = ("replace", "add", "remove", "restore", "defrag", "save", "down", "put")
CARE = {
    care.roll_setting: 70,
    care.roll_wrong_setting: 10,
    care.undo_deletion: 40,
    care.restore_scheduled_backup: 25,
    care.defrag_if_free: 15,
}
"""The weights of further steps. They take long, so only every third seed has them."""
SPACE = {space.hurry: 50, space.reclaim_space: 40}
"""The same for every sixth seed."""
IN_A_HURRY = (*MAINTENANCE, "compact", "put", "add", "replace")
"""These stay valid after each other."""
SIGNALS = ("ctrl-c", "kill-command", "kill-supervisor", "kill-both")


class Step(NamedTuple):
    act: partial[None]
    """Takes the cluster."""
    saves_backup: bool
    """Whether a backup follows, before the next write."""

    @property
    def name(self) -> str:
        return self.act.func.__name__.replace("_", " ")


class Plan(NamedTuple):
    setup: Setup
    steps: list[Step]


class Dice(Random):
    def pick(self, *values):
        return self.choice(values)

    def chance(self, percent: int) -> bool:
        return self.randrange(100) < percent

    def operation(self, *names: str) -> Operation:
        names = names or (*commands.OPERATIONS, *OF_MANY_STEPS)
        return Operation(self.choice(names), self.randrange(4))

    def interruption(self) -> Interruption:
        return Interruption(self.choice(SIGNALS), self.randrange(100))


def plan_of(seed: int) -> Plan:
    dice = Dice(seed)
    setup = draw_setup(dice)
    weights = weights_for(setup) | (CARE if seed % 3 == 2 else SPACE if seed % 6 == 4 else {})
    kinds = dice.choices([*weights], [*weights.values()], k=STEPS)
    steps = [Step(partial(kind, **draw_arguments(dice, kind)), dice.chance(40)) for kind in kinds]
    if kinds[-1] not in ENDING_WITH_START:
        steps.append(Step(partial(commands.restart), saves_backup=False))
    return Plan(setup, steps)


def draw_setup(dice: Dice) -> Setup:
    has_volume = dice.chance(65)
    return Setup(
        engine=dice.pick("conclave", "conclave", "etcd"),
        size=dice.pick(1, 1, 2, 3, 3, 3, 3, 3, 4),
        tls=dice.pick("", "", "--tls", "--tls --client-cert-auth"),
        has_auth=dice.chance(33),
        has_volume=has_volume,
        mount_points=dice.pick((), (), (), ("n1",), ("n2", "n3")) if has_volume else (),
        ballast_mib=12 * dice.chance(18),
        neighbours=dice.pick(*[()] * 9, (SHOP,), (SHOP,), (TEMPORARY,), (SHOP, TEMPORARY)),
    )


def weights_for(setup: Setup) -> dict[Callable[[Cluster], None], int]:
    """A step is more likely if the setup has what it is about."""
    return {
        commands.interrupt: 24,
        commands.overlap: 10,
        commands.operate: 4,
        commands.upgrade: 3,
        commands.operate_while_stopped: 45 if setup.neighbours else 3,
        commands.create_from_backup: 16 if setup.mount_points else 3,
        disks.fill_disk: 10,
        disks.maintain_on_low_disk: 45 if setup.ballast_mib else 0,
        disks.damage_disks: 12,
        disks.boot_read_only: 5,
        disks.boot_without_data: 3,
        settings.change_setting: 12,
        settings.resize_with_given_size: 3,
    }


def draw_arguments(dice: Dice, kind: Callable[..., None]) -> dict[str, object]:
    match kind:
        case commands.interrupt:
            return {"operation": dice.operation(), "interruption": dice.interruption()}
        case commands.overlap:
            return {"first": dice.operation(), "second": dice.pick(None, dice.operation())}
        case commands.operate | commands.upgrade:
            return {"operation": dice.operation()}
        case commands.operate_while_stopped:
            operation = dice.pick(dice.operation(), dice.operation(*DESTRUCTIVE))
            return {"operation": operation, "is_quiet": dice.chance(50)}
        case commands.create_from_backup:
            return {"interruption": dice.pick(None, None, dice.interruption())}
        case disks.fill_disk:
            return {"operation": dice.operation(), "free_kib": dice.pick(0, 0, 4, 16, 64)}
        case disks.maintain_on_low_disk:
            percent = dice.pick(30, 30, 60, 60, 90, 150, 400, 900)
            return {"operation": dice.operation(*MAINTENANCE), "percent": percent}
        case disks.damage_disks:
            return {
                "how": dice.pick("lose_directory", "lose_database", "corrupt_database"),
                "extent": dice.pick("one", "one", "majority", "majority", "all"),
                "first": dice.randrange(4),
                "is_stopped": dice.chance(50),
                "interruption": dice.pick(None, dice.interruption()),
            }
        case disks.boot_read_only:
            return {"node": dice.pick(None, None, dice.randrange(4))}
        case settings.change_setting:
            return {
                "source": dice.pick(settings.OPTION, settings.VARIABLE, dice.pick(*settings.FILES)),
                "setting": dice.choice(dice.pick(settings.VALID, settings.TYPOS, settings.FATAL)),
                "is_stopped": dice.chance(85),
            }
        case settings.resize_with_given_size:
            source = dice.pick(settings.VARIABLE, *settings.FILES)
            return {"source": source, "operation": dice.operation("add", "remove")}
    return draw_care_arguments(dice, kind)


def draw_care_arguments(dice: Dice, kind: Callable[..., None]) -> dict[str, object]:
    match kind:
        case care.roll_setting:
            interruption, other = dice.interruption(), dice.operation(*BESIDE_ROLLING)
            return {"trouble": dice.pick(None, interruption, interruption, other, dice.pick(0, 16))}
        case care.roll_wrong_setting:
            return {"setting": dice.pick(*settings.TYPOS, *settings.FATAL)}
        case care.undo_deletion:
            return {
                "source": dice.pick("rev", "at", "from"),
                "interruption": dice.pick(None, None, dice.interruption()),
                "takes_back": dice.chance(30),
            }
        case care.restore_scheduled_backup:
            return {"is_stopped": dice.chance(50), "only_keys": dice.chance(30)}
        case care.defrag_if_free:
            return {"percent": dice.pick(0, 30, 100)}
        case space.hurry:
            return {"operations": [dice.operation(*IN_A_HURRY) for _ in range(dice.pick(2, 3, 5))]}
        case space.reclaim_space:
            before = [dice.operation("save", "defrag", "put") for _ in range(dice.pick(0, 0, 1))]
            return {"before": before, "has_stalled_reader": dice.chance(30)}
    return {}
