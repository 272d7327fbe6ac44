"""Writes the table of drivers and hooks: `python -m script.generators.hook_table`."""

import json
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, TypeAlias
from unittest.mock import Mock

from driver_conformance.hooks import OPTIONAL_PROTOCOLS, class_reference, members_of
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.contracts.document_transport import DocumentDestination, DocumentSource
from gateway.core.documents.document import DocumentKind
from gateway.core.driver import CompiledLink, CompiledServer, LinkDriver, PointServer
from gateway.core.plugin import DriverPlugin
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.plugins import driver_plugin

ROOT = Path(__file__).parents[2]
Part: TypeAlias = tuple[str, type, object]  # the driver's kind, the part's role, and the part

PAGE = ROOT / "docs/reference/driver-hooks.md"
HEADER = "| part | protocol | members | shipped drivers |\n|---|---|---|---|\n"
# One link for each class of driver and server. None of them is opened.
LINKS: list[dict[str, Any]] = [
    *(
        {"driver": kind, "host": f"127.0.0.1:{port}"}
        for port, kind in enumerate(
            ["dnp3", "iec104", "iec61850", "logix", "modbus", "rtos", "s7", "text"], 1
        )
    ),
    {"driver": "slmp", "host": "127.0.0.1:20", "series": "q"},
    {"driver": "bacnet", "listen": "127.0.0.1:0", "broadcast": "127.0.0.1:1"},
    {"driver": "can", "interface": "slcan", "channel": "socket://127.0.0.1:1"},
    {"driver": "http", "url": "http://127.0.0.1:1/"},
    {"driver": "http", "listen": "127.0.0.1:0", "token_file": "secret"},
    {"driver": "iec104", "protocol": "iec101", "host": "127.0.0.1:101"},
    {"driver": "mbus", "host": "127.0.0.1:10001"},
    {"driver": "memory"},
    {"driver": "python", "plugin": "meter"},
    {"driver": "mqtt", "url": "mqtt://127.0.0.1:1"},
    {"driver": "opcua", "url": "opc.tcp://127.0.0.1:1", "security": "none"},
    {"driver": "snmp", "host": "127.0.0.1:1"},
    {"driver": "sparkplug", "url": "mqtt://127.0.0.1:1"},
    {"driver": "dnp3", "role": "outstation", "listen": "127.0.0.1:0"},
    {"driver": "iec104", "role": "server", "listen": "127.0.0.1:0"},
    {"driver": "modbus", "role": "server", "listen": "127.0.0.1:0"},
    {"driver": "opcua", "role": "server", "listen": "127.0.0.1:0", "anonymous": "viewer"},
]
# Likewise, one for each class of source and destination.
SOURCES: list[dict[str, Any]] = [
    {"driver": "dicom", "listen": "127.0.0.1:0"},
    {
        "driver": "dicomweb",
        "listen": "127.0.0.1:0",
        "clients": {"viewer": {"token_file": "secret", "may": ["store"]}},
    },
    {
        "driver": "fhir",
        "listen": "127.0.0.1:0",
        "cert": "cert.pem",
        "key_file": "key.pem",
        "issuer": "https://127.0.0.1:1",
        "audience": "https://127.0.0.1:2",
    },
    {"driver": "folder", "path": "/srv/in", "type": "hl7v2"},
    {"driver": "hl7", "listen": "127.0.0.1:0"},
]
DESTINATIONS: list[dict[str, Any]] = [
    {"driver": "dicom", "host": "127.0.0.1:1", "title": "PACS"},
    {"driver": "dicom", "host": "127.0.0.1:1", "title": "PACS", "fetch": {}},
    {"driver": "dicom", "worklist": {}},
    {"driver": "dicomweb", "url": "http://127.0.0.1:1"},
    {"driver": "fhir", "url": "http://127.0.0.1:1"},
    {"driver": "fhir", "serve": True},
    {"driver": "folder", "path": "/srv/out"},
    {"driver": "hl7", "host": "127.0.0.1:1"},
    {"driver": "hl7", "listen": "127.0.0.1:1"},
]


def shipped_plugins() -> dict[str, DriverPlugin]:
    """Return the plug-in in each folder of `drivers`, by kind."""
    return {path.parent.name: driver_plugin(path.parent.name) for path in ROOT.glob("drivers/*/plugin.py")}


def shipped_parts() -> list[Part]:
    """Return all parts. A hook that is assigned exists only on an instance."""
    return [*link_parts(), *document_parts()]


def document_parts() -> Iterator[Part]:
    """Yield the document types, sources and destinations."""
    for kind, plugin in shipped_plugins().items():
        for name in plugin.document_types:
            yield kind, DocumentKind, plugin.document(name)
    for keys in SOURCES:
        plugin = driver_plugin(keys["driver"])
        models, make_source = plugin.document_models(), plugin.document_source()
        assert models is not None
        assert models.source is not None
        assert make_source is not None
        with closing(make_source(models.source.model_validate(keys))) as source:
            yield keys["driver"], DocumentSource, source
    for keys in DESTINATIONS:
        plugin = driver_plugin(keys["driver"])
        models, make_destination = plugin.document_models(), plugin.document_destination()
        assert models is not None
        assert models.destination is not None
        assert make_destination is not None
        with closing(make_destination(models.destination.model_validate(keys))) as destination:
            yield keys["driver"], DocumentDestination, destination


def link_parts() -> list[Part]:
    """Return the compiled links with their drivers and servers. The mocks are never called."""
    links = {f"link{number}": link for number, link in enumerate(LINKS)}
    parts: list[Part] = []
    clock = SystemClock()
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "secret").write_text("0123456789abcdef" * 2)
        site = {"version": 1, "gateway": {"name": "hooks"}, "links": links}
        Path(directory, "gateway.yaml").write_text(json.dumps(site, indent=1))
        compiled = compile_site(load(Path(directory), kinds()))
        for name, link in compiled.links.items():
            kind, driver = links[name]["driver"], link.make_driver(sink=Mock(), clock=clock)
            parts += [(kind, CompiledLink, link), (kind, LinkDriver, driver)]
        for name, served in compiled.servers.items():
            kind = links[name]["driver"]
            server = served.make_server(command_service=Mock(), launch=Mock(), clock=clock)
            parts += [(kind, CompiledServer, served), (kind, PointServer, server)]
    return parts


def with_table(page: str, parts: list[Part]) -> str:
    """Return the page with a new table at its end."""
    rows = []
    for role, protocols in OPTIONAL_PROTOCOLS.items():
        declared = {
            (kind, name)
            for kind, part_role, part in parts
            if part_role is role
            for name in (driver_plugin(kind).optional_protocols or {})[class_reference(part)]
        }
        for protocol in protocols:
            members = ", ".join(f"`{name}`" for name in members_of(protocol) if name not in members_of(role))
            drivers = ", ".join(sorted(f"`{kind}`" for kind, name in declared if name == protocol.__name__))
            rows.append(f"| `{role.__name__}` | `{protocol.__name__}` | {members} | {drivers or 'none'} |\n")
    return page.partition(HEADER)[0] + HEADER + "".join(rows)


if __name__ == "__main__":
    PAGE.write_text(with_table(PAGE.read_text(), shipped_parts()))
