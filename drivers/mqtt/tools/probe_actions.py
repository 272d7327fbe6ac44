"""The actions of `gateway probe mqtt`. Each returns the exit status, and raises `LinkError`."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable
from typing import Final

from drivers.mqtt.models import MqttLink
from drivers.mqtt.observed_topics import ObservedField, ObservedTopics, payload_text
from gateway.aio.clock import SystemClock
from gateway.aio.host.process import on_stop_signal
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.errors import LinkError
from gateway.core.formatting import rfc3339, truncate
from gateway.core.quality import describe
from gateway.kit.messages.payloads import PayloadError
from gateway.kit.mqtt.listen import listen
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.probe.links import format_value
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo, table

_SHOWN_BYTES: Final = 2000  # of a payload without --json
_VALUE_WIDTH: Final = 40
_CHECK_S: Final = 0.2  # interval between checks of the connection
_UNQUOTED: Final = re.compile(r"(?!(?i:null|true|false|on|off|yes|no)$)[A-Za-z][\w.-]*", re.ASCII)


async def _receive(
    link: MqttLink,
    topic_filter: str,
    on_message: Callable[[Delivery], None],
    *,
    for_ns: int | None,
    count: int | None,
) -> int:
    """Pass messages to the callback until the time or the count is reached, or until Ctrl-C."""
    clock, stop, received = SystemClock(), asyncio.Event(), 0
    on_stop_signal(stop.set)

    def take(message: Delivery) -> None:
        nonlocal received
        if stop.is_set():
            return
        received += 1
        if received == count:
            stop.set()
        try:
            on_message(message)
        except BrokenPipeError:  # as with `| head`
            stop.set()

    def report_skipped(topic: str, reason: str) -> None:
        echo(f"{topic}: skipped: {reason}", err=True)

    async with listen(
        link, [topic_filter], clock=clock, on_message=take, on_unreadable=report_skipped
    ) as subscriber:
        echo(f"subscribed to {topic_filter} at {link.url}", err=True)
        started_ns = clock.monotonic_ns()
        while not stop.is_set() and (for_ns is None or clock.monotonic_ns() - started_ns < for_ns):
            if reason := subscriber.offline_reason:
                raise LinkError(f"{link.url}: {reason}")
            await wait_at_most(_CHECK_S, stop)
    if not received:
        echo(f"no message on {topic_filter}: check the topic, or listen longer with --for", err=True)
    return 0 if received else 1


async def print_messages(link: MqttLink, topic_filter: str, *, for_ns: int | None, count: int | None) -> int:
    """Print each message as it arrives."""
    return await _receive(link, topic_filter, _print_message, for_ns=for_ns, count=count)


def _print_message(message: Delivery) -> None:
    time = rfc3339(message.received_ns)
    record = {"kind": "message", "time": time, "topic": message.topic, "is_retained": message.is_retained}
    try:
        record["text"] = message.payload.decode()
    except UnicodeDecodeError:
        record["hex"] = message.payload.hex()
    when = "retained".ljust(len(time)) if message.is_retained else time
    emit(record, f"{when}  {message.topic}  {payload_text(message.payload, _SHOWN_BYTES)}")


async def print_fields(link: MqttLink, topic_filter: str, *, for_ns: int, count: int | None) -> int:
    """Listen, then print the fields of each topic with the keys of the tags that read them."""
    observed = ObservedTopics()
    code = await _receive(link, topic_filter, observed.record, for_ns=for_ns, count=count)
    for topic, messages in sorted(observed.recent.items()):
        try:
            fields = observed.fields(topic)
        except PayloadError as error:
            emit({"kind": "unreadable", "topic": topic, "problem": str(error)}, topic, f"  {error}")
            continue
        notes = [field.format for field in fields[:1]] or ["no fields"]
        notes += ["retained, age unknown"] if messages[-1].is_retained else []
        emit({"kind": "topic", "topic": topic}, f"{topic}  ({', '.join(notes)})")
        for field, line in zip(fields, table(list(map(_row, fields))) if fields else (), strict=True):
            leaf = field.leaf
            record = {
                "kind": "field",
                "topic": topic,
                "format": field.format,
                "is_retained": field.message.is_retained,
                "keys": leaf.keys,
                "value": leaf.value,
                "problem": leaf.problem or (describe(leaf.quality) if leaf.quality else None),
            }
            emit(record, f"  {line}")
    if observed.notice:
        echo(observed.notice, err=True)
    return code


def _row(field: ObservedField) -> tuple[str, str, str]:
    """Return a tag as it is written under `tags`, with the value as a comment."""
    leaf = field.leaf
    keys = ", ".join(f"{key}: {_yaml(text)}" for key, text in leaf.keys.items())
    value = truncate(" ".join(format_value(leaf.value).split()), _VALUE_WIDTH)
    return f"{_yaml(leaf.name)}:", f"{{{keys}}}", f"# {leaf.problem or value}"


def _yaml(text: str) -> str:
    return text if _UNQUOTED.fullmatch(text) else json.dumps(text, ensure_ascii=False)


async def publish(link: MqttLink, topic: str, payload: bytes, *, retain: bool) -> int:
    """Publish one message with QoS 1."""
    async with listen(link, [], clock=SystemClock(), on_message=lambda _message: None) as subscriber:
        await subscriber.publish(topic, payload, retain=retain)
    emit({"kind": "published", "topic": topic, "size": len(payload)}, f"{topic}: the broker accepted it")
    return 0
