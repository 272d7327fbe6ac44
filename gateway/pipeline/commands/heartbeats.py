"""Writes the devices' heartbeats. Each beat passes the guards of a command, but is not audited."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from gateway.config.parsing.scalars import choice
from gateway.config.section_models.heartbeat import OWN_ADDRESS, Heartbeat, heartbeat_of
from gateway.config.site import DeviceSpec, Site
from gateway.core.command import Command, CommandResult, Outcome, Policy, RejectionCause
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.ports import CommandTarget
from gateway.core.tasks import Launch
from gateway.pipeline.commands.admission import Admission
from gateway.pipeline.commands.authority import check_duty
from gateway.pipeline.commands.checks import HEARTBEAT_ISSUER, Queue, Rejection, Writable
from gateway.pipeline.commands.execution import Execution
from gateway.pipeline.translate.commands.command import ParsedCommand

_log = logging.getLogger("gateway.flow.gatekeeper")

_RESUME_S: Final = 1.0  # a paused heartbeat with a longer interval is tried this often
# These pause a heartbeat without being a fault of it.
_PAUSES: Final = frozenset({RejectionCause.OFFLINE, RejectionCause.STANDBY, RejectionCause.BUSY})


@dataclass(slots=True, kw_only=True)
class _Beating:
    """The state of one device's heartbeat."""

    device: str
    settings: Heartbeat
    is_bit: bool
    value: int | bool  # of the next write
    timer: asyncio.TimerHandle | None = None
    is_failing: bool = False
    warning: str = ""

    def advance(self) -> None:
        if self.is_bit:
            self.value = not self.value
        else:
            self.value = self.value + 1 if self.value < self.settings.last else self.settings.first


class Heartbeats:
    """The heartbeats of all enabled devices. Each has one write at a time, and skips missed ones."""

    def __init__(self, admission: Admission, execution: Execution, launch: Launch) -> None:
        self._admission: Final = admission
        self._execution: Final = execution
        self._launch: Final = launch
        self._target_of: Callable[[str], CommandTarget | None] = lambda _device: None
        self._beating: dict[str, _Beating] = {}  # by device

    def apply(self, site: Site, target_of: Callable[[str], CommandTarget | None]) -> None:
        """Start and stop heartbeats. An unchanged one keeps its count and its rhythm."""
        previous, self._beating, self._target_of = self._beating, {}, target_of
        for name, device in site.devices.items():
            if (settings := heartbeat_of(device.model)) is None or not device.is_enabled:
                continue
            is_bit = _is_bit(device, settings)
            if name in previous and (previous[name].settings, previous[name].is_bit) == (settings, is_bit):
                self._beating[name] = previous.pop(name)
                continue
            first = False if is_bit else settings.first
            self._beating[name] = _Beating(device=name, settings=settings, is_bit=is_bit, value=first)
            self._schedule(self._beating[name], 0)
        _cancel_timers(previous)

    def close(self) -> None:
        """Stop all heartbeats."""
        _cancel_timers(self._beating)
        self._beating = {}

    def warnings(self) -> tuple[str, ...]:
        """Return a text for each heartbeat that the gateway or the device rejects."""
        return tuple(beating.warning for beating in self._beating.values() if beating.warning)

    def _schedule(self, beating: _Beating, delay_s: float) -> None:
        if self._beating.get(beating.device) is beating:
            loop = asyncio.get_running_loop()
            beating.timer = loop.call_later(delay_s, lambda: self._launch("heartbeat", self._beat(beating)))

    async def _beat(self, beating: _Beating) -> None:
        loop = asyncio.get_running_loop()
        started_s, every_s = loop.time(), beating.settings.every_ns / 1e9
        try:
            if self._beating.get(beating.device) is not beating:
                return
            result = await self._write(beating)
            if result.cause is RejectionCause.VALUE and beating.value > beating.settings.first:
                beating.value = False if beating.is_bit else beating.settings.first
                result = await self._write(beating)  # the tag has reached its highest value
            if not result.outcome.is_unexecuted:
                beating.advance()
            elif result.cause in _PAUSES or result.cause is RejectionCause.INHIBITED:
                every_s = min(every_s, _RESUME_S)
            _record(beating, result)
        finally:
            self._schedule(beating, started_s + every_s - loop.time())

    async def _write(self, beating: _Beating) -> CommandResult:
        parsed = ParsedCommand(
            device=beating.device,
            tag=beating.settings.written_tag(),
            value=beating.value,
            id=None,
            issued_ns=None,
            ttl_ns=None,
            reply_topic=None,
        )
        command = self._admission.command(parsed, issuer=HEARTBEAT_ISSUER, policy=Policy())
        if (route := self._target_of(command.device)) is None:
            return command.result(Outcome.REJECTED, "its link is not running", cause=RejectionCause.OFFLINE)
        if (rejected := self._check(command, route)) is not None:
            return rejected.result(command)
        (result,) = await self._execution.send([command], route, lambda: None)
        return result

    def _check(self, command: Command, route: CommandTarget) -> Rejection | None:
        admission = self._admission
        if rejected := check_duty(admission.gate) or admission.check_online(command):
            return rejected
        if command.tag == OWN_ADDRESS:
            return admission.check_inhibit(command)
        return admission.check_target_and_value(command, route) or admission.check_point_state(
            command, Queue.NEVER
        )


def _is_bit(device: DeviceSpec, settings: Heartbeat) -> bool:
    tag = device.tags.get(settings.written_tag())
    return settings.has_bit_address() if tag is None else tag.point.type is ValueType.BOOL


def _cancel_timers(beating: dict[str, _Beating]) -> None:
    for ended in beating.values():
        if ended.timer is not None:
            ended.timer.cancel()


def _record(beating: _Beating, result: CommandResult) -> None:
    """Log the first failure and the recovery. The link reports missing responses, so they give no warning."""
    is_rejected = result.outcome is Outcome.REJECTED and result.cause not in _PAUSES
    beating.warning = f"the heartbeat of {beating.device} has stopped: {result.reason}" if is_rejected else ""
    if result.cause in _PAUSES or beating.is_failing is not result.outcome.is_confirmed:
        return
    beating.is_failing = not result.outcome.is_confirmed
    if beating.is_failing:
        _log.warning("heartbeat write failed", extra={"device": beating.device, "reason": result.reason})
    else:
        _log.info("heartbeat writes succeed again", extra={"device": beating.device})


def check_heartbeats(site: Site) -> Iterator[Problem]:
    """Yield a problem for each heartbeat whose tag cannot count or toggle."""
    for device in site.devices.values():
        if (settings := heartbeat_of(device.model)) is None or (
            name := settings.written_tag()
        ) == OWN_ADDRESS:
            continue
        path, tag = (*device.path, "heartbeat"), device.tags.get(name)
        if tag is None:
            yield Problem((*path, "tag"), f"no tag '{name}'", choice(name, device.tags))
        elif tag.model.write is None:
            yield Problem((*path, "tag"), f"the read-only tag {name}", "a tag with write: {}")
        elif tag.point.type not in {ValueType.BOOL, ValueType.INT, ValueType.FLOAT}:
            yield Problem((*path, "tag"), f"the {tag.point.type.value} tag {name}", "a number or a bool")
        elif not tag.model.traits().is_repeatable:
            expected = "a tag that keeps the written value: no pulse, pair of coils or method"
            yield Problem((*path, "tag"), f"{name}, whose commands are operations", expected)
        elif tag.point.type is not ValueType.BOOL:
            limits = Writable(point=tag.point, low=tag.model.write.min, high=tag.model.write.max).limits()
            if not limits[0] <= settings.first <= limits[1] - 1:
                expected = f"a count that starts within the limits of {name}, and can rise there"
                yield Problem(path, f"first {settings.first}", expected)
