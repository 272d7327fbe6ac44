"""Reads objects from an agent and prints them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence

import click

from drivers.snmp.client import Client, Object
from drivers.snmp.link_plan import Secrets
from drivers.snmp.models import INDEX, SnmpLink, parse_oid
from drivers.snmp.values import error_of, suggest_type
from drivers.snmp.walking import Walk
from drivers.snmp.wire.syntax import Failure, Raw
from gateway.aio.clock import SystemClock
from gateway.core.errors import LinkError
from gateway.kit.browsing import raise_first
from gateway.kit.probe.links import link_of_config, link_of_options
from gateway.terminal.json_output import emit


def run_probe(
    source: str, link: str | None, options: Mapping[str, object], oids: Sequence[str], *, request: str
) -> None:
    """Print objects. `options` mirror the keys of a link. Raises `LinkError` if an OID has no result."""
    if link is None:
        model, _ = link_of_options("snmp", {"host": source, **options}, SnmpLink, lambda *_: (None, ()))
    else:
        model, _ = link_of_config(source, link, SnmpLink, lambda *_: (None, ()), what="SNMP link")
    try:
        oids = [parse_oid(oid.replace(INDEX, "INDEX")) for oid in oids]
    except ValueError as error:
        raise click.UsageError(f"OID: {error}") from None
    secrets = Secrets(model)
    raise_first(secrets.problems)
    try:
        asyncio.run(_probe(Client(model, secrets.secrets, SystemClock()), oids, request))
    except LinkError as error:
        raise LinkError(f"{model.host}: {error}") from None


async def _probe(client: Client, oids: Sequence[str], request: str) -> None:
    problems = []
    with contextlib.closing(client):
        for root in oids:
            cells = []
            async for oid, raw, _ in _read(client, root, request):
                if isinstance(raw, Failure):
                    problems.append(error_of(raw).describe(oid))
                elif request == "table":
                    cells.append((*_locate_cell(root, oid), raw))
                else:
                    _print(oid, raw)
            for index, column, raw in sorted(cells):
                _print(f"{root}.1.{column}.{INDEX}", raw, ".".join(map(str, index)))
    if problems:
        raise LinkError("; ".join(problems))


async def _read(client: Client, root: str, request: str) -> AsyncIterator[Object]:
    is_empty = True
    if request != "get":
        async for item in Walk(client, root):
            is_empty = False
            yield item
    if is_empty:
        if request == "table":
            raise LinkError(f"{root}: the table has no rows, or the agent does not grant access")
        yield (await client.get([root]))[root]  # the OID may be an instance, which has nothing below it


def _locate_cell(table: str, oid: str) -> tuple[list[int], int]:
    """Return the index and the column of an OID of the form TABLE.1.COLUMN.INDEX (RFC 2578 §7.10)."""
    numbers = [int(number) for number in oid.removeprefix(f"{table}.").split(".")]
    if len(numbers) < 3 or numbers[0] != 1:
        raise LinkError(f"found {oid}, expected {table}.1.COLUMN.INDEX: give the OID of a table, or use walk")
    return numbers[2:], numbers[1]


def _print(oid: str, raw: Raw, index: str = "") -> None:
    kind, value = suggest_type(raw)
    line = f"{oid:<32}  {kind:<6}  {' '.join(str(value).split())}"
    record = {"kind": "object", "keys": {"at": oid, "type": kind}, "value": value}
    if index:
        record["index"], line = index, f"index {index:<6}  {line}"
    emit(record, line)
