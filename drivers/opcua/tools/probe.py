"""`gateway probe opcua`: what a server offers, its nodes and their values, by hand."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from drivers.opcua import structures
from drivers.opcua.certificates import CertificateFolder
from drivers.opcua.client.address import parse_address
from drivers.opcua.client.node_source import UnknownNode
from drivers.opcua.client.nodes import NodeFinder
from drivers.opcua.client.values import node_text
from drivers.opcua.describe import words
from drivers.opcua.one_shot_client import Login, OneShotClient, choose, endpoints
from drivers.opcua.tools.method_call import call
from drivers.opcua.tools.probe_session import APPLICATION_URI, probe_session
from drivers.opcua.tools.probed_nodes import VALUE, ProbedNodes, references, shown, types_in
from drivers.opcua.tools.typed import parse_value
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.standard_ids import OBJECTS, SERVER
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import DataValue, NodeId, Variant
from gateway.aio.clock import SystemClock
from gateway.client.probe.links import is_meant
from gateway.core.errors import GatewayError

ACTIONS: Final = ("endpoints", "browse", "read", "write", "subscribe", "call")
LOOKS: Final = 20  # 100 ms apart, after a write: many servers show a value once their device has said it
MODES: Final = {
    "none": SecurityMode.NONE,
    "sign": SecurityMode.SIGN,
    "sign_encrypt": SecurityMode.SIGN_AND_ENCRYPT,
}


class Options(NamedTuple):
    """How to ask."""

    url: str
    mode: SecurityMode | None
    login: Login
    certificates: Path
    depth: int
    for_s: float
    within_s: float
    is_sure: bool


async def probe(
    action: str, arguments: tuple[str, ...], options: Options, echo: Callable[[str], None] = click.echo
) -> int:
    """Ask and print; 0 for good answers. Raises `GatewayError`, `click.UsageError`."""
    clock = SystemClock()
    offered = await endpoints(options.url, clock=clock, within_s=options.within_s)
    if action == "endpoints":
        for line in _endpoint_lines(offered):
            echo(line)
        return 0
    folder = CertificateFolder(options.certificates)
    identity = await asyncio.to_thread(folder.open_identity, APPLICATION_URI, ["localhost"], clock.wall_ns())
    security = choose(offered, identity, mode=options.mode)
    how = security.policy_uri.rpartition("#")[2]
    echo(f"{options.url}  {how}, {security.mode.name.lower()}")
    async with probe_session(
        options.url,
        security,
        options.login,
        certificates=options.certificates,
        clock=clock,
        within_s=options.within_s,
    ) as client:
        named = {"write": 1, "call": 2}.get(action, len(arguments))
        nodes = await _nodes(client, arguments[:named])
        if action == "browse":
            return await _browse(client, nodes[0] if nodes else OBJECTS, options.depth, echo)
        if action == "read":
            return await _read(client, dict(zip(arguments, nodes, strict=True)), echo)
        if action == "write":
            return await write_value(client, nodes[0], arguments[1], options, echo)
        if action == "call":
            return await call(client, nodes[0], nodes[1], arguments[2:], is_sure=options.is_sure, echo=echo)
        return await _subscribe(client, dict(zip(arguments, nodes, strict=True)), options.for_s, echo)


def _endpoint_lines(offered: list[structures.EndpointDescription]) -> Iterator[str]:
    for one in offered:
        policy = (one.security_policy_uri or "").rpartition("#")[2]
        users = {
            structures.UserTokenType(token.token_type).name.lower() for token in one.user_identity_tokens
        }
        mode = SecurityMode(one.security_mode).name.lower()
        yield f"{one.endpoint_url}  {policy}, {mode}; users: {', '.join(sorted(users)) or 'none'}"


async def _nodes(client: OneShotClient, texts: tuple[str, ...]) -> list[NodeId]:
    """As the `at` of a tag has them."""
    if not texts:
        return []
    finder = await NodeFinder.open(ProbedNodes(client))
    found = []
    for text in texts:
        try:
            found.append(await finder.find(parse_address(text)))
        except (ValueError, UnknownNode) as error:
            expected = "a node such as i=85, ns=2;s=Temp, nsu=urn:acme:press;s=Temp or /Press/Temperature"
            raise click.UsageError(f"found {text!r}: {error}; expected {expected}") from None
    return found


async def _values(client: OneShotClient, nodes: list[NodeId]) -> list[Any]:
    asked = [structures.ReadValueId(node_id=node, attribute_id=VALUE) for node in nodes]
    both = structures.TimestampsToReturn.BOTH
    request = structures.ReadRequest(nodes_to_read=asked, timestamps_to_return=both)
    return list((await client.ask(request)).results)


async def _browse(client: OneShotClient, start: NodeId, depth: int, echo: Callable[[str], None]) -> int:
    seen = {start, SERVER}  # which has more to tell of itself than most machines of theirs

    async def below(node: NodeId, level: int) -> None:
        for one in await references(client, node):
            found = one.node_id.node_id
            kind = structures.NodeClass(one.node_class).name.replace("_", " ").lower()
            name, shown = one.browse_name.name, one.display_name.text
            also = f" ({shown})" if shown not in {name, None} else ""
            echo(f"{'  ' * level}{name}{also}  {node_text(found)}  {kind}")
            if level < depth and found not in seen:
                seen.add(found)
                await below(found, level + 1)

    await below(start, 1)
    return 0


async def _read(client: OneShotClient, nodes: dict[str, NodeId], echo: Callable[[str], None]) -> int:
    values = await _values(client, list(nodes.values()))
    types = await types_in(client, values, nodes.values())
    for name, value in zip(nodes, values, strict=True):
        echo(f"{name}  {shown(value, types)}")
    return int(any(value.status >> 31 for value in values))


async def write_value(
    client: OneShotClient, node: NodeId, text: str, options: Options, echo: Callable[[str], None]
) -> int:
    """In the type that the node has now; 0 where the server took it."""
    (now,) = await _values(client, [node])
    if now.value is None or now.value.is_array:
        raise GatewayError(f"{words(node)} has no single value now, so its type is unknown: {shown(now)}")
    value = Variant(now.value.type, parse_value(now.value.type, text))
    if not is_meant(
        f"{options.url}: write {text} to {words(node)}, now {words(now)}", is_sure=options.is_sure
    ):
        return 1
    asked = structures.WriteValue(node_id=node, attribute_id=VALUE, value=DataValue(value))
    (status,) = (await client.ask(structures.WriteRequest(nodes_to_write=[asked]))).results
    (after,) = await _values(client, [node])
    for _ in range(0 if status >> 30 or now.value == value else LOOKS):
        if after.value != now.value:
            break
        await asyncio.sleep(0.1)
        (after,) = await _values(client, [node])
    echo(f"{name_of(status)}, now {shown(after)}")
    return int(bool(status >> 30))


async def _subscribe(
    client: OneShotClient, nodes: dict[str, NodeId], for_s: float, echo: Callable[[str], None]
) -> int:
    keep_alive = max(1, int(client.within_s * 2))  # publishing intervals of 250 ms: half of what we wait
    created = await client.ask(
        structures.CreateSubscriptionRequest(
            requested_publishing_interval=250.0,
            requested_max_keep_alive_count=keep_alive,
            requested_lifetime_count=keep_alive * 10,
            publishing_enabled=True,
        )
    )
    items = [
        structures.MonitoredItemCreateRequest(
            item_to_monitor=structures.ReadValueId(node_id=node, attribute_id=VALUE),
            monitoring_mode=structures.MonitoringMode.REPORTING,
            requested_parameters=structures.MonitoringParameters(
                client_handle=place, sampling_interval=100.0, queue_size=100, discard_oldest=True
            ),
        )
        for place, node in enumerate(nodes.values())
    ]
    request = structures.CreateMonitoredItemsRequest(
        subscription_id=created.subscription_id,
        timestamps_to_return=structures.TimestampsToReturn.BOTH,
        items_to_create=items,
    )
    names = list(nodes)
    results = (await client.ask(request)).results
    for name, result in zip(names, results, strict=True):
        if result.status_code >> 30:
            echo(f"{name}  {name_of(result.status_code)}")
    end_s = time.monotonic() + for_s
    acknowledged: list[structures.SubscriptionAcknowledgement] = []
    while time.monotonic() < end_s:
        answer = await client.ask(structures.PublishRequest(subscription_acknowledgements=acknowledged))
        message = answer.notification_message
        for data in message.notification_data:
            told = getattr(data, "monitored_items", ())
            types = await types_in(client, [item.value for item in told])
            for item in told:
                echo(f"{names[item.client_handle]}  {shown(item.value, types)}")
        acknowledged = [
            structures.SubscriptionAcknowledgement(
                subscription_id=answer.subscription_id, sequence_number=message.sequence_number
            )
        ] * bool(message.notification_data)
    return int(any(result.status_code >> 30 for result in results))
