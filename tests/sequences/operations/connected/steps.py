"""Takes the steps of a plan, with the checks during and after each event."""

from pathlib import Path

from tests.sequences.operations.connected.backups import Backups
from tests.sequences.operations.connected.checks import Checks
from tests.sequences.operations.connected.etcd import Etcd
from tests.sequences.operations.connected.plan import Step, plan_of
from tests.sequences.operations.connected.user import User
from tests.sequences.operations.shell import Shell


def follow(seed: int, shell: Shell, program: str) -> None:
    """`program` is an etcd, with its etcdctl and etcdutl beside it."""
    plan = plan_of(seed)
    etcd = Etcd(shell, plan.setup)
    backups = Backups(shell, etcd.history)
    user = User(etcd, backups)
    checks = Checks(user, backups)
    etcd.create(str(Path(program).parent))
    user.begin()
    for step in plan.steps:
        shell.script.append(f"\n# {step.name}")
        take(step, user, checks)
    backups.restore_newest()


def take(step: Step, user: User, checks: Checks) -> None:
    etcd = user.etcd
    is_disconnected = step.is_disconnected and not step.event.keywords.get("by_password")
    if is_disconnected:
        user.down()
    with step.event(etcd):
        if etcd.has_quorum:
            etcd.write_any()
        if is_disconnected:
            user.up()
        user.is_hasty = True
        step.hasty_command(user)
        user.is_hasty = False
        checks.check()
        step.command(user)
    user.obeyed.clear()
    etcd.write_any()
    etcd.verify_model()
    checks.check()
    checks.check_records()
    etcd.suspects.clear()
