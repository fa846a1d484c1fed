"""The members of the current configuration, with their progress and votes."""

from __future__ import annotations

from conclave.node.raft.config import RaftConfig
from conclave.node.raft.membership import members_of, quorum_of
from conclave.node.raft.message import ConfState
from conclave.node.raft.progress import Progress
from conclave.node.raft.quorum import Quorum, Verdict


class Tracker:
    """The current configuration. `progress` is sorted by member ID, so that all loops over it are
    deterministic."""

    __slots__ = ("_config", "conf", "pre_votes", "progress", "quorum", "supporters", "votes")

    def __init__(self, config: RaftConfig, conf: ConfState, next_index: int) -> None:
        self._config = config
        self.conf = ConfState()
        self.quorum = Quorum(())
        self.progress: dict[int, Progress] = {}
        self.votes: dict[int, bool] = {}
        """Votes in this member's campaign for the current term."""
        self.pre_votes: dict[int, bool] = {}
        """Pre-votes for the next term."""
        self.supporters: list[int] = []
        """Members that have elected this leader. They count as heard in its first quorum check,
        because over a slow link no other answer can have arrived by then."""
        self.switch(conf, next_index)

    def switch(self, conf: ConfState, next_index: int) -> None:
        """Switch to the configuration `conf`. Members in both configurations keep their progress.

        A new member counts as active for one period. It had no chance to answer yet and must not
        cost the leader its quorum.
        """
        old = self.progress
        learners = {*conf.learners, *conf.learners_next}
        self.conf, self.quorum, self.progress = conf, quorum_of(conf), {}
        for member in members_of(conf):
            progress = old.get(member) or Progress(
                self._config, next_index, learner=False, active=True
            )
            progress.learner = member in learners
            self.progress[member] = progress

    def reset(self, next_index: int) -> None:
        """Forget all votes and progress at the start of a term."""
        self.votes, self.pre_votes, self.supporters = {}, {}, []
        for member, old in self.progress.items():
            self.progress[member] = Progress(
                self._config, next_index, learner=old.learner, active=False
            )

    def is_voter(self, member: int) -> bool:
        return member in self.quorum

    def record_vote(self, member: int, granted: bool, *, pre_vote: bool = False) -> Verdict:
        """Count a vote. Only the first answer of a member counts."""
        votes = self.pre_votes if pre_vote else self.votes
        votes.setdefault(member, granted)
        return self.quorum.verdict(votes)

    def committed(self) -> int:
        """The highest index that a quorum has on disk."""
        return self.quorum.agreed({m: progress.match for m, progress in self.progress.items()})

    def check_quorum(self, self_id: int) -> bool:
        """Whether a quorum was heard from since the last call. Starts a new period."""
        active = {
            member: progress.recent_active or member == self_id or member in self.supporters
            for member, progress in self.progress.items()
        }
        self.supporters = []
        for progress in self.progress.values():
            progress.close_period()
        return self.quorum.verdict(active) is Verdict.WON
