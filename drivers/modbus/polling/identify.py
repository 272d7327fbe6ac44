"""Reads a device's identification once per connection, after its values. Errors are not retried."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

from drivers.modbus.polling.device_scan import Device
from drivers.modbus.wire.client import Event, ExceptionResponse, Response
from drivers.modbus.wire.pdu import describe_exception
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
        self._uses_server_id = False

    def restart(self) -> None:
        """Restart the identification after a reconnect, since the device may have been replaced."""
        self.is_due = True
        self.was_cut = False
        self._reader = IdentityReader(ReadDeviceId.REGULAR)
        self._uses_server_id = False

    def request(self) -> bytes:
        """Return the next request PDU of the identification in progress."""
        self.is_due = False
        return (not self._uses_server_id and self._reader.request()) or report_server_id()

    def handle_response(self, event: Event) -> bool:
        """Handle a response and return whether another request must be sent."""
        self.was_cut = False
        if isinstance(event, Response):
            try:
                return self._parse_response(event.data)
            except RemoteProtocolError as error:
                self._fail(str(error))
                return False
        if isinstance(event, ExceptionResponse) and not self._uses_server_id and not self._reader.objects:
            self._uses_server_id = True
            return True
        self._fail(
            describe_exception(event.code) if isinstance(event, ExceptionResponse) else "no valid response"
        )
        return False

    def _parse_response(self, data: bytes) -> bool:
        if self._uses_server_id:
            self._set_identity({SERVER_ID: format_value(server_id(data).data)})
            return False
        self._reader.handle_response(data)
        if self._reader.request() is not None:
            return True
        objects = sorted(self._reader.objects.items())
        self._set_identity(
            {OBJECT_NAMES.get(key, f"0x{key:02x}"): format_value(value) for key, value in objects}
        )
        return False

    def _set_identity(self, identity: Mapping[str, str]) -> None:
        if self.device.health.identity != identity:
            _log.info("device identified", extra={"device": self.device.name, **identity})
        self.device.health.identity = dict(identity)

    def _fail(self, reason: str) -> None:
        self.device.health.identity = {}
        _log.info("cannot read device identification", extra={"device": self.device.name, "reason": reason})


def format_value(value: bytes) -> str:
    """Return printable ASCII as text without padding, and anything else as hexadecimal digits."""
    text = value.decode("latin-1").strip(" \0")
    return text if text.isascii() and text.isprintable() else value.hex(" ")
