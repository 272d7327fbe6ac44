"""Run opendnp3 as a master in a subprocess, and record what it receives."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

from tests.support.peers import require
from tests.system.protocols.control_centre import Peer104
from tests.system.waiting import until

PROGRAM: Final = Path(__file__).parents[2] / "drivers" / "dnp3" / "opendnp3_peer.py"


class Dnp3Master(Peer104):
    """A master that on startup disables unsolicited responses, reads everything, sets the clock and
    re-enables them.
    """

    def __init__(self, port: int, transport: str = "tcp", *, address: int = 1, outstation: int = 10) -> None:
        require("opendnp3")
        super().__init__("master", port, transport, f"{address}/{outstation}", program=PROGRAM)

    def order(self, command: str) -> dict[str, Any]:
        """Send a command and return its result."""
        start = len(self.reports)
        self.send_command(command)

        def results() -> list[dict[str, Any]]:
            return [event for event in self.reports[start:] if event.get("done") == command]

        return until(results, f"opendnp3 has done {command}")[0]

    def values(self, kind: str, index: int, *, is_event: bool | None = None) -> list[Any]:
        """Return the values received for a point, in order."""
        return [
            event["is_"]
            for event in list(self.reports)
            if event.get("value") == kind
            and event["index"] == index
            and is_event in (None, event["is_event"])
        ]

    def indicates(self, octet: int, bit: int) -> bool:
        """Return whether a bit of IIN1 or IIN2 was ever set."""
        return any(event["iin"][octet - 1] >> bit & 1 for event in list(self.reports) if "iin" in event)

    def has_done(self, task: str) -> bool:
        """Return whether an automatic task succeeded."""
        return {"task": task, "result": "SUCCESS"} in list(self.reports)
