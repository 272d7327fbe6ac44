"""Peer-to-peer downloads: one gateway of a site downloads each piece from the server, and the others get it
from that gateway.

Rendezvous hashing assigns each piece an arbiter among the neighbours. A gateway that needs the piece queries
the arbiter, which names the first gateway that did so. A gateway therefore downloads from the server only
what it needs itself, and gateways need not run the same version or poll at the same time.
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

from gateway.core.timing.backoff import BasicBackoff
from gateway.fleet.agent.transport.web import StallLimits, WebClient
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Piece
from gateway.fleet.report import Short

_log = logging.getLogger("gateway.fleet")

CLAIMS_MAX: Final = 10_000
CLAIM_BYTES_MAX: Final = 1000
RETRY_LATER: Final = HTTPStatus.SERVICE_UNAVAILABLE  # a neighbour is still downloading the piece, or is busy
_URL: Final = re.compile(r"http://([A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")
_RETRY_DELAYS_S: Final = (
    0.05,
    2.0,
)  # initial and maximum delay between requests for a piece that is not ready yet


class Claim(msgspec.Struct, frozen=True, kw_only=True):
    """The body of `POST /claims/HASH`.

    The response is the URL of the gateway that has or is downloading the piece.
    """

    by: Short
    instead_of: Short = ""  # the previously named gateway, which failed to deliver


class SwarmTimeouts(msgspec.Struct, frozen=True, kw_only=True):
    """The timeouts after which a neighbour is skipped."""

    transfer: StallLimits = StallLimits(silent_s=10.0, bytes_per_s_min=2000.0)
    soon_s: float = 60.0  # wait for a piece that it is downloading, plus the time that its download may take
    line_bytes_per_s_min: float = 1000.0


def usable_neighbours(urls: Iterable[str], own_url: str) -> tuple[str, ...]:
    """Return the distinct URLs of the other gateways.

    A reported URL is accepted only if it is just a host and port.
    """
    return tuple(url for url in dict.fromkeys(urls) if url != own_url and _URL.fullmatch(url))


def arbiter_of(sha256: str, gateways: Iterable[str]) -> str:
    """Return the arbiter of a piece, which is the same on all gateways.

    If a gateway leaves, only its own pieces get a new arbiter.
    """
    return max(gateways, key=lambda url: hashlib.sha256(f"{url} {sha256}".encode()).digest())


class Claims:
    """An arbiter's record of which gateway downloads which piece.

    Above the limit, the oldest claim is dropped.
    """

    def __init__(self) -> None:
        self._holders: Final[dict[str, str]] = {}

    def holder(self, sha256: str, claim: Claim) -> str:
        """Process a claim and return the piece's holder.

        The first gateway to report a failed holder replaces it.
        """
        if self._holders.get(sha256, claim.instead_of) == claim.instead_of:
            self._holders[sha256] = claim.by
        if len(self._holders) > CLAIMS_MAX:
            del self._holders[next(iter(self._holders))]
        return self._holders.get(sha256, claim.by)


class Swarm:
    """The blocking client that gets pieces from neighbours. It does not contact a failed neighbour again."""

    def __init__(
        self,
        own_url: str,
        neighbours: Iterable[str],
        timeouts: SwarmTimeouts = SwarmTimeouts(),  # noqa: B008 - immutable
    ) -> None:
        """Create the client. `own_url` and `neighbours` are URLs in the form of `shares_at`."""
        self._own: Final = own_url
        self._timeouts: Final = timeouts
        self._clients: Final = {
            url: WebClient(url, stall_limits=timeouts.transfer) for url in {own_url, *neighbours}
        }
        self.received_bytes = 0

    def fetch(self, piece: Piece) -> bytes | None:
        """Return a verified piece from a neighbour, or None if this gateway should download it from the
        server.
        """
        failed_holder = ""
        for _ in range(2 * len(self._clients)):
            if self._clients.keys() <= {self._own}:
                break
            arbiter = arbiter_of(piece.sha256, self._clients)
            holder = self._claim(arbiter, piece, failed_holder)
            if holder == self._own:
                break
            if holder is not None:
                data = self._download_from(holder, piece) if holder in self._clients else None
                if data is not None:
                    self.received_bytes += len(data)
                    return data
                failed_holder = holder
        return None

    def _claim(self, arbiter: str, piece: Piece, failed_holder: str) -> str | None:
        """Send a claim to the arbiter and return the holder's URL, or None if the arbiter fails."""
        claim = msgspec.json.encode(Claim(by=self._own, instead_of=failed_holder))
        client = self._clients[arbiter]
        try:
            reply = client.post(f"claims/{piece.sha256}", claim, bytes_max=CLAIM_BYTES_MAX)
        except FleetError as error:
            self._drop_neighbour(arbiter, str(error))
            return None
        client.close()
        holder = reply.body.decode(errors="replace")
        if reply.status != HTTPStatus.OK or holder == failed_holder:
            self._drop_neighbour(
                arbiter, f"it did not name a gateway that can deliver the piece (status {reply.status})"
            )
            return None
        return holder

    def _download_from(self, holder: str, piece: Piece) -> bytes | None:
        timeouts = self._timeouts
        deadline_s = time.monotonic() + timeouts.soon_s + piece.size_bytes / timeouts.line_bytes_per_s_min
        data, client = bytearray(), self._clients[holder]
        backoff = BasicBackoff(first_s=_RETRY_DELAYS_S[0], limit_s=_RETRY_DELAYS_S[1])
        while True:
            try:
                reply = client.download(
                    piece.path, lambda _, chunk: data.extend(chunk), offset=0, bytes_max=piece.size_bytes
                )
            except FleetError as error:
                self._drop_neighbour(holder, str(error))
                return None
            client.close()
            if reply.status != RETRY_LATER or time.monotonic() > deadline_s:
                break
            time.sleep(backoff.wait_s())
        if reply.status == HTTPStatus.OK and Piece.from_bytes(bytes(data)) == piece:
            return bytes(data)
        if reply.status != HTTPStatus.NOT_FOUND:
            reason = (
                "it sent corrupt data" if data else f"it did not deliver the piece (status {reply.status})"
            )
            self._drop_neighbour(holder, reason)
        return None

    def _drop_neighbour(self, url: str, reason: str) -> None:
        _log.warning("skipping a neighbour", extra={"neighbour": url, "reason": reason})
        self._clients.pop(url).close()
