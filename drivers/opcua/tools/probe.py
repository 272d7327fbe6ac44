"""`gateway probe opcua`: inspect a server's endpoints, nodes and values from the command line."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from drivers.opcua import structures
from drivers.opcua.client.addressing.address import parse_address
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder
from drivers.opcua.client.datatypes.values import node_text
from drivers.opcua.describe import format_value
from drivers.opcua.one_shot_client import Login, OneShotClient, choose_security, endpoints
from drivers.opcua.security.certificates import CertificateFolder
from drivers.opcua.tools.method_call import call
from drivers.opcua.tools.probe_session import APPLICATION_URI, probe_session
from drivers.opcua.tools.probed_nodes import (
    VALUE,
    ProbedNodes,
    lookup_structure_types,
    references,
    value_record,
)
from drivers.opcua.tools.probed_nodes import format_value as shown
from drivers.opcua.tools.value_parsing import parse_value
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.standard_ids import OBJECTS, SERVER
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import DataValue, NodeId, Variant
from gateway.aio.clock import SystemClock
from gateway.core.errors import GatewayError
from gateway.kit.probe.links import confirm_request
from gateway.terminal.json_output import emit

ACTIONS: Final = ("endpoints", "browse", "read", "write", "subscribe", "call")
# read-backs after a write, 100 ms apart: many servers update a value only once the device reports it
READ_BACK_ATTEMPTS: Final = 20
MODES: Final = {
    "none": SecurityMode.NONE,
    "sign": SecurityMode.SIGN,
    "sign_encrypt": SecurityMode.SIGN_AND_ENCRYPT,
}


class Options(NamedTuple):
    """The connection and command-line options of a probe."""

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
    """Run a probe action and print the results. Return the exit code, 0 on success.

    Raises `GatewayError` or `click.UsageError`.
    """
    clock = SystemClock()
    offered = await endpoints(options.url, clock=clock, within_s=options.within_s)
    if action == "endpoints":
        _print_endpoints(offered, echo)
        return 0
    folder = CertificateFolder(options.certificates)
    identity = await asyncio.to_thread(folder.open_identity, APPLICATION_URI, ["localhost"], clock.wall_ns())
    security = choose_security(offered, identity, mode=options.mode)
    policy = security.policy_uri.rpartition("#")[2]
    echo(f"{options.url}  {policy}, {security.mode.name.lower()}")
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


def _print_endpoints(offered: list[structures.EndpointDescription], echo: Callable[[str], None]) -> None:
    for endpoint in offered:
        policy = (endpoint.security_policy_uri or "").rpartition("#")[2]
        users = {
            structures.UserTokenType(token.token_type).name.lower() for token in endpoint.user_identity_tokens
        }
        mode = SecurityMode(endpoint.security_mode).name.lower()
        record = {"url": endpoint.endpoint_url, "policy": policy, "mode": mode, "users": sorted(users)}
        emit(
            {"kind": "endpoint", **record},
            f"{endpoint.endpoint_url}  {policy}, {mode}; users: {', '.join(sorted(users)) or 'none'}",
            write=echo,
        )


async def _nodes(client: OneShotClient, texts: tuple[str, ...]) -> list[NodeId]:
    """Resolve node addresses, written as in a tag's `at`, to NodeIds."""
    if not texts:
        return []
    finder = await NodeFinder.open(ProbedNodes(client))
    nodes = []
    for text in texts:
        try:
            nodes.append(await finder.find(parse_address(text)))
        except (ValueError, UnknownNodeError) as error:
            expected = "a node such as i=85, ns=2;s=Temp, nsu=urn:acme:press;s=Temp or /Press/Temperature"
            raise click.UsageError(f"found {text!r}: {error}; expected {expected}") from None
    return nodes


async def _values(client: OneShotClient, nodes: list[NodeId]) -> list[Any]:
    read_ids = [structures.ReadValueId(node_id=node, attribute_id=VALUE) for node in nodes]
    timestamps = structures.TimestampsToReturn.BOTH
    request = structures.ReadRequest(nodes_to_read=read_ids, timestamps_to_return=timestamps)
    return list((await client.request(request)).results)


async def _browse(client: OneShotClient, start: NodeId, depth: int, echo: Callable[[str], None]) -> int:
    seen = {start, SERVER}  # skip the Server object: it often has more nodes than the machines do

    async def below(node: NodeId, level: int) -> None:
        for reference in await references(client, node):
            child = reference.node_id.node_id
            kind = structures.NodeClass(reference.node_class).name.replace("_", " ").lower()
            name, display_name = reference.browse_name.name, reference.display_name.text
            also = f" ({display_name})" if display_name not in {name, None} else ""
            record = {
                "kind": "node",
                "node": node_text(child),
                "parent": node_text(node),
                "name": name,
                "display_name": display_name,
                "class": kind,
            }
            emit(record, f"{'  ' * level}{name}{also}  {node_text(child)}  {kind}", write=echo)
            if level < depth and child not in seen:
                seen.add(child)
                await below(child, level + 1)

    await below(start, 1)
    return 0


async def _read(client: OneShotClient, nodes: dict[str, NodeId], echo: Callable[[str], None]) -> int:
    values = await _values(client, list(nodes.values()))
    types = await lookup_structure_types(client, values, nodes.values())
    for name, value in zip(nodes, values, strict=True):
        emit(value_record(name, value, types), f"{name}  {shown(value, types)}", write=echo)
    return int(any(value.status >> 31 for value in values))


async def write_value(
    client: OneShotClient, node: NodeId, text: str, options: Options, echo: Callable[[str], None]
) -> int:
    """Write a value, parsed as the type of the node's current value.

    Return the exit code, 0 if the server accepted it.
    """
    (now,) = await _values(client, [node])
    if now.value is None or now.value.is_array:
        raise GatewayError(
            f"{format_value(node)} has no scalar value at present, so its type is unknown: {shown(now)}"
        )
    value = Variant(now.value.type, parse_value(now.value.type, text))
    if not confirm_request(
        f"{options.url}: write {text} to {format_value(node)}, now {format_value(now)}",
        is_sure=options.is_sure,
    ):
        return 1
    write = structures.WriteValue(node_id=node, attribute_id=VALUE, value=DataValue(value))
    (status,) = (await client.request(structures.WriteRequest(nodes_to_write=[write]))).results
    (after,) = await _values(client, [node])
    for _ in range(0 if status >> 30 or now.value == value else READ_BACK_ATTEMPTS):
        if after.value != now.value:
            break
        await asyncio.sleep(0.1)
        (after,) = await _values(client, [node])
    record = {"kind": "write", "status": name_of(status), "now": value_record(node_text(node), after)}
    emit(record, f"{name_of(status)}, now {shown(after)}", write=echo)
    return int(bool(status >> 30))


async def _subscribe(
    client: OneShotClient, nodes: dict[str, NodeId], for_s: float, echo: Callable[[str], None]
) -> int:
    # In publishing intervals of 250 ms: half the response timeout, but at most 5 s. The next request waits
    # for the keep-alive, and the server closes a session that has been idle for a minute.
    keep_alive = max(1, min(20, int(client.within_s * 2)))
    created = await client.request(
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
                client_handle=index, sampling_interval=100.0, queue_size=100, discard_oldest=True
            ),
        )
        for index, node in enumerate(nodes.values())
    ]
    request = structures.CreateMonitoredItemsRequest(
        subscription_id=created.subscription_id,
        timestamps_to_return=structures.TimestampsToReturn.BOTH,
        items_to_create=items,
    )
    names = list(nodes)
    results = (await client.request(request)).results
    for name, result in zip(names, results, strict=True):
        if result.status_code >> 30:
            record = value_record(name, DataValue(None, result.status_code))
            emit(record, f"{name}  {name_of(result.status_code)}", write=echo)
    end_s = time.monotonic() + for_s
    acknowledged: list[structures.SubscriptionAcknowledgement] = []
    while time.monotonic() < end_s:
        response = await client.request(structures.PublishRequest(subscription_acknowledgements=acknowledged))
        message = response.notification_message
        for data in message.notification_data:
            notifications = getattr(data, "monitored_items", ())
            types = await lookup_structure_types(client, [item.value for item in notifications])
            for item in notifications:
                name = names[item.client_handle]
                emit(value_record(name, item.value, types), f"{name}  {shown(item.value, types)}", write=echo)
        acknowledged = [
            structures.SubscriptionAcknowledgement(
                subscription_id=response.subscription_id, sequence_number=message.sequence_number
            )
        ] * bool(message.notification_data)
    return int(any(result.status_code >> 30 for result in results))
