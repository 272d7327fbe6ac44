"""A configuration played without a device, a broker or a disk: from readings to messages, and back to writes.

Everything between is what runs: the drivers' decoders, expressions, the hub with its reports, the rules; and
back the rules for commands, the gatekeeper's objections, expressions turned around, the drivers' writes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.cases import Scan
from gateway.config.maps import Expected, Given
from gateway.config.scalars import choice
from gateway.config.site import PublishRule
from gateway.core.batch import Batch
from gateway.core.driver import CompiledLink
from gateway.core.errors import InvariantError
from gateway.core.point import Layout, Priority, Value
from gateway.core.ports import Receipt
from gateway.core.quality import BAD, NOT_YET_READ, Quality, parse
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.commands.audit import Audit, AuditContents
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.flow.hub import Hub, Stream
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.report import ReportPolicy
from gateway.pipeline.flow.uplink import OwnMessages
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.expressions import compile_expressions
from gateway.pipeline.plan.plugins import client_of, driver_plugin
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import LANES, columns_of, kept_rule, stream_name
from gateway.pipeline.translate.command import ParsedCommand

BEGIN_NS: Final = 1_767_225_600_000_000_000  # 2026-01-01T00:00:00Z, when the first values of a case are read
SCAN_NS: Final = 1_000_000_000  # between two readings of a case
_UNREAD: Final = BAD | NOT_YET_READ


class RehearsedMessage(msgspec.Struct, frozen=True):
    """One message, and the rule that made it."""

    rule: PublishRule
    topic: str
    payload: bytes


class RehearsalResult(msgspec.Struct, frozen=True):
    """What comes of values that are read: messages, and by device/tag what bridges write to other devices.

    `readings`: by tag, of the last scan, before anything is calculated from them.
    """

    messages: list[RehearsedMessage]
    written: dict[str, Value]
    readings: dict[str, tuple[Value, Quality]] = {}


class Write(msgspec.Struct, frozen=True):
    """What a command comes to: the value that the driver is given, and the requests that it sends."""

    device: str
    tag: str
    value: Value
    sent: tuple[bytes, ...]


class _Still:
    """A clock that is set."""

    def __init__(self) -> None:
        self.now_ns = BEGIN_NS - SCAN_NS

    def wall_ns(self) -> int:
        return self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return True


class _ReportCollector:
    """The journal's place: what was reported since somebody looked."""

    def __init__(self) -> None:
        self.batches: list[tuple[Batch, str]] = []

    def append(self, batches: Sequence[tuple[Batch, str]], *, lane: Priority) -> Receipt:  # noqa: ARG002 - as a journal has it
        self.batches += batches
        return self

    def commit_soon(self) -> None:
        """Nothing waits for a disk here."""

    def is_blocked(self) -> bool:
        return False

    def is_committed(self) -> bool:
        return True

    def on_commit(self, callback: object) -> None:
        """Nobody here waits for it."""


class Rehearsal:
    """One configuration on the stage. Each `played` and `written` begins anew."""

    def __init__(self, compiled: Compiled) -> None:
        self.compiled: Final = compiled
        self._layouts: Final = {
            (layout.device, tag): layout for layout in compiled.layouts for tag in layout.index
        }
        self._kept: Final = [
            (str(rule.index), columns_of(kept_rule(rule), compiled.layouts)) for rule in compiled.site.publish
        ]
        self._routes: Final = RuleCompiler(compiled.site).routes
        self._rules: Final = {str(rule.index): rule for rule in compiled.site.publish}
        clock = _Still()
        self._gatekeeper: Final = Gatekeeper(
            clock=clock,
            audit=Audit(RealFileSystem(), Path("audit")),  # never opened: nothing is accepted here
            opened=AuditContents(taken=[], refused=[], problems=[]),
            run_in_thread=_never,
            offline_reason=lambda _device: "",
        )
        self._dispatcher: Final = CommandDispatcher(
            gatekeeper=self._gatekeeper,
            clock=clock,
            launch=lambda _name, task: task.close(),
            target_of=lambda _device: None,
            hold=_nothing,
            release=_nothing,
        )
        self._dispatcher.set_rules(compiled.site, compiled.layouts, compiled.writables)

    def played(self, scans: Sequence[Scan]) -> RehearsalResult:
        """What comes of the last of these scans; tags that no scan has are not read yet.

        A value is reported where it changed, whatever the rule's `report` says of times. Raises ValueError,
        for people.
        """
        site, clock, kept = self.compiled.site, _Still(), _ReportCollector()
        layouts = self.compiled.layouts
        hub = Hub(clock=clock, journal=kept, epoch=1, image=Image(()), set_alarm=lambda _deadline_ns: None)
        hub.calculate(compile_expressions(site, layouts).blocks)
        streams = [
            Stream(name=name, policy=ReportPolicy(), lane=lane, columns=columns[lane])
            for name, columns in self._kept
            for lane in LANES
        ]
        bridges = Bridges(
            commands=self._dispatcher,
            read=lambda _device, _tag: None,
            clock=clock,
            launch=lambda _name, task: task.close(),
        )
        bridges.set(self.compiled.bridges.bridges)
        replace = msgspec.structs.replace
        streams_of_bridges = [
            (replace(one, policy=replace(one.policy, min_ns=0)), (bridges,))
            for one in self.compiled.bridges.streams
        ]
        hub.connect([*((stream, ()) for stream in streams), *streams_of_bridges], Image(layouts))
        hub.derive(self.compiled.virtual)
        columns: dict[Layout, list[tuple[Value, Quality]]] = {}
        values: dict[tuple[str, str], tuple[Value, Quality]] = {}
        for values in map(self._read, scans):
            for device, tag in values:
                layout = self._layouts[device, tag]
                if layout not in columns:
                    columns[layout] = [(None, _UNREAD)] * len(layout)
                    hub.put(_batch(layout, columns[layout], clock.now_ns))
            clock.now_ns += SCAN_NS
            kept.batches.clear()
            bridges.take_waiting()
            for (device, tag), one in values.items():
                layout = self._layouts[device, tag]
                columns[layout][layout.index[tag]] = one
            for layout, found in columns.items():
                hub.put(_batch(layout, found, clock.now_ns))
        messages = [made for batch, name in kept.batches for made in self._made(self._rules[name], batch)]
        return RehearsalResult(
            messages, bridges.take_waiting(), {tag: one for (_, tag), one in values.items()}
        )

    def _made(self, rule: PublishRule, batch: Batch) -> Iterable[RehearsedMessage]:
        uplink = self.compiled.uplinks[rule.uplink]
        if isinstance(uplink, OwnMessages):
            yield RehearsedMessage(rule, *uplink.message(rule, batch))
        for route in self._routes(stream_name(rule), batch.layout):
            for topic, payload in route.messages(batch):
                yield RehearsedMessage(rule, topic.decode(), payload)

    def _read(self, scan: Scan) -> dict[tuple[str, str], tuple[Value, Quality]]:
        """What the drivers give for it."""
        found: dict[tuple[str, str], tuple[Value, Quality]] = {}
        site = self.compiled.site
        for name, one in scan.items():
            device, _, tag = name.partition("/")
            spec = site.devices.get(device)
            if spec is None:
                raise ValueError(f"found no device {device}, expected {choice(device, site.devices)}")
            if tag and (device, tag) not in self._layouts:
                raise ValueError(f"found no tag {name}, expected {choice(tag, spec.tags)}")
            if isinstance(one, Expected):
                found[device, tag] = (one.value, parse(one.quality))
                continue
            found |= {(device, own): reading for own, reading in self._decoded(device, one).items()}
        return found

    def _decoded(self, device: str, given: Mapping[str | int, Given]) -> dict[str, tuple[Value, Quality]]:
        spec = self.compiled.site.devices[device]
        module = driver_plugin(spec.driver).cases()
        if module is None:
            raise ValueError(
                f"found bytes for {device}, expected {device}/TAG: VALUE, as for all {spec.driver}"
            )
        found = module.read_case(self._alone(device), given)
        if not found:
            listed = ", ".join(map(str, given))
            raise ValueError(f"found {listed} alone, expected all that a tag of {device} is made of")
        return dict(found)

    def _alone(self, device: str) -> CompiledLink:
        """The parts of a device's link as if it had no other one."""
        site, spec = self.compiled.site, self.compiled.site.devices[device]
        return client_of(spec.driver)(site.links[spec.link], [spec.as_read()], site.scans)

    def objection(self, said: ParsedCommand) -> str:
        """Why a command would be refused; empty where it would not."""
        return self._gatekeeper.objection(said, issuer="rehearsal")

    def topics_of(self, point: str) -> list[str]:
        """Where `device/tag` can be commanded."""
        return self._dispatcher.topics_of(point)

    def written(self, uplink: str | None, topic: str, payload: bytes) -> Write:
        """What a message on a command topic makes a driver do. Raises ValueError with why it is refused."""
        names = [uplink] if uplink is not None else list(self.compiled.site.uplinks)
        refused = "no `commands` rule takes this topic"
        for name in names:
            _rule, said = self._dispatcher.understood(name, topic, payload)
            if isinstance(said, ParsedCommand):
                return self._carried_out(said, issuer=f"uplink:{name}")
            if said is not None and said.target != topic:  # it is a topic of ours
                raise ValueError(said.reason)
            refused = refused if said is None else said.reason
        raise ValueError(refused)

    def _carried_out(self, said: ParsedCommand, *, issuer: str) -> Write:
        if reason := self._gatekeeper.objection(said, issuer=issuer):
            raise ValueError(reason)
        write = self.compiled.expressions.writes.get(f"{said.device}/{said.tag}")
        value = said.value if write is None else write(said.value)
        driver = self.compiled.site.devices[said.device].driver
        module = driver_plugin(driver).cases()
        sent = () if module is None else module.write_case(self._alone(said.device), said.tag, value, {})
        return Write(said.device, said.tag, value, sent)


def _batch(layout: Layout, column: Sequence[tuple[Value, Quality]], now_ns: int) -> Batch:
    values, qualities = zip(*column, strict=True)
    return Batch(
        layout=layout,
        values=values,
        quality=qualities[0] if len(set(qualities)) == 1 else qualities,
        received_ns=now_ns,
        monotonic_ns=now_ns,
    )


async def _never(call: Callable[[], None]) -> None:
    raise InvariantError(f"a rehearsal would do {call!r}")


def _nothing() -> None:
    """Nothing is urgent here."""
