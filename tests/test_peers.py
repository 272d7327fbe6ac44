"""The mosquitto rig runs and keeps its port across restarts, and missing peers are reported."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from tests.support import peers
from tests.support.peers import PEERS, Peer, Source, mosquitto, require
from tests.support.timeouts import scaled_timeout


def connack(port: int) -> bytes:
    """Return the response to an MQTT 3.1.1 CONNECT with a clean session (§3.1, §3.2)."""
    with socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(5)) as link:
        link.sendall(bytes.fromhex("10 0d 0004 4d515454 04 02 003c 0001 61"))
        return link.recv(4)


@pytest.mark.interop
def test_mosquitto_keeps_its_port_across_restarts(tmp_path: Path) -> None:
    with mosquitto(tmp_path) as broker:
        port, first = broker.port, broker.pid
        assert connack(port) == bytes.fromhex("20 02 00 00")
        broker.restart()
        assert (broker.port, broker.pid != first) == (port, True)
        assert connack(port) == bytes.fromhex("20 02 00 00")
        broker.stop()
        with pytest.raises(ConnectionRefusedError):
            connack(port)
        broker.start()
        last = broker.pid
    with pytest.raises(ProcessLookupError):
        os.kill(last, 0)


@pytest.mark.interop
def test_mosquitto_accepts_extra_configuration(tmp_path: Path) -> None:
    with mosquitto(tmp_path, "allow_anonymous false") as broker:
        assert connack(broker.port) == bytes.fromhex("20 02 00 05")  # not authorised, §3.2.2.3


@pytest.mark.interop
def test_invalid_configuration_raises_with_the_broker_log(tmp_path: Path) -> None:
    require("mosquitto")
    with pytest.raises(RuntimeError, match="no_such_option"), mosquitto(tmp_path, "no_such_option 1"):
        pass


@pytest.mark.integration
def test_missing_peer_skips_locally_and_fails_in_ci(monkeypatch: pytest.MonkeyPatch) -> None:
    nowhere = Peer("no-such-program", Source.DEBIAN, "no-such-package")
    monkeypatch.setattr(peers, "PEERS", {**PEERS, "nowhere": nowhere})
    monkeypatch.delenv("CI", raising=False)
    with pytest.raises(pytest.skip.Exception, match="apt-get install no-such-package"):
        require("nowhere")
    monkeypatch.setenv("CI", "true")
    with pytest.raises(pytest.fail.Exception, match="peer nowhere is missing"):
        require("nowhere")


@pytest.mark.integration
def test_an_x86_peer_is_skipped_on_arm64_even_in_ci(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peers, "PEERS", {"shell": Peer("sh", Source.DEBIAN, "dash", x86_only=True)})
    monkeypatch.setenv("CI", "true")
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    with pytest.raises(pytest.skip.Exception, match="peer shell exists only for x86-64"):
        require("shell")
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    try:
        assert require("shell").endswith("/sh")
    except pytest.skip.Exception:
        pytest.fail("skipped on x86-64")


def test_unknown_peer_raises_key_error() -> None:
    with pytest.raises(KeyError):
        require("mosqito")


def test_a_free_port_can_be_bound() -> None:
    with socket.create_server(("127.0.0.1", free_port())) as server:
        assert server.getsockname()[1] > 0


def test_free_port_skips_reserved_and_bound_ports(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    first = free_port()
    with socket.socket() as another_process:
        another_process.bind(("127.0.0.1", 0))
        bound_port = another_process.getsockname()[1]
        offered = iter([first, bound_port, 0])
        monkeypatch.setattr("gateway.features.demo.ports.random.choice", lambda _ports: next(offered))
        assert free_port() == 0
