"""Writes metrics with NCMD and DCMD. Sparkplug has no response, so the reported value is the confirmation.

A node reports only changes. A value that it already shows is published too, but no report is awaited.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.sparkplug.models import SparkplugLink
from drivers.sparkplug.source import Source
from drivers.sparkplug.tags import DeviceTags
from drivers.sparkplug.values import read_tag, write_metric
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.formatting import duration
from gateway.core.point import Value
from gateway.core.values.written_values import is_same_value
from gateway.kit.mqtt.link import command_expiry_s
from gateway.kit.mqtt.subscriber import NotPublished, PublishUnconfirmed, Subscriber
from gateway.kit.sparkplug.wire.payload import Payload, encode_payload
from gateway.kit.sparkplug.wire.topics import MessageType
from gateway.kit.writes.commands import DeviceCommands


class Target(NamedTuple):
    """A writable tag."""

    source: Source
    reader: DeviceTags
    column: int


class MetricCommands(DeviceCommands[Target, None]):
    """Publishes each command once, at QoS 0 as Sparkplug requires."""

    def __init__(
        self, subscriber: Subscriber, link: SparkplugLink, clock: Clock, offline_reason: Callable[[str], str]
    ) -> None:
        self._subscriber: Final = subscriber
        self._link: Final = link
        self._clock: Final = clock
        self._offline_reason: Final = offline_reason

    async def operate(self, command: Command, target: Target, _selection: None) -> CommandResult | None:
        source, reader, column = target
        tag, device = reader.plan.tags[column], reader.plan.model
        if reason := self._offline_reason(command.device):
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE, is_transient=True)
        if (entry := source.entries.get(tag.at)) is None:
            reason = f"the birth of {source.name} has no metric {tag.at!r}"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.DEVICE)
        try:
            metric = write_metric(command.value, entry.definition)
        except ValueError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.VALUE)
        expected = read_tag(metric, entry.definition.datatype, tag.value_type())[0]
        metric.timestamp = self._clock.wall_ns() // 10**6
        payload = encode_payload(Payload(timestamp=metric.timestamp, metrics=[entry.command(metric)]))
        topic = device.address.topic(
            MessageType.DCMD if device.device else MessageType.NCMD, device.device or ""
        )
        assert tag.write is not None
        is_verified = tag.write.verify == "readback"
        timeout_s = (tag.write.within_ns if is_verified else self._link.response_timeout_ns) / 1e9
        # Some brokers queue even QoS 0 for a node that is slow, or that keeps its session.
        expiry_s = command_expiry_s(timeout_s) if self._link.version == "5" else None
        reported = asyncio.Event()

        def on_value(value: Value, quality: q.Quality) -> None:
            if value is not None and is_same_value(value, expected) and not quality & q.STALE:
                reported.set()

        if not reader.batcher.watches.watch(column, on_value):
            reason = "too many commands are already waiting for their values"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.CROWDED)
        # An unconfirmed write of another value may still change what the node shows.
        earlier, source.unconfirmed[tag.at] = source.unconfirmed.get(tag.at), expected
        is_settled = earlier is None or is_same_value(earlier, expected)
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        try:
            with contextlib.suppress(PublishUnconfirmed):  # the reported value decides
                await self._subscriber.publish(topic, payload, qos=0, expiry_s=expiry_s, is_command=True)
                if is_settled and not reported.is_set() and self._shows(target, expected):
                    source.unconfirmed.pop(tag.at, None)
                    return None
            async with asyncio.timeout_at(deadline_s):
                await reported.wait()
            source.unconfirmed.pop(tag.at, None)
        except NotPublished as error:
            source.unconfirmed[tag.at] = earlier
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.OFFLINE)
        except TimeoutError:
            reason = (
                f"published, but {source.name} did not report {command.value!r} within {duration(timeout_s)}"
            )
            return command.result(Outcome.UNKNOWN, reason)
        finally:
            reader.batcher.watches.unwatch(column, on_value)
        return command.result(Outcome.VERIFIED, "", expected) if is_verified else None

    def _shows(self, target: Target, expected: Value) -> bool:
        """Return whether the metric's current value is good, and equal to `expected`."""
        value = target.reader.batcher.good_value(target.column)
        return (
            value is not None and is_same_value(value, expected) and not self._subscriber.has_waiting_messages
        )
