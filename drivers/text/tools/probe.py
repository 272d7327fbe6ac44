"""Listens on a link for a short time, for `gateway probe text` and the console's connection test."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Mapping
from typing import Final

import click
from pydantic import ValidationError

from drivers.text.driver import make_opener
from drivers.text.lines import Line, LineSession
from drivers.text.models import TextDevice, TextLink, to_bytes
from gateway.aio.clock import SystemClock
from gateway.aio.connection_steps import describe_opened
from gateway.core.clock import Clock
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester
from gateway.core.errors import LinkError
from gateway.kit.messages.listing import leaves
from gateway.kit.messages.payloads import PayloadError, decode_payload
from gateway.kit.one_shot import close_once, open_once
from gateway.kit.probe.links import model_of_options
from gateway.terminal.json_output import emit


async def _listen(
    link: TextLink, clock: Clock, on_lines: Callable[[list[Line]], None], request: bytes, for_s: float
) -> None:
    opener, session, pump = make_opener(link, clock), LineSession(link, on_lines, lambda _reason: None), None
    session.outgoing += [request] if request else []
    try:
        pump = await open_once(opener, session, clock=clock, within_s=WAIT_S)
        await asyncio.wait([pump.lost], timeout=for_s)
    finally:
        await close_once(opener, pump)


def run_probe(link_keys: Mapping[str, object], device_keys: Mapping[str, object], for_s: float) -> None:
    """Print the lines that arrive. Raises `LinkError` if there is no whole line."""
    link, count = model_of_options("text", link_keys, TextLink), 0
    try:
        device = TextDevice.model_validate(device_keys)
    except ValidationError as error:
        raise click.UsageError("--{loc[0]}: {msg}".format_map(error.errors()[0])) from None

    def show(lines: list[Line]) -> None:
        nonlocal count
        for data, problem, _ in lines:
            count += not problem
            fields = []
            try:
                if not problem and (device.pattern or data.startswith((b"{", b"[{"))):
                    fields = leaves(
                        device.text_fields.decode(data) if device.pattern else decode_payload(data)
                    )
            except PayloadError as error:
                problem = str(error)
            text = repr(data)[2:-1]
            emit(
                {"kind": "line", "text": text, "problem": problem or None},
                text + (problem and f"  # {problem}"),
            )
            for leaf in fields:
                tag = f"  {leaf.name}: {{at: {json.dumps(leaf.path)}, type: {leaf.keys['type']}}}"
                emit({"kind": "field", "keys": leaf.keys, "value": leaf.value}, f"{tag}  # {leaf.value!r}")

    asyncio.run(_listen(link, SystemClock(), show, to_bytes(device.request), for_s))
    if not count:
        raise LinkError(f"{link.peer()}: found no whole line, expected one: check --request and --delimiter")


async def _test(test: ConnectionTest) -> None:
    link: TextLink = test.model
    test.steps.begin("Open" if link.port else "Connect")
    await _listen(link, test.clock, lambda _lines: None, b"", 0)
    test.steps.passed(describe_opened(link.peer(), "serial" if link.port else "tcp"))


TESTER: Final = Tester(run=_test, sends_secrets=False)
