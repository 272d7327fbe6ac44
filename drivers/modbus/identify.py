"""Reads a device's identification once per connection, after its values. Errors are not retried."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

from drivers.modbus.device_scan import Device
from drivers.modbus.wire.client import Answer, Event, Refused
from drivers.modbus.wire.pdu import meaning
from drivers.modbus.wire.pdu_identity import (
    OBJECT_NAMES,
    IdentityReader,
    ReadDeviceId,
    report_server_id,
    server_id,
)
from gateway.core.errors import RemoteProtocolError

_log = logging.getLogger("drivers.modbus")

SERVER_ID: Final = "ServerId"


class IdentityInquiry:
    """Reads one device's identification: regular objects with function 43/14, falling back to function 17."""

    def __init__(self, device: Device) -> None:
        self.device: Final = device
        self.is_due = True
        self.was_cut = False  # the peer closed the connection instead of responding
        self._reader = IdentityReader(ReadDeviceId.REGULAR)
        self._asks_server_id = False

    def again(self) -> None:
        """Restart the identification after a reconnect, since the device may have been replaced."""
        self.is_due = True
        self.was_cut = False
        self._reader = IdentityReader(ReadDeviceId.REGULAR)
        self._asks_server_id = False

    def request(self) -> bytes:
        """Return the next request PDU of the identification in progress."""
        self.is_due = False
        return (not self._asks_server_id and self._reader.request()) or report_server_id()

    def take(self, event: Event) -> bool:
        """Handle a response and return whether another request must be sent."""
        self.was_cut = False
        if isinstance(event, Answer):
            try:
                return self._understood(event.data)
            except RemoteProtocolError as error:
                self._give_up(str(error))
                return False
        if isinstance(event, Refused) and not self._asks_server_id and not self._reader.objects:
            self._asks_server_id = True
            return True
        self._give_up(meaning(event.code) if isinstance(event, Refused) else "no valid response")
        return False

    def _understood(self, data: bytes) -> bool:
        if self._asks_server_id:
            self._tell({SERVER_ID: text_of(server_id(data).data)})
            return False
        self._reader.take(data)
        if self._reader.request() is not None:
            return True
        objects = sorted(self._reader.objects.items())
        self._tell({OBJECT_NAMES.get(key, f"0x{key:02x}"): text_of(value) for key, value in objects})
        return False

    def _tell(self, identity: Mapping[str, str]) -> None:
        if self.device.health.identity != identity:
            _log.info("device identified", extra={"device": self.device.name, **identity})
        self.device.health.identity = dict(identity)

    def _give_up(self, reason: str) -> None:
        self.device.health.identity = {}
        _log.info("cannot read device identification", extra={"device": self.device.name, "reason": reason})


def text_of(value: bytes) -> str:
    """Return printable ASCII as text without padding, and anything else as hexadecimal digits."""
    text = value.decode("latin-1").strip(" \0")
    return text if text.isascii() and text.isprintable() else value.hex(" ")
