"""The optional contract by which a plug-in tests a connection, for the Test button of the console.

A test runs in a child process, with settings that may not have been applied yet. It must not write to a
device, send a document, acknowledge events, or quote bytes that the peer sent. Before it runs, the gateway
checks `Tester.claims` against the running connections, and `Tester.peer_keys` against the stored secrets.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.errors import PathPart

if TYPE_CHECKING:  # for annotations only
    from pathlib import Path

    from gateway.config.site import DeviceSpec, Site
else:  # `help()` evaluates the annotations of structs
    DeviceSpec = Path = Site = object

WAIT_S: Final = 5.0
"""The longest time that a test should wait for one connection attempt or one response."""

_NETWORK_WIRE: Final = re.compile(r"(listen )?(tcp|udp) \[?(\S+?)\]?:(\d+)( .*)?")


class Step(msgspec.Struct, frozen=True):
    """The result of one step of a test."""

    name: str
    ok: bool | None  # null: not tried
    detail: str


class Steps:
    """Collects the results of a test. Call `begin`, then `passed`, `failed` or `skipped`."""

    def __init__(self) -> None:
        self.results: Final[list[Step]] = []
        self.current = ""  # the step that has begun and has no result yet

    def begin(self, name: str) -> None:
        """Start a step. An exception or the test's deadline then counts as its failure."""
        self.current = name

    def passed(self, detail: str) -> None:
        """Record that the current step succeeded."""
        self._end(True, detail)

    def failed(self, reason: str) -> None:
        """Record that the current step failed. The test may continue with another step."""
        self._end(False, reason)

    def skipped(self, reason: str) -> None:
        """Record that the current step was not tried. The test is then incomplete at best."""
        self._end(None, reason)

    def _end(self, ok: bool | None, detail: str) -> None:  # noqa: FBT001 - the value of `Step.ok`
        self.results.append(Step(self.current or "Test", ok, detail))
        self.current = ""


class Claim(msgspec.Struct, frozen=True):
    """A resource that only one connection can use at a time, such as a serial port or a peer's only socket.

    Two claims conflict if their resources are equal and their hosts have an address in common.
    """

    resource: str  # such as `tcp 502` or `serial /dev/ttyUSB0`
    host: str = ""
    is_local: bool = False  # a running connection holds it even while its peer does not respond
    reason: str = ""  # completes "the running uplink u …", if "uses this connection" would be misleading
    is_login: bool = False  # most peers accept it twice, so the user may choose to share it

    @classmethod
    def of_wire(cls, wire: str) -> Claim:
        """Return the claim for a result of `Link.wire`, such as `tcp 10.0.0.5:502` or `listen udp [::]:9`."""
        match = _NETWORK_WIRE.fullmatch(wire)
        if match is None:
            return cls(wire, is_local=True)
        listen, medium, host, port, rest = match.groups("")
        return cls(f"{listen}{medium} {port}{rest}", host, is_local=bool(listen))


class ConnectionTest(msgspec.Struct, frozen=True, kw_only=True):
    """The input of one test, and its results."""

    name: str  # of the link, uplink or other entry
    model: Any  # the entry's validated settings, with absolute file paths
    devices: Sequence[DeviceSpec] = ()  # the devices to test, for a link
    site: Site
    state: Path  # the gateway's state directory
    clock: Clock
    steps: Steps
    may_send: bool = False  # the user asked for a test message: see `Tester.can_send`


class Tester(msgspec.Struct, frozen=True, kw_only=True):
    """The test for one kind of connection.

    `run` records steps. It may raise `GatewayError` or `OSError`, whose text is shown as the failure of the
    current step. The running gateway imports the tester's module too, so import libraries inside `run`.
    """

    run: Callable[[ConnectionTest], Awaitable[None]]
    # `(model, site)` returns what the test would take from a running connection. Default: a link's `wire()`,
    # or else the entry itself, so that it is not tested while it runs.
    claims: Callable[[Any, Site], Iterable[Claim]] | None = None
    # The model's fields that decide who receives its secrets: addresses and TLS settings. Default: all.
    peer_keys: tuple[str, ...] | None = None
    trusts_by_name: bool = False  # the trusted certificates are stored under the entry's name
    sends_secrets: bool = True  # false if `run` uses no secret towards a peer, unless it sends a test message
    can_send: bool = False  # it sends a test message if `ConnectionTest.may_send` is set


class Connection(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of the configuration that can be tested."""

    path: tuple[PathPart, ...]
    kind: str  # as in the health model: link, server, uplink, recipient, source, destination
    name: str
    model: Any  # the settings that hold the peer's address and the secrets
    tester: Tester
    devices: Sequence[DeviceSpec] = ()
    is_on_demand: bool = False  # the running gateway connects only when it has something to send


def no_claims(_model: object, _site: Site) -> tuple[Claim, ...]:
    """Return no claims: the `Tester.claims` for peers that accept any number of clients."""
    return ()


def claim_listener(model: Any, _site: Site) -> list[Claim]:
    """Claim the TCP address in `listen`: the `Tester.claims` for a server."""
    return [Claim.of_wire(f"listen tcp {model.listen}")]
