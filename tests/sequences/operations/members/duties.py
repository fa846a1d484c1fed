"""Says in which states a verb is safe, and so has to succeed. Pure.

In any other state the product may refuse or act, and only the checks of the cluster decide.
"""

from tests.sequences.operations.members.plan import LOST, UP, Setup, State, Step, Verb

INTACT = (State.RUNNING, State.STOPPED)


def has_lost_majority(step: Step, setup: Setup) -> bool:
    return setup.size - step.count(*LOST) < setup.quorum


def must_succeed(step: Step, setup: Setup) -> bool:
    others_serve = setup.size - 1 - len(step.others) >= setup.quorum
    # The documentation does not promise a new store for a member with --wal-dir.
    takes_new_store = step.state in (*INTACT, *LOST) and not setup.has_wal_dir
    match step.verb:
        case Verb.START:
            return step.state in INTACT
        case Verb.RESTART:
            return step.state in INTACT and others_serve
        case Verb.RESTART_ALL:
            return step.state in INTACT and not step.others
        case Verb.REPLACE:
            return takes_new_store and not step.others
        case Verb.REPAIR | Verb.AUTO_REPAIR:
            return step.state in INTACT or takes_new_store
        case Verb.RECOVER:
            # etcd may rebuild a missing database from the WAL.
            is_certain = step.state != State.WITHOUT_SNAP
            return takes_new_store and is_certain and has_lost_majority(step, setup)
        case Verb.RESTORE:
            return takes_new_store
        case Verb.DEFRAG | Verb.TRANSFER:
            return step.state in UP and not step.others
        case Verb.DRILL:
            return step.state == State.RUNNING


def promised_to_run(step: Step, setup: Setup) -> list[int]:
    """The members that run after the verb, if it reports success."""
    if step.verb in (Verb.START, Verb.RESTART, Verb.REPLACE, Verb.DRILL):
        return [step.subject]
    if step.verb in (Verb.RESTART_ALL, Verb.REPAIR) or must_succeed(step, setup):
        return [*setup.members]
    return []
