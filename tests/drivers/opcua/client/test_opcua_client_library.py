"""A gateway without an OPC UA client link does not import the client library."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.peers import ROOT

PROGRAM = """
import sys
from pathlib import Path
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
for folder in sys.argv[1:]:
    site = compile_site(load(Path(folder), kinds()))
    for parts in site.servers.values():
        parts.make_server(command_service=None, launch=None, clock=SystemClock())
    for parts in site.links.values():
        parts.make_driver(sink=None, clock=SystemClock())
    print("asyncua" in sys.modules)
"""
SITE = """\
version: 1
gateway: {name: g}
links: {mes: {driver: opcua, role: server, listen: 127.0.0.1}%s}
"""


@pytest.mark.integration
def test_asyncua_is_imported_only_for_client_links(tmp_path: Path) -> None:
    pytest.importorskip("asyncua", reason="the client runs on it")
    client = ', press: {driver: opcua, url: "opc.tcp://127.0.0.1"}'
    folders = [tmp_path / "server", tmp_path / "client"]
    for folder, more in zip(folders, ("", client), strict=True):
        folder.mkdir()
        (folder / "gateway.yaml").write_text(SITE % more)
    command = [sys.executable, "-c", PROGRAM, *map(str, folders)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT)
    assert done.stdout.split() == ["False", "True"], done.stderr
