"""Compile the configuration of a server link and its exposed points, and build the server."""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from drivers.iec104.server_link import Iec104Exposed, Iec104Exposure, Iec104ServerLink
from drivers.iec104.serving.requests import Policy, ServerState
from drivers.iec104.serving.served import (
    Send,
    ServedObject,
    event_type_of,
    type_without_timestamp,
)
from drivers.iec104.serving.server import Iec104Server
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.settings import Acknowledgement
from gateway.aio.server.listener import EvictionPolicy, Limits, Listener, Medium
from gateway.config.resolve.served_tables import session_settings, source_of
from gateway.config.site import ExposedPoint, ExposeRule, LinkSpec, Site
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.point import Layout, ValueType
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.kit.link_keys import open_tls, tls_files
from gateway.kit.polled_totals import polled_total
from gateway.kit.served_columns import columns_by_name, stale_after

_STATES: Final = frozenset({"single", "double", "step", "bitstring", "packed_single"})
_TEXTS: Final = frozenset({ValueType.STRING, ValueType.BYTES})
_KIND: Final = "iec104"
ObjectKey: TypeAlias = tuple[str, int, int]
"""(key, common address, address)"""


class ServerParts(msgspec.Struct, frozen=True, kw_only=True):
    """A compiled server: everything that can be built without network I/O."""

    link: LinkSpec
    made_from: tuple[object, ...]  # if a new configuration changes this, the server restarts
    served: tuple[ServedObject, ...]
    files: dict[tuple[int, int], Path]
    stale_ns: dict[Layout, int]
    tls: ssl.SSLContext | None
    problems: tuple[Problem, ...]

    def shows(self) -> str:
        """Return a one-line, human-readable summary of the exposed points."""
        counts: dict[int, int] = {}
        for obj in self.served:
            counts[obj.common_address] = counts.get(obj.common_address, 0) + 1
        return ", ".join(
            f"station {address} with {count} points" for address, count in sorted(counts.items())
        )

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> Iec104Server:
        """Build the server; see `CompiledServer.make_server`."""
        return make_server(self, command_service=command_service, launch=launch, clock=clock)


def compile_server(site: Site, link: LinkSpec, layouts: Iterable[Layout]) -> ServerParts:
    """Assign an address to every exposed point.

    Errors that only compilation can detect are returned in `problems`.
    """
    rules = site.exposed_on(link.name)
    columns = columns_by_name(layouts)
    problems: list[Problem] = []
    served: list[ServedObject] = []
    by_address: dict[ObjectKey, ExposedPoint] = {}
    for rule in rules:
        for exposed in rule.points:
            if exposed.point.name not in columns:
                continue  # its device has a configuration error, which is reported separately
            problems += _type_problems(exposed)
            obj = _build_served_object(site, rule, exposed, columns)
            problems += _clashes(obj, exposed, by_address)
            served.append(obj)
    tls, tls_problems = open_tls(link, _link(link), is_server=True)
    used = {obj.layout for obj in served}
    return ServerParts(
        link=link,
        made_from=(link, session_settings(site, link.name), tls_files(_link(link)).digest()),
        served=tuple(served),
        files=_served_files(rules),
        stale_ns=stale_after(site, used),
        tls=tls,
        problems=(*problems, *tls_problems),
    )


def make_server(
    parts: ServerParts, *, command_service: CommandService, launch: Launch, clock: Clock
) -> Iec104Server:
    """Build the server of a link. No socket is opened until `run` is called."""
    model, name = _link(parts.link), parts.link.name
    codec = model.codec()
    state = ServerState(
        stations={},
        broadcast=(1 << 8 * codec.sizes.common_address) - 1,
        stale_ns={},
        zone=Zone(model.time_zone),
        policy=Policy(
            takes_clock=model.clock != "refuse",
            uses_clock=model.clock == "use",
            takes_reset=model.reset == "accept",
            command_age_ns=model.command_age_ns,
        ),
        files=parts.files,
        inbox=None if model.inbox is None else Path(model.inbox),
        inbox_max=model.inbox_max,
    )
    limits = Limits(
        connections_max=model.connections,
        peer_connections_max=model.connections_per_peer or 0,
        full=EvictionPolicy(model.full),
        allow=tuple(model.allow or (network for networks in model.clients.values() for network in networks)),
    )
    server = Iec104Server(
        name=name,
        state=state,
        groups=model.networks(),
        objects_of=lambda _layout: {},
        settings=model.settings(Acknowledgement.ON_RECEIPT),
        codec=codec,
        command_service=command_service,
        launch=launch,
        clock=clock,
        select_ns=model.select_timeout_ns,
        cyclic_ns=model.cyclic_ns,
        background_ns=model.background_ns,
        listener=lambda accept: Listener(
            name,
            model.listen.host,
            model.listen.port,
            accept=accept,
            clock=clock,
            follows_role=True,
            over=Medium.TCP if parts.tls is None else Medium.TLS,
            tls=parts.tls,
            limits=limits,
        ),
    )
    server.adapt(parts)
    return server


def _build_served_object(
    site: Site, rule: ExposeRule, exposed: ExposedPoint, columns: Mapping[str, tuple[Layout, int]]
) -> ServedObject:
    model, exposure = exposed.model, rule.model
    assert isinstance(model, Iec104Exposed)
    assert isinstance(exposure, Iec104Exposure)
    device = site.devices.get(exposed.point.device)
    (source, tag), (layout, column) = source_of(site, exposed), columns[exposed.point.name]
    return ServedObject(
        point=exposed.point,
        layout=layout,
        column=column,
        common_address=exposure.common_address,
        address=model.at,
        family=model.type.family,
        event_type=event_type_of(model.type.family, model.type.type_id),
        plain_type=type_without_timestamp(model.type.family, model.type.type_id),
        send=Send.REQUEST if model.command_only else Send(model.send),
        group=model.group,
        conversion=exposed.conversion(model.wire_form(exposed.declared.type)),
        has_native=device is not None and device.driver == _KIND,
        command_address=(model.command_at or model.at) if model.write else 0,
        needs_select=model.select,
        is_command_only=model.command_only,
        source_device=source.name,
        shows_position=model.write and tag.shows_position,
        travel_ns=source.model.travel_ns(tag) if model.write else 0,
        total=polled_total(site, exposed, columns) if model.type.family.name == "counter" else None,
    )


def _served_files(rules: Iterable[ExposeRule]) -> dict[tuple[int, int], Path]:
    files: dict[tuple[int, int], Path] = {}
    for rule in rules:
        assert isinstance(rule.model, Iec104Exposure)
        address = rule.model.common_address
        files |= {(address, number): Path(path) for number, path in rule.model.files.items()}
    return files


def _type_problems(exposed: ExposedPoint) -> Iterable[Problem]:
    model, kind = exposed.model, exposed.point.type
    assert isinstance(model, Iec104Exposed)
    actual = f"{exposed.point.name}, a {kind.value}, as {model.type}"
    if kind in _TEXTS:
        yield Problem((*exposed.path, "type"), actual, "a numeric or state tag: no ASDU type carries text")
    elif kind is ValueType.FLOAT and model.type.family.name == "counter":
        if "scale" not in model.model_fields_set:
            yield Problem((*exposed.path, "type"), actual, "scale: with the value of one count, or float")
    elif kind is ValueType.FLOAT and model.type.family.name in _STATES:
        yield Problem(
            (*exposed.path, "type"), actual, "float, scaled or normalized for a floating-point value"
        )


def _clashes(
    obj: ServedObject, exposed: ExposedPoint, by_address: dict[ObjectKey, ExposedPoint]
) -> Iterable[Problem]:
    """Yield a problem if two objects, or two commands, share an address within a station."""
    value_address = 0 if obj.is_command_only else obj.address
    for key, address in (("at", value_address), ("command_at", obj.command_address)):
        first = by_address.setdefault((key, obj.common_address, address), exposed) if address else exposed
        if first is not exposed:
            text = f"{exposed.point.name} at {address}, which {first.point.name} already uses"
            yield Problem((*exposed.path, key), text, "an unused address, or stride for a pattern")
            return


def _link(spec: LinkSpec) -> Iec104ServerLink:
    assert isinstance(spec.model, Iec104ServerLink)
    return spec.model
