"""The fleet's processes report a full listener in their status and their log."""

from __future__ import annotations

import socket
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from gateway.core.health.components import ListenerLoad
from gateway.core.health.fullness import TURNED_AWAY_NS
from gateway.features.demo.ports import free_port
from gateway.fleet.agent.downloads import sharing
from gateway.fleet.full_listeners import FullListeners
from gateway.fleet.server.https import Limits
from gateway.fleet.settings import Address, ShareSettings
from tests.fleet.agent.support import paired_gateway
from tests.fleet.server.servers import RunningServer
from tests.system.waiting import LOOPBACK, until


def test_full_listener_is_logged_once_and_the_warning_clears(caplog: pytest.LogCaptureFixture) -> None:
    listeners, load = FullListeners(), ListenerLoad(connections=0, limit=8, turned_away=1)
    for now_ns in (0, TURNED_AWAY_NS - 1):
        listeners.observe("share", load, now_ns)
        assert listeners.warnings == {
            "share": "share: the listener is or was recently full (limit: 8 connections)"
        }
    listeners.observe("share", load, TURNED_AWAY_NS)
    assert not listeners.warnings
    assert caplog.messages.count("listener is full") == 1


def test_server_reports_a_full_listener(tmp_path: Path) -> None:
    with closing(RunningServer(tmp_path, limits=Limits(strangers=4))) as server, ExitStack() as links:
        for _ in range(5):
            links.enter_context(socket.create_connection((LOOPBACK, server.port)))
        warning = "listen (unidentified peers): the listener is or was recently full (limit: 4 connections)"
        until(lambda: warning in server.view().troubles, "the server reports it")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0


@pytest.mark.integration
def test_agent_reports_a_full_listener(tmp_path: Path) -> None:
    port = free_port()
    with closing(RunningServer(tmp_path)) as server, ExitStack() as links:
        gateway = paired_gateway(server, "pump-7", share=ShareSettings(listen=Address(LOOPBACK, port)))
        links.enter_context(gateway.running())
        until(lambda: is_listening(port), "the agent opens its listener")
        for _ in range(sharing.CONNECTIONS_MAX + 20):
            links.enter_context(socket.create_connection((LOOPBACK, port)))
        until(
            lambda: "share: the listener is or was recently full" in str(gateway.send_request().warnings(0)),
            "the agent reports it",
        )
        until(lambda: "listener is full" in gateway.log, "the warning in the log")
