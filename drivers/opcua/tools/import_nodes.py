"""`gateway import opcua URL`: browse a server and write a configuration that reads its variables.

Machines of the same type share one device map, whose addresses are browse paths relative to the machine.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import click

from drivers.opcua.client.addressing.address import parse_address
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder
from drivers.opcua.client.addressing.path_glob import PathGlob
from drivers.opcua.client.addressing.variables import Browsed, Variable, browse_all
from drivers.opcua.client.datatypes.type_finder import BROWSE_NAME
from drivers.opcua.client.finding.variable_keys import (
    VariableDetails,
    address_text,
    configured_path,
    is_lasting,
    name_of_path,
    new_tag_keys,
    read_details,
    with_abstract_types,
    with_descriptions,
)
from drivers.opcua.one_shot_client import Login, OneShotClient, choose_security, endpoints
from drivers.opcua.security.certificates import CertificateFolder
from drivers.opcua.tools.machines import Machine, find_machines
from drivers.opcua.tools.probe_session import APPLICATION_URI, probe_session
from drivers.opcua.tools.probed_nodes import ProbedNodes
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import NodeId, QualifiedName
from gateway.aio.clock import SystemClock
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark
from gateway.config.parsing.tree import FilePosition
from gateway.config.resolve.discovered_tags import free_name
from gateway.core.errors import ConfigError, GatewayError
from gateway.core.plugin import ImportFormat

TIMEOUT_S: Final = 10.0
LINK: Final = "server"
EVERYTHING: Final = "/**"
TAG_TYPES: Final = ("float", "int", "bool", "string", "bytes", "structure")
_MODES: Final = {
    SecurityMode.NONE: "none",
    SecurityMode.SIGN: "sign",
    SecurityMode.SIGN_AND_ENCRYPT: "sign_encrypt",
}


def read_server(
    _data: bytes,
    url: str,
    *,
    user: str = "",
    match: str = EVERYTHING,
    security: str | None = None,
    default_type: str = "float",
) -> Draft:
    """Return a draft configuration for the variables selected by `match`.

    Raises `ConfigError` if the server cannot be browsed.
    """
    from drivers.opcua.tools.commands import expand_url
    from gateway.aio.host.loop import run
    from gateway.terminal.password import prompt_password

    try:
        glob = PathGlob(match)
    except ValueError as error:
        raise ConfigError(f"--match: found {match!r}, {error}; expected /Press*/Temperature") from error
    if default_type not in TAG_TYPES:
        raise ConfigError(f"found --default-type {default_type}, expected one of {', '.join(TAG_TYPES)}")
    login = Login(user, prompt_password(user) if user else "")
    try:
        mode = next((mode for mode, name in _MODES.items() if name == security), None)
        return run(build_draft(expand_url(url), login, glob, mode=mode, default_type=default_type))
    except ConfigError:
        raise
    except GatewayError as error:
        raise ConfigError(f"{url}: {error}") from error


FORMATS: Final = (
    ImportFormat(
        name="opcua",
        note="FILE is the URL of the server to browse",
        read=read_server,
        asks_device=True,
        options=[
            click.Option(["--user"], metavar="NAME", help="For opcua: log in as this user."),
            click.Option(
                ["--security"],
                type=click.Choice(("sign_encrypt", "sign", "none")),
                help="For opcua: security mode. Default: the most secure one offered.",
            ),
            click.Option(
                ["--default-type"],
                metavar="TYPE",
                help="For opcua: type of variables that have no value and allow any type. Default: float.",
            ),
            click.Option(
                ["--match"],
                metavar="PATH",
                help="For opcua: import only matching variables, such as '/Press*/Temperature'; ** matches "
                "several levels.",
            ),
        ],
    ),
)


@asynccontextmanager
async def _open_session(
    url: str, login: Login, mode: SecurityMode | None
) -> AsyncIterator[tuple[OneShotClient, SecurityMode]]:
    clock = SystemClock()
    offered = await endpoints(url, clock=clock, within_s=TIMEOUT_S)
    # shared with `gateway probe`, so the server has to trust only one certificate
    folder = CertificateFolder(Path("opcua-probe"))
    identity = await asyncio.to_thread(folder.open_identity, APPLICATION_URI, ["localhost"], clock.wall_ns())
    security = choose_security(offered, identity, mode=mode)
    async with probe_session(
        url, security, login, certificates=folder.folder, clock=clock, within_s=TIMEOUT_S
    ) as client:
        yield client, security.mode


async def build_draft(
    url: str,
    login: Login,
    glob: PathGlob | None = None,
    *,
    mode: SecurityMode | None = None,
    default_type: str = "float",
) -> Draft:
    """Browse a server and return a draft configuration. Raises `GatewayError` on failure.

    By default, the most secure mode that the server offers is used.
    """
    async with _open_session(url, login, mode) as (client, mode):
        source = ProbedNodes(client)
        browsed = await browse_all(source, glob or PathGlob(EVERYTHING))
        details = await read_details(source, browsed.variables)
        details = await with_descriptions(source, details, browsed.variables)
        machines, others = find_machines(browsed, await _type_names(source, browsed))
        finder = await NodeFinder.open(source)
        roots = [await _root_of(machine, finder, details) for machine in machines]
        details = await with_abstract_types(source, details._replace(default_type=default_type))
    keys: dict[str, Any] = {"driver": "opcua", "url": url.rstrip("/"), "security": _MODES[mode]}
    if login.user:
        keys |= {"username": login.user, "password_file": "password.txt"}
    draft = Draft(source=url, links={LINK: keys})
    for machine, root in zip(machines, roots, strict=True):
        _add_machine(draft, machine, root, details)
    for variable in others:
        device = name_of_path(variable.names[:1] if len(variable.names) > 1 else [LINK])
        tags = draft.devices.setdefault(device, DraftDevice(device, {"link": LINK})).tags
        _add_tag(tags, variable.names[1:] or variable.names, variable, details, is_shared=False)
    for owner in (*draft.templates.values(), *draft.devices.values()):
        for tag in owner.tags.values():
            if tag.guessed:
                text = f"{owner.name}/{tag.name}: type guessed: {tag.comment}"
                draft.remarks.append(Remark(FilePosition(url, 1, 1), text))
    if login.user:
        draft.remarks.append(Remark(FilePosition(url, 1, 1), "save the user's password in password.txt"))
    return draft


async def _type_names(source: ProbedNodes, browsed: Browsed) -> dict[NodeId, str]:
    """Return the browse names of the server's non-standard object types, by NodeId."""
    nodes = [*{branch.type: None for branch in browsed.objects.values() if branch.type.namespace}]
    names: dict[NodeId, str] = {}
    for node, data in zip(nodes, await source.read(nodes, attribute=BROWSE_NAME), strict=True):
        value = data.content
        if isinstance(value, QualifiedName) and value.name:
            names[node] = value.name
    return names


async def _root_of(machine: Machine, finder: NodeFinder, details: VariableDetails) -> str:
    """Return a machine's `root`: its path, unless its NodeId is lasting or the path is not unique."""
    if not is_lasting(machine.node) and (path := configured_path(machine.names)):
        with suppress(UnknownNodeError):  # then `gateway check` warns about the NodeId
            await finder.find(parse_address(path))
            return path
    return address_text(machine.node, details.uris)


def _add_machine(draft: Draft, machine: Machine, root: str, details: VariableDetails) -> None:
    """Add a device for a machine.

    It uses the device map of its type, or a separate map if its tags differ.
    """
    tags: dict[str, DraftTag] = {}
    for variable in machine.variables:
        names = variable.names[len(machine.names) :]
        _add_tag(tags, names, variable._replace(names=names), details, is_shared=True)
    template = _map_name(draft, machine.type, tags)
    shared = draft.templates.setdefault(template, DraftDevice(template, {}, tags, comment=machine.type))
    for name, tag in shared.tags.items():
        if tag.keys.get("description") != tags[name].keys.get("description"):
            tag.keys.pop("description", None)  # it describes only one of the machines
    device = free_name(name_of_path(machine.names[-1:]), draft.devices)
    draft.devices[device] = DraftDevice(device, {"link": LINK, "root": root, "use": template})


def _map_name(draft: Draft, kind: str, tags: dict[str, DraftTag]) -> str:
    """Return the name of an existing device map with exactly these tags, or else an unused name."""
    base_name = name = name_of_path([kind])
    count = 1
    while name in draft.templates and _definitions(draft.templates[name].tags) != _definitions(tags):
        count += 1
        name = f"{base_name}-{count}"
    return name


def _definitions(tags: dict[str, DraftTag]) -> dict[str, object]:
    """Return the tags without their descriptions, for comparison."""
    return {name: (tag.keys | {"description": ""}, tag.comment) for name, tag in tags.items()}


def _add_tag(
    tags: dict[str, DraftTag],
    names: Iterable[str],
    variable: Variable,
    details: VariableDetails,
    *,
    is_shared: bool,
) -> None:
    name = free_name(name_of_path(names), tags)
    tag = tags[name] = DraftTag(name, new_tag_keys(variable, details, is_shared=is_shared))
    if variable.node not in details.types:
        tag.comment, tag.guessed = "the variable has no current value: check its type", ("type",)
    elif variable.node in details.untyped:
        tag.comment, tag.guessed = (
            "the server allows any type; this is the type of the current value",
            ("type",),
        )
