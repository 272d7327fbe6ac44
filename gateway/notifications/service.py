"""The service `notify`: who is told of alarms, by mail, webhook or MQTT, and whether they were reached."""

from __future__ import annotations

import datetime
import logging
import uuid
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.blocking_call import BlockingCall
from gateway.aio.threads import Worker
from gateway.api.alarms import RecipientStatus
from gateway.api.source import rfc3339
from gateway.config.notify import NotifySpec, Recipient
from gateway.config.site import Site
from gateway.config.zones import zone_of
from gateway.core.alarms import AlarmPriority, Alarms, AlarmState, Fault, ReportedAlarms
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.core.service import Service, ServiceHealth
from gateway.core.tasks import Launch
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile
from gateway.notifications.mail import NotSent, send_mail
from gateway.notifications.planner import WAITING, WAITING_MAX, Piece, RecipientPlan, SavedRecipient, take_all
from gateway.notifications.text import Sender, body, subject
from gateway.notifications.uplink_message import Publish, publish
from gateway.notifications.webhook import post

_log = logging.getLogger("gateway.notify")

FILE: Final = "notifications.json"
SOURCE: Final = "notify"  # in front of the name of a recipient, in alarms about it
AGAIN_NS: Final = (10_000_000_000, 60_000_000_000, 600_000_000_000)  # after the first failure, the second …
FAILING_AFTER: Final = 2  # failures in a row: then it is an alarm


class AlarmMessage(msgspec.Struct, frozen=True, kw_only=True):
    """What is posted or published."""

    type: str = "alarms"  # or "test"
    id: str  # the same when it is sent again
    gateway: str
    site: str
    time: str
    alarms: tuple[Piece, ...] = ()
    more: int = 0  # alarms for which there was no room


class _Recipient:
    """One of them as it is now."""

    def __init__(self, name: str, plan: RecipientPlan) -> None:
        self.name: Final = name
        self.plan: Final = plan
        self.is_sending = False
        self.tried: tuple[Piece, ...] = ()  # and not taken
        self._identity = ""
        self.failures = 0
        self.fault = ""
        self.sent = 0
        self.last_sent_ns: int | None = None

    def identity_for(self, pieces: tuple[Piece, ...]) -> str:
        """The same while the same pieces are tried again: who has the message already can tell."""
        if pieces != self.tried:
            self._identity, self.tried = new_identity(), pieces
        return self._identity

    def status(self) -> RecipientStatus:
        """For people."""
        return RecipientStatus(
            name=self.name,
            by=self.plan.recipient.ways[0],
            waiting=len(self.plan.waiting),
            sent_total=self.sent,
            last_sent=None if self.last_sent_ns is None else rfc3339(self.last_sent_ns),
            fault=self.fault,
        )


class Notifications(Service[Site]):
    """Tells people. Nothing waits for it, and what is not taken waits here, on disk."""

    def __init__(
        self,
        *,
        alarms: Callable[[], Alarms | None],
        clock: Clock,
        filesystem: FileSystem,
        state: Path,
        launch: Launch,
        publish: Publish,
    ) -> None:
        self._publish: Final = publish
        self._alarms: Final = alarms
        self._clock: Final = clock
        self._launch: Final = launch
        self._file: Final = WholeFile(filesystem, state / FILE)
        self._worker: Final = Worker("notify")
        self._recipients: dict[str, _Recipient] = {}
        self._end_following: Callable[[], None] = lambda: None
        self._spec: NotifySpec | None = None
        self._sender: Sender

    # Life

    async def start(self, section: Site) -> None:
        """Go on with what was not delivered."""
        remembered = await self._worker.run(self._read)
        await self._use(section, remembered)

    async def reload(self, section: Site) -> bool:
        """Other recipients; those that stay go on."""
        await self._use(section, {name: one.plan.remembered() for name, one in self._recipients.items()})
        return True

    async def stop(self) -> None:
        """Keep what waits."""
        self._end_following()
        await self._save()
        self._worker.close()

    async def _use(self, site: Site, remembered: Mapping[str, SavedRecipient]) -> None:
        spec, alarms = site.notify, self._alarms()
        if spec is None or alarms is None:
            raise GatewayError("this site has no alarms to tell of")
        zone = await self._worker.run(lambda: zone_of(site.time_zone))
        self._sender = Sender(gateway=site.name, site=site.site, zone=zone, console=spec.console)
        self._spec, before = spec, self._recipients
        self._recipients = {}
        now_ns = self._clock.monotonic_ns()
        for name, recipient in spec.to.items():
            known = before.get(name)
            if known is None or known.plan.recipient != recipient:
                known = _Recipient(name, RecipientPlan(recipient, remembered.get(name)))
                take_all(known.plan, alarms.current(), now_ns)
            self._recipients[name] = known
        self._end_following()
        self._end_following = alarms.subscribe(self._changed)

    def _read(self) -> dict[str, SavedRecipient]:
        try:
            data = self._file.read()
            return {} if data is None else msgspec.json.decode(data, type=dict[str, SavedRecipient])
        except (StorageError, msgspec.MsgspecError) as error:
            _log.error("messages that were not delivered are lost", extra={"reason": str(error)})
            return {}

    async def _save(self) -> None:
        changed = [one.plan for one in self._recipients.values() if one.plan.has_changed]
        if not changed:
            return
        data = msgspec.json.encode({name: one.plan.remembered() for name, one in self._recipients.items()})
        for plan in changed:
            plan.has_changed = False
        try:
            await self._worker.run(lambda: self._file.write(data))
        except StorageError as error:
            _log.error("messages that wait are not kept for a restart", extra={"reason": str(error)})

    # What happens

    def _changed(self, state: AlarmState) -> None:
        if state.source.startswith(f"{SOURCE} ") and state.is_active:
            silent = state.source.removeprefix(f"{SOURCE} ")  # it cannot be told that it cannot be told
        else:
            silent = ""
        for name, one in self._recipients.items():
            if name != silent:
                one.plan.take(state, self._clock.monotonic_ns())

    def each_second(self) -> None:
        """Whose time has come."""
        alarms = self._alarms()
        if alarms is None:
            return
        now_ns = self._clock.monotonic_ns()
        local = datetime.datetime.fromtimestamp(self._clock.wall_ns() / 1e9, self._sender.zone)
        is_changed = False
        for one in self._recipients.values():
            minute = local.hour * 60 + local.minute
            one.plan.look(alarms.find, now_ns, weekday=local.weekday(), minute=minute)
            is_changed |= one.plan.has_changed
            if not one.is_sending and one.plan.waiting and one.plan.due(now_ns):
                one.is_sending = True
                self._launch("notify", self._send(one))
        if is_changed:
            self._launch("notify", self._save())

    async def _send(self, one: _Recipient) -> None:
        pieces = one.plan.due(self._clock.monotonic_ns())
        more = len(one.plan.waiting) - len(pieces)
        try:
            await self._hand_over(one.plan.recipient, pieces, more, one.identity_for(pieces))
        except NotSent as error:
            self._failed(one, str(error))
        else:
            one.plan.delivered(len(pieces) + more, self._clock.monotonic_ns())
            one.tried = ()
            self._succeeded(one)
        finally:
            one.is_sending = False

    async def _hand_over(
        self, recipient: Recipient, pieces: Sequence[Piece], more: int, identity: str
    ) -> None:
        """Raises `NotSent`."""
        sender, spec = self._sender, self._spec
        assert spec is not None
        if recipient.mail:
            server = spec.server
            assert server is not None  # the configuration has been checked
            line = subject(sender, pieces) if pieces else f"[{sender.gateway}] test"
            text = body(sender, pieces, more=more) if pieces else _TEST
            await _beside(lambda: send_mail(server, recipient.mail, line, text))
            return
        now_ns = self._clock.wall_ns()
        message = AlarmMessage(
            type="alarms" if pieces else "test",
            id=identity,
            gateway=sender.gateway,
            site=sender.site,
            time=rfc3339(now_ns),
            alarms=tuple(pieces),
            more=more,
        )
        data = msgspec.json.encode(message)
        if recipient.mqtt is not None:
            await publish(self._publish, recipient.mqtt, data)
            return
        url, file = recipient.webhook or "", recipient.secret_file
        secret = None if file is None else Path(file)
        await _beside(lambda: post(url, secret, identity, data, now_s=now_ns // 1_000_000_000))

    def _failed(self, one: _Recipient, reason: str) -> None:
        one.failures += 1
        if one.fault != reason:
            _log.warning("somebody cannot be told of alarms", extra={"recipient": one.name, "reason": reason})
        one.fault = reason
        wait_ns = AGAIN_NS[min(one.failures, len(AGAIN_NS)) - 1]
        one.plan.failed(self._clock.monotonic_ns() + wait_ns)
        if one.failures >= FAILING_AFTER:
            text = f"{one.name} cannot be told of alarms: {reason}"
            self._report(one.name, [Fault(code="failing", text=text, priority=AlarmPriority.HIGH)])

    def _succeeded(self, one: _Recipient) -> None:
        if one.fault:
            _log.info("can be told of alarms again", extra={"recipient": one.name})
        one.failures, one.fault = 0, ""
        one.sent += 1
        one.last_sent_ns = self._clock.wall_ns()
        self._report(one.name, [])

    def _report(self, name: str, faults: Collection[Fault]) -> None:
        alarms: object = self._alarms()
        if isinstance(alarms, ReportedAlarms):
            alarms.report(f"{SOURCE} {name}", faults)

    # For people

    async def test(self, name: str) -> str:
        """Send a message now. Why it was not taken; empty if it was. Raises `KeyError`."""
        one = self._recipients[name]
        try:
            await self._hand_over(one.plan.recipient, (), 0, new_identity())
        except NotSent as error:
            self._failed(one, str(error))
            return str(error)
        self._succeeded(one)
        return ""

    def recipients(self) -> list[RecipientStatus]:
        """All of them."""
        return [one.status() for one in self._recipients.values()]

    def status(self) -> object:
        """As `recipients`."""
        return self.recipients()

    def levels(self) -> Iterable[Level]:
        """What is bounded here: of all recipients together."""
        plans = [one.plan for one in self._recipients.values()]
        waiting, dropped = sum(len(plan.waiting) for plan in plans), sum(plan.dropped for plan in plans)
        return (WAITING.at(waiting, WAITING_MAX * len(plans), dropped),)

    def health(self) -> ServiceHealth:
        """Who cannot be reached."""
        return ServiceHealth(
            warnings=tuple(
                [
                    f"{one.name} cannot be told of alarms: {one.fault}"
                    for one in self._recipients.values()
                    if one.failures >= FAILING_AFTER
                ]
            )
        )


async def _beside(send: Callable[[], None]) -> None:
    """On a thread of its own: a mail server that hangs holds up neither a pager nor the gateway's end."""

    def work() -> NotSent | None:
        try:
            send()
        except NotSent as error:
            return error
        return None

    refused = await BlockingCall("notify", work).result()
    if refused is not None:
        raise refused


def new_identity() -> str:
    """Of a message."""
    return f"msg_{uuid.uuid4().hex}"


_TEST: Final = "This is a test. If you read it, alarms of this gateway will reach you.\n"
