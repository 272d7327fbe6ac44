"""The `--wait` option, and command messages about an older server and a gateway's name."""

from __future__ import annotations

import asyncio
import math

import pytest

from gateway.fleet import local_socket
from gateway.fleet.cli import server as server_commands
from gateway.fleet.cli import status, token_pairing
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.enrolment import retry_while_unavailable
from gateway.fleet.pairing.token import format_token
from tests.fleet.server.enrolment_rig import create, run
from tests.fleet.server.servers import new_gateway


@pytest.mark.parametrize(
    ("command", "words", "wait_s"),
    [
        (status.log, "gw --wait 15s", 15),
        (status.log, "gw --wait 1.5", 1.5),
        (status.log, "gw", 1500),
        (status.support, "gw gw.zip --wait 2m", 120),
        (server_commands.pair, "--wait 2m", 120),
        (server_commands.pair, "--wait --remove-token", math.inf),
        (server_commands.pair, "--wait", math.inf),
        (server_commands.pair, "--again", None),
    ],
)
def test_wait_takes_a_duration(command, words, wait_s) -> None:
    assert command.make_context("command", words.split()).params["wait_s"] == wait_s


def test_pairing_gives_up_at_the_timeout() -> None:
    delays: list[float] = []

    def attempt():
        raise SourceUnavailableError("no server")

    with pytest.raises(SourceUnavailableError):
        retry_while_unavailable(
            attempt, on_new_error=print, timeout_s=100, sleep=delays.append, monotonic=lambda: sum(delays)
        )
    assert sum(delays) == pytest.approx(100)


@pytest.mark.parametrize("words", ["token list", "token create --group plants", "log gw"])
def test_an_older_server_must_be_updated(tmp_path, words) -> None:
    locations = Locations.from_state_dir(tmp_path)
    locations.server_socket.parent.mkdir(parents=True, exist_ok=True)

    async def request() -> None:
        async with await local_socket.serve(locations.server_socket, {}):
            await asyncio.to_thread(run, locations, *words.split())

    with pytest.raises(FleetError, match=r"older release.*update the fleet server"):
        asyncio.run(request())


def test_pairing_by_token_reports_a_different_name(server, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(token_pairing, "configured_name", lambda _locations: "boiler")
    token = format_token(create(server, names="pump-1"))
    args = ("pair", server.url, "--token-file", "-")
    output = run(new_gateway(tmp_path / "a"), *args, stdin=token).output
    assert "is pump-1, from the token (pump-1), but its configuration has `gateway: name: boiler`" in output
    token = format_token(create(server))
    assert "gateway: name" not in run(new_gateway(tmp_path / "b"), *args, "--name=boiler", stdin=token).output
