"""Calls a decoder for a command without an event loop, such as `gateway test-maps`."""

from __future__ import annotations

import asyncio
from functools import cache

from gateway.aio.plugin_calls.process import PluginProcess, PluginUnavailableError
from gateway.aio.plugin_calls.protocol import DECODER_TIMEOUT_S
from gateway.config.plugin_files.names import FunctionRole, PluginFunction

_process = cache(PluginProcess)


def decode_blocking(name: str, payload: bytes) -> bytes | str:
    """Return a decoder's result as JSON, or the reason for a failure. It never blocks an event loop."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        function = PluginFunction.parse(FunctionRole.DECODER, name)
        try:
            (reply,) = _process(function.file).run(function, [payload], timeout_s=DECODER_TIMEOUT_S)
        except PluginUnavailableError as error:
            return str(error)
        return reply.full_reason or reply.data
    return f"found a payload that {name} has not received, expected one from the device"
