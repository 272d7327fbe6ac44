"""Validation of variable-length responses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from drivers.modbus.wire.pdu import DEVICE_IDENTIFICATION, FunctionCode
from drivers.modbus.wire.pdu_files import fifo_queue, file_records
from drivers.modbus.wire.pdu_identity import device_identification, server_id
from drivers.modbus.wire.pdu_line import event_log
from gateway.core.errors import RemoteProtocolError


def response_error(request: bytes, head_size: int, response: bytes) -> str:
    """Return an error message for a response with a correct head but an invalid body, or "" if it is valid.

    `head_size` is the length of the head from `pdu.response_head(request)`. Responses to custom functions are
    always accepted.
    """
    check = _CHECKS.get(request[0])
    if check is None:
        return ""
    try:
        check(request, response[head_size:])
    except RemoteProtocolError as error:
        return str(error)
    return ""


def _check_transport(request: bytes, data: bytes) -> object:
    return device_identification(data) if request[1] == DEVICE_IDENTIFICATION else None


_CHECKS: Final[dict[int, Callable[[bytes, bytes], object]]] = {
    FunctionCode.GET_COMM_EVENT_LOG: lambda _request, data: event_log(data),
    FunctionCode.REPORT_SERVER_ID: lambda _request, data: server_id(data),
    FunctionCode.READ_FILE_RECORD: file_records,
    FunctionCode.READ_FIFO_QUEUE: lambda _request, data: fifo_queue(data),
    FunctionCode.ENCAPSULATED_INTERFACE_TRANSPORT: _check_transport,
}
