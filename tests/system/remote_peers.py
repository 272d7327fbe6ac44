"""Peers of a real gateway: a serial line to its servers, and a cloud program for its shadows."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from examples.shadow import Shadow
from tests.support.peers import Broker, require
from tests.system.listeners import PahoListener
from tests.system.waiting import until


class Line:
    """A virtual serial line created by socat. The gateway uses the near end."""

    def __init__(self, folder: Path, name: str) -> None:
        self.near, self.far = folder / f"{name}-near", folder / f"{name}-far"
        ends = [f"pty,raw,echo=0,link={path}" for path in (self.near, self.far)]
        self._socat = subprocess.Popen([require("socat"), *ends])
        until(lambda: self.near.exists() and self.far.exists(), "the line is there")

    def open_remote_end(self) -> Any:
        """Open the far end without making it the controlling terminal, so that closing the line sends no
        SIGHUP.
        """
        return open(os.open(self.far, os.O_RDWR | os.O_NOCTTY), "r+b", buffering=0)

    def cut(self) -> None:
        self._socat.terminate()
        self._socat.wait()


STATION = 47  # the common address that c104_peer.py uses

TOPIC = "shadow/d1"


class Cloud:
    """The example program's shadow at a broker."""

    def __init__(self, broker: Broker) -> None:
        self.shadow = Shadow()
        self.line = PahoListener(broker.port, TOPIC, name="cloud")
        self._heard = 0

    def talk(self) -> Shadow:
        """Process received messages and publish the next request, if any."""
        for received in self.line.heard[self._heard :]:
            self._heard += 1
            self.shadow.hear(received.payload)
        message = self.shadow.next_message()
        if message is not None:
            self.line.publish(f"{TOPIC}/set", json.loads(message))
        return self.shadow
