"""The fleet agent for one identity and one set of settings.

It assembles and coordinates the agent's components.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import platform
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.keys.zones import load_zone
from gateway.config.plugins.installing import missing_library_message
from gateway.core.clock import Clock
from gateway.core.shown_state import is_outdated
from gateway.fleet.agent.decisions import (
    Situation,
    is_urgent,
    next_request,
    record_orders,
    record_request,
    updates_of,
)
from gateway.fleet.agent.desired import has_moved, offers_for
from gateway.fleet.agent.downloads.fetch_plan import FetchPlan
from gateway.fleet.agent.downloads.sharing import ShareServer
from gateway.fleet.agent.gateway_watch import POLL_INTERVAL_S, GatewayWatch
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.agent.inbox_manager import InboxManager
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.memory import Memory, read_memory, write_record
from gateway.fleet.agent.poll_schedule import FIRST_S_MAX, HURRIED_FIRST_S_MAX
from gateway.fleet.agent.poller import Poller
from gateway.fleet.agent.reporting import (
    log_phases,
    read_installer_status,
    report_without_updates,
    stamp_report,
    unacknowledged,
    view_of,
)
from gateway.fleet.agent.requests import Requests
from gateway.fleet.agent.sticks import Sticks
from gateway.fleet.agent.uploads import Uploads
from gateway.fleet.agent.upstream import certificate_end_ms
from gateway.fleet.agent.views import AgentView
from gateway.fleet.errors import FleetError
from gateway.fleet.full_listeners import FullListeners
from gateway.fleet.releases.allowance import unsigned_code_warning
from gateway.fleet.report import (
    IN_PROGRESS,
    REASON_CHARACTERS_MAX,
    Orders,
    Report,
    Update,
    has_changed,
    saved_copies_version,
)
from gateway.fleet.settings import Address
from gateway.fleet.trust.verified import Offer
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest
from gateway.fleet.wrong_clock import is_clock_behind

_log = logging.getLogger("gateway.fleet")

STEP_INTERVAL_S: Final = 2.0  # interval between checks of the installer's status and the clock
BUSY_STEP_INTERVAL_S: Final = 0.25  # the same while the installer has a request or is installing
ORDERS_LIFETIME_S: Final = 15.0  # how long the permits from a check-in stay valid
BOARD_INTERVAL_S: Final = 1.0  # interval between samples of the boards while a job is suspended
LISTEN_RETRY_S: Final = 10.0
CLOCK_BEHIND_MS_MAX: Final = 86_400_000


def demanded_offer(text: str, offers: Iterable[Offer], report: Report, memory: Memory) -> Offer:
    """Return the offer with the number that the operator has entered. Raises `FleetError`."""
    by_number = {str(offer.rollout.number): offer for offer in offers}
    offer = by_number.get(text.strip(" #"))
    if offer is None:
        numbers = ", ".join(by_number) or "there are none"
        raise FleetError(f"found the roll-out {text!r:.40}, expected one for this gateway: {numbers}")
    if offer.manifest is None:
        raise FleetError(offer.unfit)
    number, title = offer.rollout.number, offer.rollout.title
    phase = next(update.phase for update in report.updates if update.rollout == number)
    if phase in IN_PROGRESS:
        raise FleetError(f"{title} is already being installed")
    if phase == "kept" and not any(item.is_drifted for item in report.installed if item.rollout == number):
        raise FleetError(f"{title} is already installed")
    if number in {*memory.recalled, *memory.go_back}:
        raise FleetError(f"the fleet server has rolled back {title}: publish it again")
    return offer


class Agent:
    """The fleet agent. Start it with `run`; all methods must be called in the event loop."""

    def __init__(self, gateway: Gateway, clock: Clock, *, is_prompt: bool) -> None:
        """Create the agent. Raises `FleetError`.

        With `is_prompt` it polls immediately, because an operator has just changed something.
        """
        self.gateway: Final = gateway
        self._clock: Final = clock
        self._zone: Final = load_zone(gateway.settings.time_zone)
        self._memory: Final = read_memory(gateway.locations)
        self._installer = InstallerStatus()
        self._errors: Final[dict[str, str]] = {}  # current errors, by component
        self._full: Final = FullListeners()
        self._read_installer()
        self._group: Final = asyncio.TaskGroup()
        self._wake: Final = asyncio.Event()
        self._requests: Final = Requests(gateway.locations, clock)
        self._watch: Final = GatewayWatch(gateway, self._memory, clock, self._zone)
        self._run: Final = os.urandom(8).hex()
        self._uploads: Final = Uploads(gateway, clock, lambda: self._memory.main_file)
        self._plan: Final = FetchPlan(self._zone)
        self._supply: Final = InboxManager(
            gateway, self._memory, clock, launch=self._group.create_task, changed=self._wake.set
        )
        self.sticks: Final = Sticks(gateway, self._supply.import_stick, self._new_report)
        is_hurried = self.is_installing or not self._memory.contact_ms
        self._contact: Final = Poller(
            gateway,
            self._memory,
            clock,
            first_s_max=0 if is_prompt else HURRIED_FIRST_S_MAX if is_hurried else FIRST_S_MAX,
            report=self._fresh_report,
            on_finished=self._on_poll_finished,
        )
        share = gateway.settings.share
        self._share: Final = (
            None
            if share is None
            else ShareServer(share, Inbox(gateway.locations.inbox), self.on_notification)
        )
        self._orders: tuple[Orders, int] | None = None  # with the monotonic time at which they arrived
        self._updates: tuple[Update, ...] = ()
        self._certificate_end_ms = certificate_end_ms(gateway.locations)
        self._is_started = False  # changes before this is set wait for the first poll

    @property
    def is_installing(self) -> bool:
        """Whether an update is being installed or is on probation."""
        return any(entry.phase in IN_PROGRESS for entry in self._installer.updates)

    async def run(self) -> None:
        """Run all of the agent's tasks until cancelled."""
        try:
            async with self._group:
                await self._watch.poll()
                self._step()
                self._is_started = True
                if self.gateway.identity.url:
                    self._group.create_task(self._contact.run())
                if self.gateway.identity.is_paired:
                    self._group.create_task(self._uploads.run())
                if self._share is not None:
                    self._group.create_task(self._keep_sharing(self._share))
                if self.gateway.settings.stream is not None and self.gateway.identity.is_paired:
                    self._group.create_task(self._follow_announcements(self.gateway.settings.stream))
                self._group.create_task(self.sticks.run())
                self._group.create_task(self._keep_watching())
                self._group.create_task(self._keep_watching_boards())
                await self._keep_stepping()
        finally:
            self._contact.close()

    # Interface for operators and the gateway

    def view(self) -> AgentView:
        """Return the agent's state as of the last step."""
        view, supply = view_of(self.gateway.identity, self.gateway.settings, self._memory), self._supply
        return replace(
            view,
            report=view.report and replace(view.report, updates=self._updates or view.report.updates),
            contact_trouble=self._contact.last_error,
            server_certificate_warning=self._contact.certificate_warning,
            next_question_s=self._contact.next_poll_s if self.gateway.identity.url else None,
            protocol=supply.protocol,
            certificate_expires_ms=self._certificate_end_ms,
            line_bytes_total=supply.line_bytes,
            neighbour_bytes_total=supply.neighbour_bytes,
            shared_bytes_total=0 if self._share is None else self._share.sent_bytes,
            neighbours=supply.neighbours,
            sticks=self.sticks.views,
        )

    def on_notification(self) -> None:
        """Handle a notification that updates may be available."""
        self._contact.on_notification()

    async def poll_now(self) -> None:
        """Poll now, and return once the server's response is verified or has failed. Raises `FleetError`."""
        if not self.gateway.identity.url:
            raise FleetError("this gateway has no update server: it gets its updates by USB stick")
        self._supply.reset_backoffs()
        await self._contact.poll_now()
        await self._supply.verification_ended()
        self._step()

    async def install_now(self, number: str, by: str, *, unless_stopped: bool = False) -> None:
        """Install a roll-out at an operator's request, without waiting for a turn, window or cheap hour.

        Raises `FleetError`.
        """
        await self._watch.poll()
        offer = demanded_offer(number, self._offers(), self._step(), self._memory)
        if unless_stopped and (stop := self._memory.stops.get(offer.rollout.number)):
            raise FleetError(f"nothing was installed, because the roll-out was stopped: {stop.reason}")
        self._memory.notes[offer.rollout.number].demanded_by = by or "an operator at the gateway"
        self._supply.reset_backoffs()
        self._step()
        self._save()

    async def acknowledge(self, by: str, *, if_match: str = "") -> None:
        """Stop reporting the changes on site that updates have replaced so far. Raises `FleetError`."""
        copies = unacknowledged(self._installer, self._memory)
        if is_outdated(if_match, saved_copies_version(copies)):
            raise FleetError("the list of replaced changes has changed meanwhile, so nothing was done")
        for saved in copies:
            _log.info("replaced local change acknowledged", extra={"file": saved.file, "by": by})
            self._memory.acknowledge((saved.id,))
        self._step()

    # The main loop

    async def _keep_stepping(self) -> None:
        while True:
            await wait_at_most(
                BUSY_STEP_INTERVAL_S if self._is_inbox_in_use() else STEP_INTERVAL_S, self._wake
            )
            self._wake.clear()
            self._step()

    def _step(self) -> Report:
        """Evaluate the current state and act on it. Return the current report, without a serial number."""
        if self._share is not None:
            self._full.observe("share", self._share.load(), self._clock.monotonic_ns())
        installed = self._installer.installed
        self._read_installer()
        if installed != self._installer.installed:
            self._supply.store_changed()
        report = report_without_updates(self.gateway.identity, self.gateway.settings, self._installer)
        situation = self._situation(next(item.version for item in report.installed if item.kind == "release"))
        updates = updates_of(situation)
        self._request_install(situation, updates)
        self._supply.schedule(
            self._plan.fetches(situation, updates, self._supply.checked, self._watch.line),
            [
                entry.rollout
                for entry in updates
                if entry.phase != "kept" and entry.rollout in situation.notes
            ],
            is_installing=self._is_inbox_in_use(),
        )
        report = replace(
            self._watch.complete(report),
            updates=updates,
            saved_copies=unacknowledged(self._installer, self._memory),
            shares_at=self.gateway.shares_at,
            trouble=self._error_summary(),
            run=self._run,
            host=self._host(),
            ask_s=math.ceil(self.gateway.settings.ask_s),
            remote_support=self.gateway.settings.remote_support,
        )
        last = self._memory.report
        report = stamp_report(last, report, max(0, self._clock.wall_ns() // 1_000_000))
        self._updates = report.updates
        if has_changed(last, report):
            log_phases(last, report)
            self._memory.report = report
            self._save()
            if self._is_started:
                self._contact.on_change()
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
            go_back=memory.go_back,
            stopped=memory.stopped,
            boards=self._watch.boards.states,
            pending=self._requests.unprepared(self._installer),
            is_clock_behind=is_clock_behind(self._clock.wall_ns() // 1_000_000, now_ms),
        )

    def _is_inbox_in_use(self) -> bool:
        """Return whether the installer is reading the inbox or is about to."""
        is_requested = self._requests.is_pending(self._installer) and not self._requests.warning()
        return is_requested or any(entry.phase == "installing" for entry in self._installer.updates)

    def _request_install(self, situation: Situation, updates: tuple[Update, ...]) -> None:
        memory = self._memory
        is_fresh = (
            self._orders is not None
            and self._clock.monotonic_ns() - self._orders[1] < ORDERS_LIFETIME_S * 1e9
        )
        orders = self._orders[0] if self._orders is not None and is_fresh else None
        request = next_request(situation, updates, orders, is_unreached=bool(self._contact.last_error))
        if (
            request is None
            and not self.is_installing
            and (memory.has_new_keys or has_moved(self.gateway.identity, memory))
        ):
            request = InstallRequest(action="refresh")
        if request is None or (request.action != "go_back" and self._supply.is_changing_plan):
            return
        if request.action == "install" and request.rollout not in self._supply.checked:
            return
        try:
            is_submitted = self._requests.submit(
                request, self._installer, is_urgent=is_urgent(situation, request)
            )
        except FleetError as error:
            self._errors["request"] = str(error)
            return
        self._errors.pop("request", None)
        if is_submitted and (request.action == "install" or not request.rollout):
            memory.has_new_keys = False  # the installer applies new keys with each verification
        if is_submitted and request.action == "install":
            self._orders = None  # a permit is valid only once
            record_request(situation, request)
            self._save()

    def _read_installer(self) -> None:
        try:
            self._installer = read_installer_status(self.gateway.locations)
        except FleetError as error:
            self._errors["installer"] = str(error)
        else:
            self._errors["installer"] = self._installer.trouble

    def _offers(self) -> tuple[Offer, ...]:
        return offers_for(self.gateway.identity, self._memory)

    def _error_summary(self) -> str:
        errors = [
            self._supply.last_error,
            *self._errors.values(),
            *self._full.warnings.values(),
            unsigned_code_warning(self.gateway.locations),
        ]
        if not self.is_installing:
            errors.append(self._requests.warning())
        if self._now_ms() - self._clock.wall_ns() // 1_000_000 > CLOCK_BEHIND_MS_MAX:
            errors.append("the gateway's clock is behind the date of the newest publication: set the clock")
        return "; ".join(filter(None, errors))[:REASON_CHARACTERS_MAX]

    def _save(self) -> None:
        """Persist the agent's state. If the disk is full, continue from memory and report the error."""
        try:
            write_record(self.gateway.locations.agent_memory, self._memory)
        except FleetError as error:
            self._errors["memory"] = str(error)
        else:
            self._errors.pop("memory", None)

    def _now_ms(self) -> int:
        """Return the current time in ms, but no earlier than the newest publication."""
        verified = self._memory.verified
        return max(self._clock.wall_ns() // 1_000_000, 0 if verified is None else verified.published_ms)

    # Callbacks and background tasks

    def _new_report(self) -> Report:
        report = self._memory.report = self._step()
        return report

    async def _fresh_report(self) -> Report:
        """Query the gateway, then return a new report.

        The server uses it to schedule the members of a cluster.
        """
        await self._watch.poll()
        return self._new_report()

    def _on_poll_finished(self, report: Report, mark: str | None, orders: Orders | None) -> None:
        if mark is not None:
            self._supply.on_announcement(mark)
        self._orders = None if orders is None else (orders, self._clock.monotonic_ns())
        if orders is not None:
            record_orders(self._memory.notes, report.updates, orders)
            self._uploads.set_requests(orders.upload)
            self._memory.remember(orders)
            self._plan.expect_turns(orders.turn_in_s, self._now_ms())
            self._certificate_end_ms = certificate_end_ms(self.gateway.locations)
        self._step()
        self._save()

    async def _keep_watching(self) -> None:
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            if await self._watch.poll():
                self._save()
            self._contact.observe(self._watch.condition)

    async def _keep_watching_boards(self) -> None:
        while True:
            await asyncio.sleep(BOARD_INTERVAL_S)
            if self._installer.suspended and await self._watch.poll_boards():
                self._wake.set()

    async def _follow_announcements(self, server: Address) -> None:
        if advice := missing_library_message("grpc"):
            self._errors["stream"] = f"stream: {advice}"
            return
        from gateway.fleet.agent.announcement_stream import follow_announcements

        await follow_announcements(self.gateway.locations, server, self.on_notification)

    async def _keep_sharing(self, share: ShareServer) -> None:
        """Run the share server, retrying until it can listen.

        Its address may appear only after the agent starts.
        """
        with contextlib.closing(share):
            while True:
                try:
                    await share.start()
                except OSError as error:
                    reason = error.strerror or str(error)
                    self._errors["share"] = f"share: cannot listen on {share.settings.listen}: {reason}"
                    await asyncio.sleep(LISTEN_RETRY_S)
                else:
                    self._errors.pop("share", None)
                    await asyncio.Event().wait()
