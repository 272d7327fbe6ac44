"""Gateways of a site fetch each piece once over the line, and the others get it from that one.

Rendezvous hashing gives each piece an arbiter among the neighbours. Whoever needs the piece asks the arbiter,
which names the first gateway that asked. So a gateway fetches over the line only what it needs itself, and
gateways need not run the same version or ask at the same time.
"""

from __future__ import annotations

import hashlib
import logging
import re
import time
from collections.abc import Iterable
from http import HTTPStatus
from typing import Final

import msgspec

from gateway.core.backoff import PlainBackoff
from gateway.fleet.agent.web import StallLimits, WebClient
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Piece
from gateway.fleet.report import Short

_log = logging.getLogger("gateway.fleet")

CLAIMS_MAX: Final = 10_000
CLAIM_BYTES_MAX: Final = 1000
SOON: Final = HTTPStatus.SERVICE_UNAVAILABLE  # a neighbour is fetching the piece, or is busy
_URL: Final = re.compile(r"http://([A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")
_LOOKS_S: Final = (0.05, 2.0)  # first and longest pause between two requests for a piece that comes soon


class Claim(msgspec.Struct, frozen=True, kw_only=True):
    """The body of `POST /claims/HASH`. The answer is the URL of the gateway that has or fetches the piece."""

    by: Short
    instead_of: Short = ""  # the gateway that was named before, and did not deliver


class SwarmPatience(msgspec.Struct, frozen=True, kw_only=True):
    """When a neighbour is given up."""

    transfer: StallLimits = StallLimits(silent_s=10.0, bytes_per_s_min=2000.0)
    soon_s: float = 60.0  # for a piece that it is fetching, and on top the time that its line may take
    line_bytes_per_s_min: float = 1000.0


def usable_neighbours(urls: Iterable[str], own: str) -> tuple[str, ...]:
    """The others, each once. What other gateways have reported is taken only as a host and a port."""
    return tuple(url for url in dict.fromkeys(urls) if url != own and _URL.fullmatch(url))


def arbiter_of(sha256: str, gateways: Iterable[str]) -> str:
    """The same on all gateways. Where one leaves, only its own pieces get another arbiter."""
    return max(gateways, key=lambda url: hashlib.sha256(f"{url} {sha256}".encode()).digest())


class Claims:
    """What an arbiter remembers: who fetches which piece. Beyond its limit it forgets the oldest."""

    def __init__(self) -> None:
        self._holders: Final[dict[str, str]] = {}

    def holder(self, sha256: str, claim: Claim) -> str:
        """Of several that miss the same holder, the first takes its place."""
        if self._holders.get(sha256, claim.instead_of) == claim.instead_of:
            self._holders[sha256] = claim.by
        if len(self._holders) > CLAIMS_MAX:
            del self._holders[next(iter(self._holders))]
        return self._holders.get(sha256, claim.by)


class Swarm:
    """One gateway's side while it fetches. A neighbour that fails is not asked again by it. Blocks."""

    def __init__(
        self,
        own: str,
        neighbours: Iterable[str],
        patience: SwarmPatience = SwarmPatience(),  # noqa: B008 - it is frozen
    ) -> None:
        """`own`, `neighbours`: URLs as `shares_at` has them."""
        self._own: Final = own
        self._patience: Final = patience
        self._clients: Final = {url: WebClient(url, patience=patience.transfer) for url in {own, *neighbours}}
        self.received_bytes = 0

    def fetch(self, piece: Piece) -> bytes | None:
        """The bytes, checked. None: this gateway is to fetch it over the line."""
        missed = ""
        for _ in range(2 * len(self._clients)):
            if self._clients.keys() <= {self._own}:
                break
            arbiter = arbiter_of(piece.sha256, self._clients)
            holder = self._claim(arbiter, piece, missed)
            if holder == self._own:
                break
            if holder is not None:
                data = self._take(holder, piece) if holder in self._clients else None
                if data is not None:
                    self.received_bytes += len(data)
                    return data
                missed = holder
        return None

    def _claim(self, arbiter: str, piece: Piece, missed: str) -> str | None:
        """None where the arbiter is of no use."""
        claim = msgspec.json.encode(Claim(by=self._own, instead_of=missed))
        client = self._clients[arbiter]
        try:
            reply = client.post(f"claims/{piece.sha256}", claim, bytes_max=CLAIM_BYTES_MAX)
        except FleetError as error:
            self._give_up(arbiter, str(error))
            return None
        client.close()
        holder = reply.body.decode(errors="replace")
        if reply.status != HTTPStatus.OK or holder == missed:
            self._give_up(arbiter, f"it names nobody who delivers (status {reply.status})")
            return None
        return holder

    def _take(self, holder: str, piece: Piece) -> bytes | None:
        patience = self._patience
        give_up_s = time.monotonic() + patience.soon_s + piece.size_bytes / patience.line_bytes_per_s_min
        data, client = bytearray(), self._clients[holder]
        backoff = PlainBackoff(first_s=_LOOKS_S[0], limit_s=_LOOKS_S[1])
        while True:
            try:
                reply = client.download(
                    piece.path, lambda _, chunk: data.extend(chunk), offset=0, bytes_max=piece.size_bytes
                )
            except FleetError as error:
                self._give_up(holder, str(error))
                return None
            client.close()
            if reply.status != SOON or time.monotonic() > give_up_s:
                break
            time.sleep(backoff.wait_s())
        if reply.status == HTTPStatus.OK and Piece.of(bytes(data)) == piece:
            return bytes(data)
        if reply.status != HTTPStatus.NOT_FOUND:
            why = "it sends altered bytes" if data else f"it does not deliver (status {reply.status})"
            self._give_up(holder, why)
        return None

    def _give_up(self, url: str, why: str) -> None:
        _log.warning("a neighbour is passed over", extra={"neighbour": url, "reason": why})
        self._clients.pop(url).close()
