"""`gateway scan bacnet`: lists the devices that respond to Who-Is."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping
from typing import Final

from drivers.bacnet.network import Binding, Network
from drivers.bacnet.remote import make_network
from drivers.bacnet.tools.target import Target, address_keys, parse_target
from drivers.bacnet.wire.frames import ALL_NETWORKS, Address
from drivers.bacnet.wire.names import ObjectType, Property
from drivers.bacnet.wire.services import Reference
from drivers.bacnet.wire.values import ObjectId
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run
from gateway.core.errors import GatewayError
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo, table

_DEVICES_AT_ONCE: Final = 8  # a router to MS/TP queues only a few requests
_TEXTS: Final = {"name": Property.OBJECT_NAME, "vendor": Property.VENDOR_NAME, "model": Property.MODEL_NAME}


def run_scan(
    address: str | None, options: Mapping[str, str | None], *, low: int | None, high: int | None, wait_ns: int
) -> int:
    """Print the devices. Return the exit code: 1 if none responded."""
    target = parse_target(address, options)
    if target.has_instance:
        low = high = target.device.instance
    found, problem = run(_scan(target, low, high, wait_ns))
    if not found:
        advice = "check --listen, or use --bbmd for another subnet. Some devices respond only to port 47808"
        echo(f"no device responded to Who-Is: {problem or advice}", err=True)
        return 1
    rows = [
        (str(i_am.instance), str(source), *(" ".join(texts.get(key, "-").split()) for key in _TEXTS))
        for (source, i_am), texts in found
    ]
    heading, *lines = table([("INSTANCE", "ADDRESS", "NAME", "VENDOR", "MODEL"), *rows])
    echo(heading)
    for ((source, i_am), texts), line in zip(found, lines, strict=True):
        keys = {"instance": i_am.instance, **address_keys(source)}
        emit(
            {"kind": "device", "keys": keys, "max_apdu": i_am.max_apdu, "vendor_id": i_am.vendor, **texts},
            line,
        )
    for (_, i_am), texts in found:
        if "problem" in texts:
            echo(f"device {i_am.instance}: {texts['problem']}", err=True)
    for instance, count in Counter(i_am.instance for (_, i_am), _ in found).items():
        if count > 1:
            echo(f"{count} devices have instance {instance}, which must be unique: renumber them", err=True)
    return 0


async def _scan(
    target: Target, low: int | None, high: int | None, wait_ns: int
) -> tuple[list[tuple[Binding, dict[str, str]]], str]:
    # For all networks, so that a router also passes the request on.
    to = target.address and Address(target.address.host, target.address.port, ALL_NETWORKS)
    with make_network(target.link, SystemClock()) as network:
        bindings = await network.discover(low, high, wait_ns=wait_ns, to=to)
        slots = asyncio.Semaphore(_DEVICES_AT_ONCE)
        texts = await asyncio.gather(*(_read_texts(network, binding, slots) for binding in bindings))
        return list(zip(bindings, texts, strict=True)), network.registration_problem


async def _read_texts(network: Network, binding: Binding, slots: asyncio.Semaphore) -> dict[str, str]:
    address, i_am = binding
    texts: dict[str, str] = {}
    async with slots:
        for key, identifier in _TEXTS.items():
            reference = Reference(ObjectId(ObjectType.DEVICE, i_am.instance), identifier)
            try:
                value = await network.read_property(address, reference)
            except GatewayError as error:
                return texts | {"problem": f"cannot read its {key}: {error}"}
            if isinstance(value, str):
                texts[key] = value
    return texts
