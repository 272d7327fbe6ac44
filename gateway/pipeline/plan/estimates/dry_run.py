"""Dry run of a configuration without a device, broker or disk: readings to messages, and commands to writes.

The production code is used throughout. Readings pass through the drivers' decoders, expressions, the hub and
the publish rules. Commands pass through the command rules, the gatekeeper's checks, inverse expressions and
the drivers' encoders.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, NoReturn

import msgspec

from gateway.config.mapfiles.cases import Scan
from gateway.config.mapfiles.maps import Expected, RawData
from gateway.config.parsing.scalars import choice
from gateway.config.site import PublishRule
from gateway.core.batch import Batch
from gateway.core.driver import CompiledLink
from gateway.core.errors import FoundExpectedError, InvariantError
from gateway.core.point import Layout, Priority, Value
from gateway.core.ports import Receipt
from gateway.core.quality import BAD, NOT_YET_READ, Quality, parse
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.commands.audit import Audit, AuditContents
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.hub_plan import HubPlan
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.uplink import CustomMessages
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.calculated.expressions import compile_expressions
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.plugins import driver_plugin, load_link_compiler
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import LANES, columns_of, rule_subscription, stream_name
from gateway.pipeline.translate.commands.command import ParsedCommand
from gateway.pipeline.translate.commands.command_group import ParsedGroup
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

FIRST_SCAN_NS: Final = 1_767_225_600_000_000_000  # 2026-01-01T00:00:00Z, the time of a test case's first scan
SCAN_NS: Final = 1_000_000_000  # interval between the scans of a test case
_UNREAD: Final = BAD | NOT_YET_READ


class DryRunMessage(msgspec.Struct, frozen=True):
    """A message from a dry run and the rule that produced it."""

    rule: PublishRule
    topic: str
    payload: bytes


class DryRunResult(msgspec.Struct, frozen=True):
    """The output of a dry run: messages, and bridge writes by device/tag.

    `readings` holds the last scan's values by tag, before any calculation.
    """

    messages: list[DryRunMessage]
    written: dict[str, Value]
    readings: dict[str, tuple[Value, Quality]] = {}


class Write(msgspec.Struct, frozen=True):
    """The result of a command: the value passed to the driver and the requests that the driver sends."""

    device: str
    tag: str
    value: Value
    sent: tuple[bytes, ...]


class _ManualClock:
    """A fake clock that is advanced manually."""

    def __init__(self) -> None:
        self.now_ns = FIRST_SCAN_NS - SCAN_NS

    def wall_ns(self) -> int:
        return self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return True


class _ReportCollector:
    """A stand-in for the journal that collects the reported batches."""

    def __init__(self) -> None:
        self.batches: list[tuple[Batch, str]] = []

    # required by the journal interface
    def append(self, batches: Sequence[tuple[Batch, str]], *, lane: Priority) -> Receipt:  # noqa: ARG002
        self.batches += batches
        return self

    def commit_soon(self) -> None:
        """Do nothing, because there is no disk."""

    def is_blocked(self) -> bool:
        return False

    def is_committed(self) -> bool:
        return True

    def on_commit(self, callback: object) -> None:
        """Ignore the callback, because a dry run does not wait for commits."""


class DryRun:
    """A dry run of one configuration. Each call of `run_scans` or `written` starts from a clean state."""

    def __init__(self, compiled: CompiledSite) -> None:
        self.compiled: Final = compiled
        self._layouts: Final = {
            (layout.device, tag): layout for layout in compiled.layouts for tag in layout.index
        }
        layouts = IndexedLayouts(compiled.layouts)
        self._rule_columns: Final = [
            (str(rule.index), columns_of(rule_subscription(rule), layouts)) for rule in compiled.site.publish
        ]
        self._routes: Final = RuleCompiler(compiled.site).routes
        self._rules: Final = {str(rule.index): rule for rule in compiled.site.publish}
        clock = _ManualClock()
        self._gatekeeper: Final = Gatekeeper(
            clock=clock,
            audit=Audit(RealFileSystem(), Path("audit")),  # never opened: a dry run accepts no commands
            opened=AuditContents(taken=[], refused=[], problems=[]),
            run_in_thread=_forbid_thread_call,
            launch=lambda _name, task: task.close(),
            offline_reason=lambda _device: "",
        )
        self._dispatcher: Final = CommandDispatcher(
            gatekeeper=self._gatekeeper,
            clock=clock,
            launch=lambda _name, task: task.close(),
            target_of=lambda _device: None,
            hold=_noop,
            release=_noop,
        )
        self._dispatcher.set_rules(compiled.site, compiled.layouts, compiled.writables)

    def run_scans(self, scans: Sequence[Scan]) -> DryRunResult:
        """Run the scans and return the output of the last one.

        Tags in no scan have the quality "not yet read".

        Every change is reported, regardless of the intervals in a rule's `report`. Raises ValueError with a
        user-facing message.
        """
        site, clock, collector = self.compiled.site, _ManualClock(), _ReportCollector()
        layouts = self.compiled.layouts
        hub = Hub(
            clock=clock, journal=collector, epoch=1, image=Image(()), set_alarm=lambda _deadline_ns: None
        )
        streams = [
            Stream(name=name, policy=ReportPolicy(), lane=lane, columns=columns[lane])
            for name, columns in self._rule_columns
            for lane in LANES
        ]
        bridges = Bridges(
            commands=self._dispatcher,
            read=lambda _device, _tag: None,
            device_has=lambda _device, _tag, _value: None,
            clock=clock,
            launch=lambda _name, task: task.close(),
        )
        bridges.set(self.compiled.bridges.bridges)
        replace = msgspec.structs.replace
        streams_of_bridges = [
            (replace(bridge_stream, policy=replace(bridge_stream.policy, min_ns=0)), (bridges,))
            for bridge_stream in self.compiled.bridges.streams
        ]
        plan = HubPlan(
            image=Image(layouts),
            streams=[*((stream, ()) for stream in streams), *streams_of_bridges],
            expressions=compile_expressions(site, layouts, is_scaled=True).blocks,
            calculated=self.compiled.virtual,
        )
        hub.configure(plan)
        columns: dict[Layout, list[tuple[Value, Quality]]] = {}
        values: dict[tuple[str, str], tuple[Value, Quality]] = {}
        for values in map(self._read, scans):
            for device, tag in values:
                layout = self._layouts[device, tag]
                if layout not in columns:
                    columns[layout] = [(None, _UNREAD)] * len(layout)
                    hub.put(_batch(layout, columns[layout], clock.now_ns))
            clock.now_ns += SCAN_NS
            collector.batches.clear()
            bridges.drain_pending()
            for (device, tag), reading in values.items():
                layout = self._layouts[device, tag]
                columns[layout][layout.index[tag]] = reading
            for layout, readings in columns.items():
                hub.put(_batch(layout, readings, clock.now_ns))
        messages = [
            message
            for batch, name in collector.batches
            for message in self._messages(self._rules[name], batch)
        ]
        return DryRunResult(
            messages, bridges.drain_pending(), {tag: reading for (_, tag), reading in values.items()}
        )

    def _messages(self, rule: PublishRule, batch: Batch) -> Iterable[DryRunMessage]:
        uplink = self.compiled.uplinks[rule.uplink]
        if isinstance(uplink, CustomMessages):
            yield DryRunMessage(rule, *uplink.message(rule, batch))
        for route in self._routes(stream_name(rule), batch.layout):
            for topic, payload in route.messages(batch):
                yield DryRunMessage(rule, topic.decode(), payload)

    def _read(self, scan: Scan) -> dict[tuple[str, str], tuple[Value, Quality]]:
        """Return the readings that the drivers produce for a scan, by (device, tag)."""
        readings: dict[tuple[str, str], tuple[Value, Quality]] = {}
        site = self.compiled.site
        for name, scan_input in scan.items():
            device, _, tag = name.partition("/")
            spec = site.devices.get(device)
            if spec is None:
                raise FoundExpectedError(f"no device {device}", choice(device, site.devices))
            if tag and (device, tag) not in self._layouts:
                raise FoundExpectedError(f"no tag {name}", choice(tag, spec.tags))
            if isinstance(scan_input, Expected):
                readings[device, tag] = (scan_input.value, parse(scan_input.quality))
                continue
            readings |= {
                (device, tag_name): reading for tag_name, reading in self._decode(device, scan_input).items()
            }
        return readings

    def _decode(self, device: str, raw_data: Mapping[str | int, RawData]) -> dict[str, tuple[Value, Quality]]:
        spec = self.compiled.site.devices[device]
        module = driver_plugin(spec.driver).cases()
        if module is None:
            raise FoundExpectedError(
                f"bytes for {device}",
                f"{device}/TAG: VALUE, because the {spec.driver} driver cannot decode bytes in test cases",
            )
        readings = module.read_case(self._compile_device_link(device), raw_data)
        if not readings:
            listed = ", ".join(map(str, raw_data))
            raise FoundExpectedError(
                f"only {listed}", f"all the data needed for at least one tag of {device}"
            )
        conversions = self.compiled.expressions.conversions
        return {
            tag: conversion.read(*reading) if (conversion := conversions.get(f"{device}/{tag}")) else reading
            for tag, reading in readings.items()
        }

    def _compile_device_link(self, device: str) -> CompiledLink:
        """Compile a device's link as if it were the only device on it."""
        site, spec = self.compiled.site, self.compiled.site.devices[device]
        return load_link_compiler(spec.driver)(site.links[spec.link], [spec.as_read()], site.scans)

    def rejection_reason(self, command: ParsedCommand) -> str:
        """Return why a command would be rejected, or an empty string if it would be accepted."""
        return self._gatekeeper.rejection_reason(command, issuer="rehearsal")

    def topics_of(self, point: str) -> list[str]:
        """Return the command topics that can write `device/tag`."""
        return self._dispatcher.topics_of(point)

    def run_command(self, uplink: str | None, topic: str, payload: bytes) -> Write:
        """Return the write that a message on a command topic causes.

        Raises ValueError with the reason if rejected.
        """
        names = [uplink] if uplink is not None else list(self.compiled.site.uplinks)
        rejection = "no `commands` rule matches this topic"
        for name in names:
            _rule, command = self._dispatcher.parse(name, topic, payload)
            if isinstance(command, ParsedCommand):
                return self._execute(command, issuer=f"uplink:{name}")
            if isinstance(command, ParsedGroup):
                raise FoundExpectedError("a list of values", "one value: a dry run shows one write")
            if command is not None and command.target != topic:  # the topic matched a command rule
                raise ValueError(command.reason)
            rejection = rejection if command is None else command.reason
        raise ValueError(rejection)

    def _execute(self, command: ParsedCommand, *, issuer: str) -> Write:
        if reason := self._gatekeeper.rejection_reason(command, issuer=issuer):
            raise ValueError(reason)
        write = self.compiled.expressions.writes.get(f"{command.device}/{command.tag}")
        value = command.value if write is None else write(command.value)
        raw = self.compiled.expressions.unscaled(f"{command.device}/{command.tag}", value)
        driver = self.compiled.site.devices[command.device].driver
        module = driver_plugin(driver).cases()
        sent = (
            ()
            if module is None
            else module.write_case(self._compile_device_link(command.device), command.tag, raw, {})
        )
        return Write(command.device, command.tag, value, sent)


def _batch(layout: Layout, column: Sequence[tuple[Value, Quality]], now_ns: int) -> Batch:
    values, qualities = zip(*column, strict=True)
    return Batch(
        layout=layout,
        values=values,
        quality=qualities[0] if len(set(qualities)) == 1 else qualities,
        received_ns=now_ns,
        monotonic_ns=now_ns,
    )


async def _forbid_thread_call(call: Callable[[], object]) -> NoReturn:
    raise InvariantError(f"a dry run must not execute {call!r}")


def _noop() -> None:
    """Do nothing; a placeholder for callbacks that a dry run does not need."""
