"""Play histories through a real gateway, compare the server with the model, and shrink failing histories."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import Any, Final

from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from tests.drivers.fhir.rest.fhir_servers import BASE, serving
from tests.support.timeouts import Deadline, scaled_timeout
from tests.system.hospital.chart import Chart
from tests.system.hospital.events import Adt, Edit, Event, Failure, Message, Oru, Repeat, encode
from tests.system.hospital.histories import possible
from tests.system.hospital.model import Doubt, Model
from tests.system.hospital.server import Server
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, Background, until

SHRINK_S: Final = 30.0


@dataclass(frozen=True)
class Mismatch:
    """The first point at which the server differs from the model."""

    history: list[Event]
    messages: list[str]
    differences: list[str]

    def __str__(self) -> str:
        events = [repr(event) for event in self.history]
        return "\n".join(
            [*events, "", *(message.replace("\r", "\n") for message in self.messages), *self.differences]
        )


@dataclass
class Records:
    """The state of one history."""

    prefix: str
    model: Model = field(default_factory=Model)
    sent: list[tuple[Message, str]] = field(default_factory=list)
    serials: Iterator[int] = field(default_factory=count)


class Hospital:
    """A gateway with the shipped maps between an HL7 sender and a FHIR server."""

    def __init__(
        self,
        folder: Path,
        server: Server,
        server_port: int,
        background: Background,
        routes: Sequence[object] = (),
    ) -> None:
        self.server = server
        self.port = free_port()
        self._background = background
        self._prefixes = (f"H{number}-" for number in count(1))
        documents = {
            "sources": {"his": {"driver": "hl7", "listen": f"{LOOPBACK}:{self.port}"}},
            "destinations": {"ehr": {"driver": "fhir", "url": f"http://{LOOPBACK}:{server_port}{BASE}"}},
            "routes": [
                *({"to": "ehr", "map": name} for name in ("adt-to-fhir", "oru-to-fhir", "orm-to-fhir")),
                *routes,
            ],
        }
        config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
        self.gateway = Gateway(folder, {**config, "documents": documents})
        self.start_history()

    def start_history(self) -> None:
        """Start a new history, with an empty server and numbers that the gateway has not seen."""
        self.records = Records(next(self._prefixes))
        self.server.start_history()
        self.server.errors.clear()
        self.server.before_write.clear()
        self.server.loses_response = False

    def check(self, history: Sequence[Event]) -> Mismatch | None:
        """Play a new history. If it fails, return the shortest failing history found in `SHRINK_S`."""
        self.start_history()
        mismatch, limit = self.play(history), Deadline(SHRINK_S)
        while mismatch is not None:
            for shorter in _simpler(mismatch.history):
                if limit.has_expired():
                    return mismatch
                self.start_history()
                if possible(shorter) and (smaller := self.play(shorter)):
                    mismatch = smaller
                    break
            else:
                break
        return mismatch

    def play(self, events: Sequence[Event]) -> Mismatch | None:
        """Continue the current history, and compare the server with the model after every message."""
        failures: list[Failure] = []
        rejected = self._queue()["refused"]
        for index, event in enumerate(events):
            doubt = self.records.model.apply(event)
            if isinstance(event, Edit):
                self.server.before_write.append(lambda edit=event: self._edit(edit))
            elif isinstance(event, Failure):
                failures.append(event)
            elif text := self._text(event):
                self._deliver(text, failures)
                failures = []
                if differences := self._differences(rejected, doubt):
                    return Mismatch(
                        [*events[: index + 1]], [text for _, text in self.records.sent], differences
                    )
                if doubt:
                    rejected += 1
                    self.records.sent.pop()  # only applied messages are repeated
        return None

    def send(self, text: str) -> str:
        """Deliver a message. Return the reason if it is dead-lettered."""
        rejected = self._queue()["refused"]
        self._deliver(text, [])
        return self._last_reason() if self._queue()["refused"] > rejected else ""

    def _text(self, event: Message | Repeat) -> str:
        """Return the next message; empty if there is nothing to repeat yet."""
        sent = self.records.sent
        if isinstance(event, Repeat):
            if len(sent) < max(event.back, 1):
                return ""
            if event.back:
                message, text = sent[-event.back]
                if event.has_new_id and isinstance(message, Oru):
                    return text.replace("|P|2.5", f"-{len(sent)}|P|2.5", 1)
                return text
            event = sent[-1][0]
        serial = next(self.records.serials)
        latest = max(getattr(message, "minute", 0) for message in [event, *(message for message, _ in sent)])
        now = latest + serial / 60  # a second for each message
        sent.append((event, encode(event, prefix=self.records.prefix, control_id=serial, minute=now)))
        return sent[-1][1]

    def _deliver(self, text: str, failures: list[Failure]) -> None:
        self.server.loses_response = Failure("lost answer") in failures
        with socket.create_connection((LOOPBACK, self.port), timeout=scaled_timeout(20)) as sender:
            sender.sendall(b"\x0b" + text.encode() + b"\x1c\r")
            ack = b""
            while not ack.endswith(b"\x1c\r") and (data := sender.recv(4096)):
                ack += data
        assert b"MSA|AA|" in ack, ack
        for failure in failures:
            if failure.kind == "kill":
                self.gateway.kill()
                self.start()
            elif failure.kind == "stop":
                assert self.gateway.stop()[0] == 0
                self.start()
        until(lambda: not self._queue()["waiting"], lambda: f"an empty queue: {self._queue()}", within_s=60)
        while self.server.before_write:  # The gateway had nothing to write.
            self._background.do(self.server.before_write.pop(0))

    def start(self) -> None:
        """Start the gateway and wait until it accepts messages."""
        self.gateway.start()
        until(self._listens, "the HL7 source listens")

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((LOOPBACK, self.port)) == 0

    def _queue(self) -> dict[str, Any]:
        def destinations() -> list[dict[str, Any]]:
            return self.gateway.status()["services"]["documents"]["destinations"]

        return until(destinations, "the destination is in the status")[0]

    def _edit(self, edit: Edit) -> None:
        self.server.store(*Chart(self.server.read(), self.records.prefix).apply_edit(edit))

    def _last_reason(self) -> str:
        words = ["documents", "list", "--outcome", "refused", "--json", "--state", str(self.gateway.state)]
        return json.loads(CliRunner().invoke(cli, words).stdout.splitlines()[-1])["outcomes"]["ehr"]["reason"]

    def _differences(self, refused_before: int, doubt: Doubt | None) -> list[str]:
        if (queue := self._queue())["refused"] != refused_before + bool(doubt):
            outcome = f"not dead-lettered despite {doubt}" if doubt else "dead-lettered"
            return [f"{outcome}: {queue}", *(f"server: {error}" for error in self.server.errors)]
        if doubt and doubt.value not in (reason := self._last_reason()):
            return [f"dead-lettered for another reason than {doubt}: {reason}"]
        actual = self._background.do(lambda: Chart(self.server.read(), self.records.prefix).facts())
        expected = self.records.model.facts()
        surplus = actual - expected - self.records.model.optional_facts()
        return [
            *(f"missing on the server: {fact}" for fact in (expected - actual).elements()),
            *(f"must not be on the server: {fact}" for fact in surplus.elements()),
        ]


def _simpler(history: list[Event]) -> Iterator[list[Event]]:
    """Yield the history with fewer patients, events, observations or fields; the largest cuts first."""
    last = getattr(history[-1], "patient", None)
    related = [
        earlier
        for earlier in history
        if not isinstance(earlier, Failure) and getattr(earlier, "patient", None) in {last, None}
    ]
    if len(related) < len(history):
        yield related
    size = len(history) // 2
    while size:
        yield from (
            history[:start] + history[start + size :] for start in range(0, len(history) - size, size)
        )
        size //= 2
    for index, event in enumerate(history):
        name = {Oru: "observations", Adt: "fields"}.get(type(event), "")
        parts = getattr(event, name, ())
        for cut in range(len(parts) if len(parts) > 1 else 0):
            yield [
                *history[:index],
                replace(event, **{name: parts[:cut] + parts[cut + 1 :]}),
                *history[index + 1 :],
            ]


@contextmanager
def hospital(folder: Path, server: Server, routes: Sequence[object] = ()) -> Iterator[Hospital]:
    """Put the server on a port, and provide a gateway that is not started yet."""
    background = Background()
    listener = serving(server.respond)
    try:
        site = Hospital(folder, server, background.call(listener.__aenter__()).port, background, routes)
        try:
            yield site
        finally:
            site.gateway.kill()
            background.call(listener.__aexit__(None, None, None))
        no_tracebacks([site.gateway])
    finally:
        background.close()


# Runs an earlier release. Fails if Python finds the installed gateway first.
PROGRAM = """
import os, gateway.cli.main as cli
assert cli.__file__.startswith(os.environ["PYTHONPATH"])
cli.main()
"""
