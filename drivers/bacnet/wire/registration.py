"""Registration as a foreign device with a BBMD (J.5.2), which then relays broadcasts in both directions."""

from __future__ import annotations

from typing import Final

from drivers.bacnet.wire.frames import Address, Bvlc, BvlcMessage

_SECOND_NS: Final = 1_000_000_000
_RETRY_NS: Final = 3 * _SECOND_NS
_RENEWAL_MAX_NS: Final = 30 * _SECOND_NS  # a restarted BBMD forgets its foreign devices, and does not say so
_SUCCESS, _REGISTER_NAK, _DISTRIBUTE_NAK = b"\0\0", b"\0\x30", b"\0\x60"


class Registration:
    """Registers, renews and retries. Call `on_deadline` at `deadline_ns`, and send its result to the BBMD."""

    def __init__(self, bbmd: Address, ttl_s: int) -> None:
        self.bbmd: Final = bbmd
        self.deadline_ns = 0
        self.problem = ""  # why broadcasts may not arrive
        self._ttl_s: Final = ttl_s
        self._renewal_ns: Final = min(ttl_s * _SECOND_NS // 2, _RENEWAL_MAX_NS)
        self._is_waiting = False

    def on_deadline(self, now_ns: int) -> bytes:
        """Return the registration request."""
        if self._is_waiting:
            self.problem = f"the BBMD at {self.bbmd} does not respond: check its address and the firewall"
        self._is_waiting = True
        self.deadline_ns = now_ns + min(_RETRY_NS, self._renewal_ns)
        return BvlcMessage(Bvlc.REGISTER_FOREIGN_DEVICE, self._ttl_s.to_bytes(2)).encode()

    def receive(self, message: BvlcMessage, now_ns: int) -> None:
        """Process a message from the BBMD."""
        if message.function != Bvlc.RESULT:
            return
        if message.data == _SUCCESS and self._is_waiting:
            self._is_waiting, self.problem = False, ""
            self.deadline_ns = now_ns + self._renewal_ns
        elif message.data == _REGISTER_NAK:
            self._is_waiting = False
            self.problem = (
                f"the BBMD at {self.bbmd} rejected the registration: "
                "check that it accepts foreign devices and that its table is not full"
            )
        elif message.data == _DISTRIBUTE_NAK and not self._is_waiting and not self.problem:
            self.problem = f"the BBMD at {self.bbmd} has dropped the registration"
            self.deadline_ns = now_ns
