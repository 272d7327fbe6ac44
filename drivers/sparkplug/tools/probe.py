"""Prints the messages of edge nodes, with aliases resolved by the births that it sees."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from drivers.sparkplug.births import Catalogue, define
from drivers.sparkplug.host import parse_topic, rebirth_request
from drivers.sparkplug.models import SparkplugLink, node_filter
from drivers.sparkplug.values import datatype_name, read_tag, tag_type
from gateway.aio.clock import SystemClock
from gateway.core import quality as q
from gateway.kit.mqtt.listen import listen
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.sparkplug.wire.payload import Metric
from gateway.kit.sparkplug.wire.protobuf import Malformed
from gateway.kit.sparkplug.wire.readings import read_message
from gateway.kit.sparkplug.wire.topics import NAMESPACE, Address, MessageType
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo, table


async def show_messages(
    link: SparkplugLink, address: Address | None, *, asks_rebirth: bool, for_s: float
) -> int:
    """Print the messages of one edge node or of all, and return the exit code."""
    catalogues: dict[tuple[Address, str], Catalogue] = {}
    clock, has_messages = SystemClock(), False
    stopped: asyncio.Future[BrokenPipeError] = asyncio.get_running_loop().create_future()

    def show_unreadable(topic: str, reason: str) -> None:
        write({"kind": "unreadable", "topic": topic, "reason": reason}, f"{topic}: unreadable: {reason}")

    def show(delivery: Delivery) -> None:
        nonlocal has_messages
        if (parsed := parse_topic(delivery.topic)) is None:
            return
        (node, kind, device), has_messages = parsed, True
        try:
            payload = read_message(delivery.payload, size_max=link.max_message_bytes)
        except Malformed as error:
            show_unreadable(delivery.topic, str(error))
            return
        if kind in (MessageType.NBIRTH, MessageType.DBIRTH):
            catalogues[node, device] = Catalogue(define(payload.metrics))
        metrics = [
            _describe(metric, metric.name, None)
            if entry is None
            else _describe(metric, entry.path, entry.definition.datatype)
            for entry, metric in catalogues.get((node, device), Catalogue()).resolve(payload.metrics)
        ]
        rows = [
            (
                one["name"],
                one["datatype"],
                json.dumps(one["value"], ensure_ascii=False, default=bytes.hex),
                one["quality"],
                one["note"],
            )
            for one in metrics
        ]
        notes = ("" if payload.seq is None else f"  seq {payload.seq}") + "  retained" * delivery.is_retained
        record = {
            "topic": delivery.topic,
            "seq": payload.seq,
            "retained": delivery.is_retained,
            "metrics": metrics,
        }
        write(
            {"kind": "message", **record},
            delivery.topic + notes,
            *(f"  {line}" for line in (table(rows) if rows else ())),
        )

    def write(record: dict[str, Any], *lines: str) -> None:
        try:
            emit(record, *lines)
        except BrokenPipeError as error:  # raised below, because the subscriber survives errors in callbacks
            if not stopped.done():
                stopped.set_result(error)

    filters = [f"{NAMESPACE}/#" if address is None else node_filter(address)]
    async with listen(
        link, filters, clock=clock, on_message=show, on_unreadable=show_unreadable
    ) as subscriber:
        if asks_rebirth and address is not None:
            await subscriber.publish(*rebirth_request(address, clock.wall_ns()), qos=0)
        await asyncio.wait([stopped], timeout=for_s)
    if stopped.done():
        raise stopped.result()
    if not has_messages:
        advice = (
            "check the IDs and access rules"
            if asks_rebirth
            else "nodes send only changes, so try --node with --rebirth"
        )
        echo(f"no message on {filters[0]} within {for_s:g} s: {advice}", err=True)
    return int(not has_messages)


def _describe(metric: Metric, name: str | None, datatype: int | None) -> dict[str, Any]:
    datatype = metric.datatype or datatype
    kind = tag_type(datatype)
    value, quality, note = (
        read_tag(metric, datatype, kind)
        if kind
        else (None, q.BAD, "unknown datatype: request a birth with --rebirth")
    )
    return {
        "name": name or f"alias {metric.alias}",
        "datatype": datatype_name(datatype) if datatype else "",
        "value": value,
        "quality": q.describe(quality) if kind else "unknown",
        "note": note or ("historical" if metric.is_historical else ""),
    }
