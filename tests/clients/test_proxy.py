"""Clients use the environment's proxy unless they are told to connect directly."""

from __future__ import annotations

import os
import select
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.programs import CLIENTS, go_program, node

PYTHON = """
import sys
import edge_gateway as eg
with eg.Client(sys.argv[1], direct=sys.argv[2] == "direct", timeout_s=60) as client:
    client.read("a")
"""
JAVASCRIPT = """
import { Client } from "SDK";
await new Client(process.argv[1], { direct: process.argv[2] === "direct" }).read("a");
"""
GO = """
package main

import (
	"context"
	"os"

	eg "edgegateway"
)

func main() {
	client, _ := eg.NewClient(eg.Options{Direct: os.Args[2] == "direct"}, os.Args[1])
	client.Read(context.Background(), "a")
}
"""


def first_peer(command: list[str | Path], route: str) -> str:
    """Run a client with a proxy in its environment, and return to which of the two it connects."""
    with socket.create_server(("127.0.0.1", 0)) as proxy, socket.create_server(("127.0.0.1", 0)) as gateway:
        environment = {name: text for name, text in os.environ.items() if not name.lower().endswith("_proxy")}
        environment["https_proxy"] = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        environment["PYTHONPATH"] = str(CLIENTS / "python")
        # Linux connects 0.0.0.0 to loopback. Go would never use a proxy for 127.0.0.1.
        address = f"0.0.0.0:{gateway.getsockname()[1]}"
        with subprocess.Popen([*command, address, route], env=environment) as client:
            ready = select.select([proxy, gateway], [], [], 30)[0]
            client.kill()
        return " and ".join("proxy" if peer is proxy else "gateway" for peer in ready)


@pytest.mark.integration
@pytest.mark.timeout(600)
@pytest.mark.parametrize("language", ["python", "javascript", pytest.param("go", marks=pytest.mark.long)])
def test_direct_client_ignores_the_proxy(language: str, tmp_path: Path) -> None:
    command: list[str | Path] = [sys.executable, "-c", PYTHON]
    if language == "javascript":
        program = JAVASCRIPT.replace("SDK", (CLIENTS / "javascript/lib/index.js").as_uri())
        command = [node(), "--input-type=module", "-e", program]
    elif language == "go":
        command = [go_program(GO, tmp_path)]
    assert first_peer(command, "default") == "proxy"
    assert first_peer(command, "direct") == "gateway"
