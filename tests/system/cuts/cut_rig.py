"""A program that sends commands, and the faults of a gateway's process, for tests with real cuts."""

from __future__ import annotations

import http.client
import json
import math
import signal
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any, Final

from tests.support.cable import Cable
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, until

TOKEN: Final = "3f1c" * 8
HTTP_PORT: Final = 8080  # free in a network of the test's own
HTTP: Final = {"listen": f"{LOOPBACK}:{HTTP_PORT}", "commands": {"mes": {"token_file": "mes.token"}}}
CONFIRMED: Final = frozenset({"sent", "verified"})
RESENDS_WITHIN_S: Final = 130  # Linux resends at least every 120 s


def write_token(folder: Path) -> None:
    (folder / "mes.token").touch(0o600)
    (folder / "mes.token").write_text(TOKEN)


def request(method: str, path: str, body: object = None, *, port: int = HTTP_PORT) -> Any:
    """Return the JSON response, or None if the gateway is down or dies meanwhile."""
    header = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    with closing(http.client.HTTPConnection(LOOPBACK, port, timeout=scaled_timeout(120))) as link:
        try:
            link.request(method, path, body and json.dumps(body), header)
            return json.load(link.getresponse())
        except (ConnectionError, http.client.HTTPException):
            return None


def command(identity: str, device: str, values: dict[str, Any], *, port: int = HTTP_PORT) -> str | None:
    """Send a command, and return its final outcome, or None if the gateway gave none."""
    parts = [{"tag": tag, "v": value} for tag, value in values.items()]
    body = {"id": identity, "device": device, "values": parts}
    responses = [request("POST", "/v1/commands", body, port=port) or {}]

    def is_final() -> bool:
        if responses[-1].get("outcome") != "accepted":
            return True
        responses.append(request("GET", f"/v1/commands?id={identity}", port=port) or {})
        return False

    until(is_final, f"the outcome of {body}", within_s=120)
    return responses[-1].get("outcome")


def wait_for_resends(cable: Cable, *ports: int) -> None:
    """Wait until nothing that the kernel has kept for these ports can still arrive."""
    for port in ports:
        until(
            lambda port=port: not cable.count_unacknowledged(port),
            f"the kernel resends its data to {port}",
            within_s=RESENDS_WITHIN_S,
        )


def draw_cut_s(dice: Random) -> float:
    """Return 1 to 60 s. Each step of the kernel's backoff is about equally likely."""
    return math.exp(dice.uniform(0, math.log(60)))


def interrupt(gateway: Gateway, how: str) -> None:
    """Make a gateway `stop`, or `kill` or `freeze` it."""
    if how == "freeze":
        gateway.running.send_signal(signal.SIGSTOP)
    elif how == "stop":
        assert gateway.stop(within_s=30)[0] == 0, gateway.log
    else:
        gateway.kill()


def revive(gateway: Gateway) -> None:
    """Undo `interrupt`."""
    if gateway.process is None:
        gateway.start()
    else:
        gateway.running.send_signal(signal.SIGCONT)
