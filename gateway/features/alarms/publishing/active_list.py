"""Publishes the complete list of active alarms on one uplink, as a retained message."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.api.ports import UplinkMessages
from gateway.core.alarms import AlarmState
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LinkError
from gateway.core.formatting import rfc3339
from gateway.core.tasks import Launch
from gateway.features.alarms.config import ActiveListSpec
from gateway.features.alarms.evaluation.alarm import ClockReading
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.evaluation.undecided import Undecided
from gateway.features.alarms.payloads import AlarmView, alarm_view
from gateway.features.alarms.publishing.events import RuleFilter

_log = logging.getLogger("gateway.alarms")

NS_PER_BYTE: Final = 1_000_000  # a long list is published less often: 1 kB per second
LONGEST_PAUSE_NS: Final = 60 * NS_PER_S
PAIR_REPEAT_NS: Final = 60 * NS_PER_S  # an isolated partner may have replaced the retained message
REJECTED_PAUSE_NS: Final = 300 * NS_PER_S  # long, because a broker may reject by closing the connection
TIMEOUT_S: Final = 60.0


class ActiveAlarms(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The published list. If it is complete, an alarm that it does not mention is not active."""

    gateway: str
    time: str
    sequence: int  # the list includes all changes up to this number
    complete: bool
    alarms: tuple[AlarmView, ...] | None = None
    undecided: tuple[str, ...] | None = None  # names, and `SOURCE:*` for the faults of a source


class ActiveList:
    """The list of one uplink. It bypasses the journal, because only the newest one matters."""

    def __init__(
        self, spec: ActiveListSpec, register: AlarmRegister, uplinks: UplinkMessages, launch: Launch
    ) -> None:
        self.spec: Final = spec
        self.error = ""  # why the broker has rejected the last list
        self._register: Final = register
        self._uplinks: Final = uplinks
        self._launch: Final = launch
        self._filters: Final = [RuleFilter(rule) for rule in spec.rules]
        self._version: object = None  # changes whenever the content may have changed
        self._published: object = None  # the connection and the content that the broker has got
        self._is_sending = False
        self._not_before_ns = self._repeat_ns = 0
        self._sent_ns = self._sent_bytes = self._sent_count = 0  # of the last list

    def invalidate(self) -> None:
        """Compare the content again, because a reload may have changed texts or priorities."""
        self._version = None

    def publish_if_due(self, undecided: Undecided, now: ClockReading, *, is_paired: bool) -> None:
        """Publish after a change and on each connection. Call it every second."""
        if self._is_sending or now.monotonic_ns < self._not_before_ns:
            return
        if not (connection := self._uplinks.connection(self.spec.uplink)):  # also on a standby
            return
        if is_paired and now.monotonic_ns >= self._repeat_ns:
            self._version = self._published = None
        version = connection, self._register.last, len(undecided)
        if version == self._version or now.monotonic_ns < self._sent_ns + self._pause_ns():
            return
        self._version, message = version, self._message(undecided, now)
        if (content := (connection, message.alarms, message.undecided)) != self._published:
            self._published, self._is_sending = content, True
            self._launch(f"active alarms for {self.spec.uplink}", self._send(message, now.monotonic_ns))

    def _pause_ns(self) -> int:
        """Return the pause after the last list. It is shorter if most of its alarms have ended."""
        active = sum(alarm.state.is_active for alarm in self._register.list_alarms())
        share = min(1.0, (1 + active) / (1 + self._sent_count))
        return min(int(self._sent_bytes * NS_PER_BYTE * share), LONGEST_PAUSE_NS)

    def _message(self, undecided: Undecided, now: ClockReading) -> ActiveAlarms:
        register = self._register
        active = self._selected(alarm.state for alarm in register.list_alarms() if alarm.state.is_active)
        unknown = self._selected(alarm.state for alarm in filter(None, map(register.find, undecided.alarms)))
        sources = [name for name in undecided.sources if any(rule.covers(name, "") for rule in self._filters)]
        return ActiveAlarms(
            gateway=self.spec.gateway,
            time=rfc3339(now.wall_ns),
            sequence=register.last,
            complete=True,
            alarms=tuple(map(alarm_view, sorted(active, key=lambda state: (-state.priority, state.name)))),
            undecided=(
                *[state.name for state in unknown if not state.is_active],
                *[f"{source}:*" for source in sources],
            ),
        )

    def _selected(self, states: Iterable[AlarmState]) -> list[AlarmState]:
        return [state for state in states if any(rule.accepts(state) for rule in self._filters)]

    async def _send(self, message: ActiveAlarms, now_ns: int) -> None:
        payload = msgspec.json.encode(message)
        self._repeat_ns = now_ns + PAIR_REPEAT_NS
        self._sent_ns, self._sent_bytes, self._sent_count = now_ns, len(payload), len(message.alarms or ())
        try:
            rejection = await self._publish(payload)
            self._set_error(rejection)
            if rejection is not None:
                self._version = self._published = None
                self._not_before_ns = now_ns + REJECTED_PAUSE_NS
                # If only its size was the reason, the broker must not keep an older list as current.
                incomplete = msgspec.structs.replace(message, complete=False, alarms=None, undecided=None)
                await self._publish(msgspec.json.encode(incomplete))
        except (LinkError, TimeoutError):  # the uplink reports its own failure
            self._version = self._published = None
        finally:
            self._is_sending = False

    async def _publish(self, payload: bytes) -> str | None:
        async with asyncio.timeout(TIMEOUT_S):
            return await self._uplinks.publish_retained(self.spec.uplink, self.spec.topic.encode(), payload)

    def _set_error(self, rejection: str | None) -> None:
        uplink, topic = self.spec.uplink, self.spec.topic
        if rejection is None:
            self.error = ""
            return
        if not self.error:
            context = {"uplink": uplink, "topic": topic, "reason": rejection}
            _log.warning("cannot publish the list of active alarms", extra=context)
        self.error = (
            f"uplink {uplink} cannot publish the list of active alarms on {topic}: {rejection}; "
            "allow it at the broker, or change `alarms: active_topic`"
        )
