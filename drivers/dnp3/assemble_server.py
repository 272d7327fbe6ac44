"""Compiles the configuration of an outstation link and its exposed tags, and builds the server
that runs it.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path

import msgspec

from drivers.dnp3.exposed import server_name
from drivers.dnp3.keys import (
    AUTHORITY_EXPECTED,
    EXPECTED,
    KeyFileError,
    UserKey,
    read_authorities,
    read_keys,
)
from drivers.dnp3.outstation_link import Dnp3OutstationLink
from drivers.dnp3.serving.database import StaticData
from drivers.dnp3.serving.file_server import FUNCTIONS
from drivers.dnp3.serving.freezing import Freezer
from drivers.dnp3.serving.line import Line
from drivers.dnp3.serving.outstation_events import OutstationEvents
from drivers.dnp3.serving.outstation_parts import OutstationParts, compile_outstation, expose_rule_model
from drivers.dnp3.serving.peer import Master, OutstationState
from drivers.dnp3.serving.point_table import PointTable
from drivers.dnp3.serving.request_handler import Policy
from drivers.dnp3.serving.server import Dnp3Server, MakeListener
from drivers.dnp3.timestamps import Zone, time_ms
from drivers.dnp3.transport import channel_settings, link_settings, make_endpoint, open_tls
from drivers.dnp3.wire.event_buffer import EventBuffer
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.secure.security_settings import SecuritySettings
from drivers.dnp3.wire.update_keys import Authority
from gateway.aio.server.listener import Connection, EvictionPolicy, Listener, Medium
from gateway.aio.server.listener import Limits as ListenerLimits
from gateway.config.parsing.scalars import choice
from gateway.config.resolve.served_tables import session_settings
from gateway.config.site import LinkSpec, Site
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.core.ports import CommandService
from gateway.core.server import CompiledServer
from gateway.core.tasks import Launch
from gateway.kit.link_keys import tls_files
from gateway.kit.served_columns import columns_by_name, stale_after


class ServerParts(msgspec.Struct, frozen=True, kw_only=True):
    """A compiled outstation link: everything that can be prepared without network I/O."""

    link: LinkSpec
    made_from: tuple[object, ...]  # if a new configuration changes this, the server restarts
    outstations: tuple[OutstationParts, ...]
    keys: dict[int, tuple[UserKey, ...]]  # Secure Authentication keys, by master address
    authorities: dict[int, Authority]  # key change authorities, by local address
    stale_ns: dict[Layout, int]
    tls: ssl.SSLContext | None
    problems: tuple[Problem, ...]

    def shows(self) -> str:
        """Return a one-line summary of what the link exposes."""
        return ", ".join(
            [
                f"outstation {outstation.local} with {len(outstation.shown)} points"
                for outstation in self.outstations
            ]
        )

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> Dnp3Server:
        """Create the server for this link. Implements `CompiledServer.make_server`."""
        return make_server(self, command_service=command_service, launch=launch, clock=clock)


def compile_server(site: Site, link: LinkSpec, layouts: Iterable[Layout]) -> ServerParts:
    """Compile an outstation link. Errors that are only detected at this stage are returned in `problems`."""
    model = _link(link)
    rules = site.exposed_on(link.name)
    columns = columns_by_name(layouts)
    addresses = model.addresses()
    problems = [
        Problem((*rule.path, "outstation"), named, choice(named, model.outstations))
        for rule in rules
        if (named := expose_rule_model(rule).outstation) not in addresses
    ]
    outstations: list[OutstationParts] = []
    for name, local in addresses.items():
        outstation_rules = [rule for rule in rules if expose_rule_model(rule).outstation == name]
        parts, point_problems = compile_outstation(site, name, local, outstation_rules, columns)
        outstations.append(parts)
        problems += point_problems
    tls, tls_problems = open_tls(link, model)
    keys, key_faults = _open_keys(link)
    authorities, authority_faults = _open_authorities(link)
    points = [point for parts in outstations for point in parts.shown]
    used = {point.layout for point in points}
    return ServerParts(
        link=link,
        made_from=(link, session_settings(site, link.name), tls_files(model).digest(), keys, authorities),
        outstations=tuple(outstations),
        stale_ns=stale_after(site, used),
        tls=tls,
        keys=keys,
        authorities=authorities,
        problems=(*problems, *tls_problems, *key_faults, *authority_faults),
    )


def make_server(
    parts: ServerParts, *, command_service: CommandService, launch: Launch, clock: Clock
) -> Dnp3Server:
    """Create the server for a link's outstations. Nothing is opened until `run` is called."""
    model, name = _link(parts.link), parts.link.name
    notes = [
        OutstationEvents(
            (),
            server=server_name(name, outstation.name),
            offline_reason=command_service.offline_reason,
            clock=clock,
        )
        for outstation in parts.outstations
    ]
    data = [
        StaticData(
            (),
            stale_ns={},
            device_attributes={},
            now_ns=clock.monotonic_ns,
            wall_ns=clock.wall_ns,
            frozen=events.frozen,
            zone=Zone(model.time_zone),
        )
        for events in notes
    ]
    tables = [PointTable(static, events) for static, events in zip(data, notes, strict=True)]
    server = Dnp3Server(
        name=name,
        data=data,
        channel=msgspec.structs.replace(
            channel_settings(model, is_shared=False),
            link=link_settings(model),
            answers_self_address=model.self_address,
        ),
        is_stream=model.transport in {"tcp", "tls"},
        clock=clock,
        listener=_listener(name, model, parts.tls, clock) if model.is_listening else None,
        endpoint=None if model.is_listening else make_endpoint(name, model, clock=clock, tls=parts.tls),
        notes=notes,
        adapt=partial(_adapt, tables),
    )
    server.adapt(parts)
    security_settings = SecuritySettings(aggressive=model.aggressive_mode == "accept")
    for outstation, static, events, table in zip(parts.outstations, data, notes, tables, strict=True):
        policy = Policy(
            takes_clock=model.clock == "accept",
            takes_restart=model.restart == "accept",
            takes_deadbands=model.deadbands == "accept",
            takes_classes=model.classes == "accept",
            takes_clears=any(point.is_tally for point in outstation.shown),
        )
        station = OutstationState(
            name=server_name(name, outstation.name),
            outstation=outstation.name,
            local=outstation.local,
            data=static,
            outputs=table.outputs,
            events_of=table.events_of,
            policy=policy,
            paths=outstation.files,
            read=server.read,
            fragment_size=model.fragment,
            command_service=command_service,
            launch=launch,
            clock=clock,
            refused=server.exceptions,
            notes=events,
            freezer=Freezer(static, events, clock),
            keys=None if model.security is None or not parts.authorities else Path(model.security),
        )
        settings = _settings(model, policy, has_files=bool(outstation.files))
        authority = parts.authorities.get(outstation.local)
        server.admit(
            Master(
                master,
                master_config.remote,
                master_config.allow,
                station,
                partial(
                    _session,
                    static,
                    settings,
                    parts.keys.get(master_config.remote, ()),
                    security_settings,
                    authority,
                    clock,
                ),
            )
            for master, master_config in model.masters.items()
        )
    return server


def _adapt(tables: Sequence[PointTable], parts: CompiledServer) -> None:
    assert isinstance(parts, ServerParts)
    for table, outstation in zip(tables, parts.outstations, strict=True):
        table.replace(outstation, parts.stale_ns)


def _session(
    data: StaticData,
    settings: OutstationSettings,
    users: Sequence[UserKey],
    security_settings: SecuritySettings,
    authority: Authority | None,
    clock: Clock,
    buffer: EventBuffer,
) -> OutstationSession:
    """Create a session for a master. It requires Secure Authentication if the master has keys."""
    if not users:
        return OutstationSession(data, settings, buffer)
    from drivers.dnp3.cipher import CIPHER  # load the cryptography package only if needed

    def utc_ms(at_ns: int) -> int:
        return time_ms(clock.wall_ns() - (clock.monotonic_ns() - at_ns))

    keys = {user_key.user: user_key.credential for user_key in users}
    return SecureOutstationSession(
        data, keys, CIPHER,
        security_settings=security_settings, settings=settings, buffer=buffer,
        utc_ms=utc_ms, authority=authority,
    )  # fmt: skip


def _open_keys(spec: LinkSpec) -> tuple[dict[int, tuple[UserKey, ...]], list[Problem]]:
    """Return the masters' keys by address, and any problems with the key file."""
    model = _link(spec)
    if model.security is None:
        return {}, []
    path = (*spec.path, "security")
    try:
        keys = read_keys(Path(model.security))
    except KeyFileError as error:
        return {}, [Problem(path, str(error), EXPECTED)]
    if unknown := sorted(keys.keys() - {master_config.remote for master_config in model.masters.values()}):
        return {}, [
            Problem(path, f"a key for the unknown master {unknown[0]}", "an address listed in masters")
        ]
    return keys, []


def _open_authorities(spec: LinkSpec) -> tuple[dict[int, Authority], list[Problem]]:
    """Return this outstation's key change authority by address, and any problems with the file."""
    model = _link(spec)
    if model.security is None or model.authority is None:
        return {}, []
    path = (*spec.path, "authority")
    try:
        authorities = read_authorities(Path(model.authority))
    except KeyFileError as error:
        return {}, [Problem(path, str(error), AUTHORITY_EXPECTED)]
    if set(authorities) != {model.local}:
        return {}, [
            Problem(path, f"lines for {sorted(authorities)}", f"one line for the local address {model.local}")
        ]
    return authorities, []


def _settings(model: Dnp3OutstationLink, policy: Policy, *, has_files: bool) -> OutstationSettings:
    return OutstationSettings(
        fragment_size=model.fragment,
        confirm_s=model.confirm_ns / 1e9,
        select_s=model.select_timeout_ns / 1e9,
        unsolicited=model.unsolicited,
        hold_s=model.hold_ns / 1e9,
        hold_count=model.hold_count,
        retries=model.retries,
        retry_s=model.pause_ns / 1e9,
        functions=policy.functions(has_files=has_files, file_functions=FUNCTIONS),
    )


def _listener(name: str, model: Dnp3OutstationLink, tls: ssl.SSLContext | None, clock: Clock) -> MakeListener:
    listen = model.listen
    assert listen is not None  # the link accepts connections
    limits = ListenerLimits(
        connections_max=model.connections,
        peer_connections_max=model.connections_per_peer or 0,
        full=EvictionPolicy.DROP_IDLE,
        allow=tuple(model.allow),
    )

    def make(accept: Callable[[Connection], Line | str]) -> Listener:
        return Listener(
            name,
            listen.host,
            listen.port,
            accept=accept,
            clock=clock,
            follows_role=True,
            over=Medium(model.transport),
            tls=tls,
            limits=limits,
        )

    return make


def _link(spec: LinkSpec) -> Dnp3OutstationLink:
    assert isinstance(spec.model, Dnp3OutstationLink)
    return spec.model
