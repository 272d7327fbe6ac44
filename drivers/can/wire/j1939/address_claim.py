"""The procedure by which the gateway claims and defends its address on the bus (J1939-81 §4.4)."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.identifier import (
    ADDRESS_CLAIMED,
    ADDRESS_MAX,
    GLOBAL,
    NULL,
    REQUEST,
    address_text,
    join,
    pgn_bytes,
)
from drivers.can.wire.j1939.name import ARBITRARY_ADDRESS

FREE_ADDRESSES: Final = range(128, 248)
"""The self-configurable address range."""
_MS: Final = 1_000_000
CONTENTION_NS: Final = 250 * _MS
"""The time in which other nodes can contest a claim."""
_CANNOT_CLAIM_STEP_NS: Final = 600_000  # §4.4.3: random delay of 0 to 153 ms
_REPEAT_NS: Final = 20 * _MS
"""The minimum interval between repeats of our claim, regardless of what other nodes send."""


class AddressClaim:
    """The address claim state machine.

    An echo of our claim, or a node with our NAME and address, is not a conflict.
    """

    def __init__(self, name: int, address: int) -> None:
        self.name = name
        self.conflict = ""  # human-readable reason why the gateway has no address
        self.claims_received = 0  # received claims with our address and NAME
        self.claims_sent = 0
        self._address = address
        self._outbox: list[Frame] = []
        self._is_claimed = False
        self._cannot_claim = False
        self._deadline_ns: int | None = None  # end of the contention period
        self._send_at_ns: int | None = None  # when to send our claim next
        self._sent_ns: int | None = None
        self._has_echo = False  # the bus echoes our own frames
        self._is_name_at_other_address = False  # our NAME claimed an address that we never used
        self._claimed_addresses: set[int] = set()  # addresses that we have claimed

    @property
    def address(self) -> int | None:
        """The claimed address, or None during the contention period or after losing it."""
        return self._address if self._is_claimed else None

    @property
    def has_duplicate_name(self) -> bool:
        """Whether another node uses our NAME, because we received claims for it that echoes
        cannot explain.
        """
        return self._is_name_at_other_address or self.claims_received > (
            self.claims_sent if self._has_echo else 0
        )

    def on_open(self, now_ns: int) -> None:
        """Request all address claims and claim our address, after the bus has opened."""
        self.claims_received = self.claims_sent = 0
        self._outbox.clear()
        self._sent_ns, self._has_echo = None, False
        self._outbox.append((join(REQUEST, source=NULL), pgn_bytes(ADDRESS_CLAIMED), 0))
        self._claim(self._address, now_ns)

    def lost(self) -> None:
        """Release the address after the bus was lost."""
        self._is_claimed, self._deadline_ns, self._send_at_ns = False, None, None
        self._outbox.clear()

    def on_claim(self, source: int, name: int, occupied: Collection[int], now_ns: int) -> None:
        """Handle a received address claim. `occupied` holds the addresses of other nodes."""
        if name == self.name and source <= ADDRESS_MAX and source not in self._claimed_addresses:
            self._is_name_at_other_address = True
        if self._cannot_claim or source != self._address:
            return
        if name == self.name:
            self.claims_received += 1
        elif name > self.name:
            self._repeat(now_ns)
        else:
            self._lose(source, name, occupied, now_ns)

    def on_request(self, source: int, now_ns: int) -> None:
        """Handle a request for address claims. On a bus that echoes, the first one is our own."""
        if source == NULL and not self._is_claimed:
            self._has_echo = True
        else:
            self._repeat(now_ns)

    def on_commanded_address(self, name: int, address: int, now_ns: int) -> None:
        """Handle a Commanded Address message, which assigns a new address to a NAME (§4.2.3)."""
        if name == self.name and address <= ADDRESS_MAX and (self._cannot_claim or address != self._address):
            self._claim(address, now_ns)

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        times = [time for time in (self._deadline_ns, self._send_at_ns) if time is not None]
        return min(times, default=None)

    def on_deadline(self, now_ns: int) -> None:
        """Send our claim if it is due, and complete it when the contention period has ended."""
        if self._send_at_ns is not None and now_ns >= self._send_at_ns:
            self._send_claim(now_ns)
        if self._deadline_ns is not None and now_ns >= self._deadline_ns:
            self._deadline_ns, self._is_claimed = None, True

    def to_send(self) -> list[Frame]:
        """Return and clear the frames that are waiting to be sent."""
        frames = [*self._outbox]
        self._outbox.clear()
        return frames

    def _claim(self, address: int, now_ns: int) -> None:
        self._address, self._is_claimed, self._cannot_claim, self.conflict = address, False, False, ""
        self._claimed_addresses.add(address)
        self._deadline_ns = now_ns + CONTENTION_NS
        self._send_claim(now_ns)

    def _lose(self, address: int, name: int, occupied: Collection[int], now_ns: int) -> None:
        free = (
            candidate for candidate in FREE_ADDRESSES if candidate != address and candidate not in occupied
        )
        other = next(free, None) if self.name & ARBITRARY_ADDRESS else None
        if other is not None:
            self._claim(other, now_ns)
            return
        self._is_claimed, self._cannot_claim, self._deadline_ns = False, True, None
        self.conflict = (
            f"the address {address_text(address)} belongs to the node 0x{name:016X}, whose NAME has "
            "priority, and the gateway cannot use another address"
        )
        self._send_at_ns = now_ns + (self.name + now_ns) % 256 * _CANNOT_CLAIM_STEP_NS

    def _repeat(self, now_ns: int) -> None:
        if self._sent_ns is None or now_ns >= self._sent_ns + _REPEAT_NS:
            self._send_claim(now_ns)
        elif self._send_at_ns is None:
            self._send_at_ns = self._sent_ns + _REPEAT_NS

    def _send_claim(self, now_ns: int) -> None:
        self._send_at_ns, self._sent_ns = None, now_ns
        source = NULL if self._cannot_claim else self._address
        self.claims_sent += not self._cannot_claim
        identifier = join(ADDRESS_CLAIMED, source=source, destination=GLOBAL)
        self._outbox.append((identifier, self.name.to_bytes(8, "little"), 0))
