"""Chooses the endpoints at which the members of an external etcd are polled.

The candidates are the user's endpoints, and the URLs that the members advertise. Each member is
polled at only one of them. An advertised URL is preferred, because the user's endpoint may be a
load balancer.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.engine.external.evidence import Evidence, PolledMember
from conclave.cluster.engine.external.history import History, Record
from conclave.cluster.engine.external.route import POLL_S, Foreign, Route, Shared
from conclave.cluster.engine.external.scraper import Scraper
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.observe.login import Login
from conclave.cluster.observe.tls import Tls
from conclave.node.client.connection import ClientError
from conclave.transport.tls import ClientFiles

URLS_MAX: Final = 4
"""So many advertised URLs of each member are tried."""
BATCH_S: Final = 0.02
"""Responses within this time are evaluated together."""


class Monitor:
    """Collects the evidence about one cluster.

    Raises:
        BadRequest: a certificate file cannot be used.
    """

    def __init__(self, cluster: ExternalCluster, password: str, record: Record) -> None:
        self.cluster = cluster
        self.evidence = Evidence(cluster, time.monotonic())
        self.history = History(record, self.evidence)
        self.routes: dict[str, Route] = {}
        self._news = asyncio.Event()
        self._polling: dict[str, asyncio.Task[None]] = {}
        try:
            tls = Tls(cluster.tls or ClientFiles())
        except ClientError as error:
            raise BadRequest(str(error), hint="check --cacert, --cert and --key") from error
        self.login = Login(cluster.user, password, tls)
        self.tls = tls
        self._shared = Shared(self.evidence, self.history, self.login, tls, self._take_news)
        self._scrapers = [Scraper(each, tls, self.evidence) for each in cluster.metrics_endpoints]

    async def run(self, on_update: Callable[[], None]) -> None:
        """Poll until cancelled. `on_update` is called whenever the evidence may have changed."""
        loop, unread = asyncio.get_running_loop(), list(self._scrapers)
        async with asyncio.TaskGroup() as group:
            while True:
                self._news.clear()
                self._match_members()
                self._choose_routes(group)
                while unread and self.evidence.members:
                    group.create_task(unread.pop().run())
                on_update()
                timer = loop.call_later(POLL_S, self._news.set)
                await self._news.wait()
                timer.cancel()
                await asyncio.sleep(BATCH_S)

    def begin(self, cluster: ExternalCluster) -> None:
        """Observe the cluster that a recovery or a restore has made of this one."""
        self.cluster = cluster
        self.evidence.begin(cluster, time.monotonic())
        self.history.begin(Record())
        self._forget(list(self.routes))

    def forget_foreign(self) -> None:
        """Ask the endpoints again at once at which another cluster has responded."""
        self._forget([url for url, each in self.routes.items() if isinstance(each.error, Foreign)])

    def _forget(self, endpoints: list[str]) -> None:
        for endpoint in endpoints:
            del self.routes[endpoint]
            if polling := self._polling.pop(endpoint, None):
                polling.cancel()
        self._news.set()

    def responding(self) -> list[Route]:
        """The routes that are polled and respond."""
        routes, now_s = (self.routes[each] for each in self._polling), time.monotonic()
        return [r for r in routes if r.responds(now_s) and r.member_id in self.evidence.members]

    def given(self) -> list[Route]:
        """The routes that the user has named."""
        return [route for route in self.routes.values() if route.is_given]

    def foreign_endpoint(self, member: PolledMember) -> str:
        """A member's own endpoint at which another cluster responds; "" = there is none."""
        for route in self.routes.values():
            is_advertised = route.endpoint in member.advertised and self._reaches_advertised()
            is_own = route.member_id == member.id or is_advertised
            if is_own and isinstance(route.error, Foreign) and route.error.cluster_id:
                return route.endpoint
        return ""

    def _reaches_advertised(self) -> bool:
        """Behind a tunnel, the advertised URLs may lead nowhere, or to an unrelated program."""
        return any(each.endpoint in each.advertised for each in self.evidence.members.values())

    def has_tried_members(self) -> bool:
        """Whether each member responds, or each of its own endpoints has had its attempt."""
        silent = (each for each in self.evidence.members.values() if not each.responds)
        routes = (self.routes.get(url) for each in silent for url in self._endpoints_of(each))
        return all(route and (route.member_id or route.error) for route in routes)

    def has_tried_metrics(self) -> bool:
        """Whether the metrics of each member that responds are known, or were asked for."""
        routes = [e for e in self.responding() if not self.evidence.members[e.member_id].metrics]
        scrapers = [*self._scrapers, *(route.scraper for route in routes)]
        return not routes or all(each.has_tried for each in scrapers)

    def _take_news(self) -> None:
        self._match_members()  # at once, so that the read after a first status counts
        self._news.set()

    def _endpoints_of(self, member: PolledMember) -> list[str]:
        """A member's own endpoints, the best first. A token never leaves TLS."""
        named = [route.endpoint for route in self.given() if route.member_id == member.id]
        if named and self.cluster.target_file:  # it has an endpoint for each member
            return named
        is_secure = self.cluster.tls is not None
        urls = [each for each in member.advertised if each.startswith("https://") is is_secure]
        return [*urls[:URLS_MAX], *filter(None, [member.endpoint])]

    def _match_members(self) -> None:
        """Record for each member at which endpoint it responds, or why it does not."""
        now_s = time.monotonic()
        self.evidence.is_balanced = any(route.is_balanced(now_s) for route in self.routes.values())
        steady = [route for route in self.responding() if not route.is_balanced(now_s)]
        for member in self.evidence.members.values():
            found = [route.endpoint for route in steady if route.member_id == member.id]
            if member.responds is not bool(found):
                member.responds, member.changed_s = bool(found), now_s
            if found:
                member.endpoint = next(
                    (e for e in self._endpoints_of(member) if e in found), found[0]
                )
            else:
                self._explain_silence(member, now_s)

    def _explain_silence(self, member: PolledMember, now_s: float) -> None:
        last = self.routes.get(member.endpoint)
        if last and (last.responds(now_s) or isinstance(last.error, Foreign)):
            member.endpoint = ""  # clients must not look for it there
        route = self.routes.get(member.endpoint or next(iter(self._endpoints_of(member)), ""))
        if route is None or route.responds(now_s):
            member.error, member.is_port_closed = "it has no endpoint of its own", False
        else:
            member.error = route.problem
            should_be_open = member.endpoint or self._reaches_advertised()
            is_closed = isinstance(route.error, ConnectionRefusedError)
            member.is_port_closed = is_closed and bool(should_be_open)

    def _choose_routes(self, group: asyncio.TaskGroup) -> None:
        members, given = self.evidence.members, self.cluster.endpoints
        known = [*given, *(e for each in members.values() for e in self._endpoints_of(each))]
        # Where a member was last. Another cluster may be there now, and the user's endpoints gone.
        stored = (each for each in self.cluster.members if each.endpoint and each.id in members)
        known += [each.endpoint for each in stored if not members[each.id].endpoint]
        self.routes = {
            each: self.routes.get(each) or Route(each, self._shared, is_given=each in given)
            for each in known
        }
        wanted = [each for each, route in self.routes.items() if not self._is_needless(route)]
        for endpoint in self._polling.keys() - wanted:
            self._polling.pop(endpoint).cancel()
        for endpoint in wanted:
            if endpoint not in self._polling:
                self._polling[endpoint] = group.create_task(self.routes[endpoint].run())

    def _is_needless(self, route: Route) -> bool:
        """Whether the member of a route responds at a better one."""
        member = self.evidence.members.get(route.member_id)
        return member is not None and member.responds and member.endpoint != route.endpoint
