"""The agent of one gateway with one identity and one set of settings: its parts, and what joins them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import platform
from typing import Final

from msgspec.structs import replace

from gateway.aio.waiting import wait_at_most
from gateway.config.installing import what_to_install
from gateway.config.zones import zone_of
from gateway.core.clock import Clock
from gateway.fleet.agent.asking import FIRST_S_MAX, HURRIED_FIRST_S_MAX
from gateway.fleet.agent.contact import Contact
from gateway.fleet.agent.decisions import Situation, next_request, note_orders, updates_of
from gateway.fleet.agent.fetch_plan import FetchPlan
from gateway.fleet.agent.gateway_watch import LOOK_S, GatewayWatch
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.memory import read_memory, write_record
from gateway.fleet.agent.reporting import following, read_installer_status, report_without_updates, view_of
from gateway.fleet.agent.requests import Requests
from gateway.fleet.agent.sharing import ShareServer
from gateway.fleet.agent.sticks import Sticks
from gateway.fleet.agent.supply import Supply
from gateway.fleet.agent.uploads import Uploads
from gateway.fleet.agent.upstream import certificate_end_ms
from gateway.fleet.agent.views import AgentView
from gateway.fleet.errors import FleetError
from gateway.fleet.full_listeners import FullListeners
from gateway.fleet.install_request import InstallerStatus, InstallRequest
from gateway.fleet.releases.allowance import warning_of_allowance
from gateway.fleet.report import REASON_CHARACTERS_MAX, UNDER_WAY, Orders, Report, Update, has_news
from gateway.fleet.settings import Address
from gateway.fleet.trust.verified import Offer
from gateway.fleet.wrong_clock import is_clock_behind

_log = logging.getLogger("gateway.fleet")

STEP_S: Final = 2.0  # between two looks at the installer's status and the clock
BUSY_STEP_S: Final = 0.25  # while the installer has a request, or switches
ORDERS_S: Final = 15.0  # so long after a check-in its permits are used
LISTEN_AGAIN_S: Final = 10.0
CLOCK_BEHIND_MS_MAX: Final = 86_400_000


class Agent:
    """`run` it. All methods are called in the event loop."""

    def __init__(self, gateway: Gateway, clock: Clock, *, is_prompt: bool) -> None:
        """`is_prompt`: a person has just changed something, so it asks at once. Raises `FleetError`."""
        self.gateway: Final = gateway
        self._clock: Final = clock
        self._zone: Final = zone_of(gateway.settings.time_zone)
        self._memory: Final = read_memory(gateway.locations)
        self._installer = InstallerStatus()
        self._troubles: Final[dict[str, str]] = {}  # by the part that has them
        self._full: Final = FullListeners()
        self._read_installer()
        self._group: Final = asyncio.TaskGroup()
        self._wake: Final = asyncio.Event()
        self._requests: Final = Requests(gateway.locations, clock)
        self._watch: Final = GatewayWatch(gateway, self._memory, clock, self._zone)
        self._run: Final = os.urandom(8).hex()
        self._uploads: Final = Uploads(gateway, clock, lambda: self._memory.main_file)
        self._plan: Final = FetchPlan(self._zone)
        self._supply: Final = Supply(
            gateway, self._memory, clock, launch=self._group.create_task, changed=self._wake.set
        )
        self.sticks: Final = Sticks(gateway, self._supply.import_stick, self._new_report)
        is_hurried = self.is_installing or not self._memory.contact_ms
        self._contact: Final = Contact(
            gateway,
            self._memory,
            clock,
            first_s_max=0 if is_prompt else HURRIED_FIRST_S_MAX if is_hurried else FIRST_S_MAX,
            report=self._fresh_report,
            ended=self._question_ended,
        )
        share = gateway.settings.share
        self._share: Final = (
            None if share is None else ShareServer(share, Inbox(gateway.locations.inbox), self.notified)
        )
        self._orders: tuple[Orders, int] | None = None  # with the monotonic time at which they came
        self._updates: tuple[Update, ...] = ()
        self._certificate_end_ms = certificate_end_ms(gateway.locations)
        self._is_started = False  # what changes before that waits for the first question

    @property
    def is_installing(self) -> bool:
        """Whether an update is being switched or watched."""
        return any(one.phase in UNDER_WAY for one in self._installer.updates)

    async def run(self) -> None:
        """Until cancelled."""
        try:
            async with self._group:
                await self._watch.look()
                self._step()
                self._is_started = True
                if self.gateway.identity.url:
                    self._group.create_task(self._contact.run())
                if self.gateway.identity.is_paired:
                    self._group.create_task(self._uploads.run())
                if self._share is not None:
                    self._group.create_task(self._keep_sharing(self._share))
                if self.gateway.settings.stream is not None and self.gateway.identity.is_paired:
                    self._group.create_task(self._follow_news(self.gateway.settings.stream))
                self._group.create_task(self.sticks.run())
                self._group.create_task(self._keep_watching())
                await self._keep_stepping()
        finally:
            self._contact.close()

    # For people and the gateway

    def view(self) -> AgentView:
        """As of the last step."""
        view, supply = view_of(self.gateway.identity, self.gateway.settings, self._memory), self._supply
        return replace(
            view,
            report=view.report and replace(view.report, updates=self._updates or view.report.updates),
            contact_trouble=self._contact.trouble,
            next_question_s=self._contact.next_question_s if self.gateway.identity.url else None,
            protocol=supply.protocol,
            certificate_expires_ms=self._certificate_end_ms,
            line_bytes_total=supply.line_bytes,
            neighbour_bytes_total=supply.neighbour_bytes,
            shared_bytes_total=0 if self._share is None else self._share.sent_bytes,
            neighbours=supply.neighbours,
            sticks=self.sticks.views,
        )

    def notified(self) -> None:
        """Somebody says that there is news."""
        self._contact.notified()

    async def ask_now(self) -> None:
        """Returns once the server's answer is verified, or it is clear why not. Raises `FleetError`."""
        if not self.gateway.identity.url:
            raise FleetError("this gateway has no server to ask: its updates come by stick")
        self._supply.end_pauses()
        await self._contact.ask_now()
        await self._supply.verification_ended()
        self._step()

    def demand(self, number: str, by: str) -> None:
        """A person wants a roll-out now: it waits for no turn, window or cheap hour. Raises `FleetError`."""
        offer = next((one for one in self._offers() if str(one.rollout.number) == number.strip(" #")), None)
        if offer is None:
            numbers = ", ".join(str(one.rollout.number) for one in self._offers()) or "there is none"
            raise FleetError(f"found the roll-out {number!r:.40}, expected one for this gateway: {numbers}")
        update = next((one for one in self._updates if one.rollout == offer.rollout.number), None)
        if offer.manifest is None:
            raise FleetError(offer.unfit)
        if update is not None and (update.phase == "kept" or update.phase in UNDER_WAY):
            state = "installed" if update.phase == "kept" else "being installed"
            raise FleetError(f"{offer.rollout.title} is {state} already")
        self._memory.notes[offer.rollout.number].demanded_by = by or "a person at the gateway"
        self._supply.end_pauses()
        self._step()
        self._save()

    # The step

    async def _keep_stepping(self) -> None:
        while True:
            await wait_at_most(BUSY_STEP_S if self._is_inbox_in_use() else STEP_S, self._wake)
            self._wake.clear()
            self._step()

    def _step(self) -> Report:
        """Look at everything, and do what follows from it. Returns the report of now, without a serial."""
        if self._share is not None:
            self._full.observe("share", self._share.load(), self._clock.monotonic_ns())
        installed = self._installer.installed
        self._read_installer()
        if installed != self._installer.installed:
            self._supply.store_changed()
        report = report_without_updates(self.gateway.identity, self.gateway.settings, self._installer)
        situation = self._situation(next(one.version for one in report.installed if one.kind == "release"))
        updates = updates_of(situation)
        self._ask_installer(situation, updates)
        self._supply.steer(
            self._plan.fetches(situation, updates, self._supply.checked, self._watch.line),
            [one.rollout for one in updates if one.phase != "kept" and one.rollout in situation.notes],
            is_installing=self._is_inbox_in_use(),
        )
        report = replace(
            report,
            updates=updates,
            cluster=self._watch.presence,
            shares_at=self.gateway.shares_at,
            trouble=self._trouble(),
            condition=self._watch.condition,
            run=self._run,
            host=self._host(),
            ask_s=math.ceil(self.gateway.settings.ask_s),
            remote_support=self.gateway.settings.remote_support,
        )
        last = self._memory.report
        report = following(last, report, max(0, self._clock.wall_ns() // 1_000_000))
        self._updates = report.updates
        if has_news(last, report):
            self._log_changes(last, report)
            self._memory.report = report
            self._save()
            if self._is_started:
                self._contact.changed()
        return report

    def _host(self) -> str:
        name, host = self.gateway.settings.gateway, platform.node().encode(errors="replace").decode()
        return (f"{name} on {host}" if name and name != host else host)[:256]

    def _situation(self, release: str) -> Situation:
        now_ms, offers, memory = self._now_ms(), self._offers(), self._memory
        postponed = self._plan.postponed(offers, memory.notes, self._supply.checked, self._watch.line, now_ms)
        return Situation(
            now_ms=now_ms,
            zone=self._zone,
            is_paired=self.gateway.identity.is_paired,
            offers=offers,
            notes=memory.notes,
            installer=self._installer,
            release=release,
            expires_ms=0 if memory.verified is None else memory.verified.expires_ms,
            postponed=postponed if self.gateway.identity.url else {},
            cluster=self._watch.seat,
            recalled=memory.recalled,
            is_clock_behind=is_clock_behind(self._clock.wall_ns() // 1_000_000, now_ms),
        )

    def _is_inbox_in_use(self) -> bool:
        """Whether the installer reads it now, or is about to."""
        is_asked = self._requests.is_pending(self._installer) and not self._requests.trouble()
        return is_asked or any(one.phase == "installing" for one in self._installer.updates)

    def _ask_installer(self, situation: Situation, updates: tuple[Update, ...]) -> None:
        memory = self._memory
        if self._requests.is_pending(self._installer):
            return
        is_fresh = self._orders is not None and self._clock.monotonic_ns() - self._orders[1] < ORDERS_S * 1e9
        orders = self._orders[0] if self._orders is not None and is_fresh else None
        request = next_request(situation, updates, orders, is_unreached=bool(self._contact.trouble))
        if request is None and not self.is_installing and (memory.has_new_keys or self._has_moved()):
            request = InstallRequest(action="refresh")
        if request is None or (request.action != "go_back" and self._supply.is_changing_plan):
            return
        if request.action == "install" and request.rollout not in self._supply.checked:
            return
        try:
            is_made = self._requests.make(request, self._installer)
        except FleetError as error:
            self._troubles["request"] = str(error)
            return
        self._troubles.pop("request", None)
        if is_made and request.action != "go_back":
            memory.has_new_keys = False  # the installer takes them over with each verification
        if is_made and request.action == "install":
            self._orders = None  # a permit holds once
            notes = memory.notes[request.rollout]
            notes.attempt, notes.requests, notes.demanded_by = request.attempt, notes.requests + 1, ""
            self._save()

    def _read_installer(self) -> None:
        try:
            self._installer = read_installer_status(self.gateway.locations)
        except FleetError as error:
            self._troubles["installer"] = str(error)
        else:
            self._troubles["installer"] = self._installer.trouble

    def _offers(self) -> tuple[Offer, ...]:
        """None of a group that the gateway leaves, or has left."""
        verified = self._memory.verified
        if verified is None or verified.plan.group != self.gateway.identity.group or self._has_moved():
            return ()
        fallbacks = (offer for offer in verified.fallbacks if offer.rollout.number in self._memory.fallbacks)
        return (*verified.offers, *fallbacks)

    def _has_moved(self) -> bool:
        """Whether the plan sends it to a group that the installer has not made it join yet."""
        identity, verified = self.gateway.identity, self._memory.verified
        if verified is None or verified.plan.group != identity.group:
            return False
        return verified.plan.moves.get(identity.gateway, identity.group) != identity.group

    def _trouble(self) -> str:
        found = [
            self._supply.trouble,
            *self._troubles.values(),
            *self._full.troubles.values(),
            warning_of_allowance(self.gateway.locations),
        ]
        if not self.is_installing:
            found.append(self._requests.trouble())
        if self._now_ms() - self._clock.wall_ns() // 1_000_000 > CLOCK_BEHIND_MS_MAX:
            found.append("the gateway's clock is behind the date of the newest publication: set it")
        return "; ".join(filter(None, found))[:REASON_CHARACTERS_MAX]

    def _log_changes(self, last: Report | None, report: Report) -> None:
        before = set() if last is None else {(one.rollout, one.phase) for one in last.updates}
        for one in report.updates:
            if (one.rollout, one.phase) not in before:
                facts = {"rollout": one.rollout, "phase": one.phase}
                _log.info(
                    "an update has a new phase", extra=facts | ({"reason": one.reason} if one.reason else {})
                )

    def _save(self) -> None:
        """On a full disk the agent works on from its memory, and says so."""
        try:
            write_record(self.gateway.locations.agent_memory, self._memory)
        except FleetError as error:
            self._troubles["memory"] = str(error)
        else:
            self._troubles.pop("memory", None)

    def _now_ms(self) -> int:
        """It cannot be earlier than the newest publication."""
        verified = self._memory.verified
        return max(self._clock.wall_ns() // 1_000_000, 0 if verified is None else verified.published_ms)

    # The other parts

    def _new_report(self) -> Report:
        report = self._memory.report = self._step()
        return report

    async def _fresh_report(self) -> Report:
        """The server gives a member of a cluster its turn by this, so the gateway is asked first."""
        await self._watch.look()
        return self._new_report()

    def _question_ended(self, report: Report, mark: str | None, orders: Orders | None) -> None:
        if mark is not None:
            self._supply.announced(mark)
        self._orders = None if orders is None else (orders, self._clock.monotonic_ns())
        if orders is not None:
            note_orders(self._memory.notes, report.updates, orders)
            self._uploads.set_requests(orders.upload)
            self._memory.fallbacks, self._memory.recalled = orders.fallbacks, orders.recalled
            self._plan.expect_turns(orders.turn_in_s, self._now_ms())
            self._memory.neighbours = orders.neighbours or self._memory.neighbours
            self._certificate_end_ms = certificate_end_ms(self.gateway.locations)
        self._step()
        self._save()

    async def _keep_watching(self) -> None:
        while True:
            await asyncio.sleep(LOOK_S)
            if await self._watch.look():
                self._save()
            self._contact.observe(self._watch.condition)

    async def _follow_news(self, server: Address) -> None:
        if advice := what_to_install("grpc"):
            self._troubles["stream"] = f"stream: {advice}"
            return
        from gateway.fleet.agent.news_stream import follow_news

        await follow_news(self.gateway.locations, server, self.notified)

    async def _keep_sharing(self, share: ShareServer) -> None:
        """Its address may come only after the agent has started."""
        with contextlib.closing(share):
            while True:
                try:
                    await share.start()
                except OSError as error:
                    reason = error.strerror or str(error)
                    self._troubles["share"] = f"share: cannot listen on {share.settings.listen}: {reason}"
                    await asyncio.sleep(LISTEN_AGAIN_S)
                else:
                    self._troubles.pop("share", None)
                    await asyncio.Event().wait()
