"""Payloads that a function of a plug-in file decodes.

The message model decodes without waiting. So a driver first passes each payload through `Decoders`, which
attaches the function's result to it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from gateway.aio.plugin_calls.protocol import DECODER_TIMEOUT_S, CallOutcome
from gateway.config.plugin_files.names import FunctionRole, PluginFunction
from gateway.kit.messages.payloads import PAYLOAD_BYTES_MAX, DecodedPayload

_TIMEOUTS_IN_ROW: Final = 2
_REST_S: Final = 30.0


class _Decoder:
    """One function, with its own process."""

    def __init__(self, name: str) -> None:
        from gateway.aio.plugin_calls.process import PluginThread

        self.function: Final = PluginFunction.parse(FunctionRole.DECODER, name)
        self.thread: Final = PluginThread(self.function.file)
        self._timeouts = 0
        self._rests_until_s = 0.0

    async def results(self, payloads: Sequence[bytes]) -> list[bytes | str]:
        loop, results = asyncio.get_running_loop(), list[bytes | str]()
        while len(results) < len(payloads) and loop.time() >= self._rests_until_s:
            inputs = [bytes(payload) for payload in payloads[len(results) :]]
            for reply in await self.thread.run(self.function, inputs, timeout_s=DECODER_TIMEOUT_S):
                results.append(reply.full_reason or reply.data)
                self._timeouts = self._timeouts + 1 if reply.outcome is CallOutcome.TIMED_OUT else 0
            if self._timeouts >= _TIMEOUTS_IN_ROW:  # acknowledgements are in order, so others wait too
                self._rests_until_s = loop.time() + _REST_S
        hangs = f"{self.function} keeps taking more than {DECODER_TIMEOUT_S:g} s"
        return results + [hangs] * (len(payloads) - len(results))


class Decoders:
    """The decoders of one link. Each starts at its first use, and ends with `close`."""

    def __init__(self) -> None:
        self._decoders: Final[dict[str, _Decoder]] = {}

    async def decode_all(self, name: str, payloads: Sequence[bytes]) -> list[bytes]:
        """Return the payloads with a decoder's results. Raises `LinkError` if it cannot be called at all."""
        if name not in self._decoders:
            self._decoders[name] = _Decoder(name)
        results = iter(await self._decoders[name].results(list(filter(_fits, payloads))))
        return [DecodedPayload.of(item, name, next(results)) if _fits(item) else item for item in payloads]

    async def decode(self, name: str | None, payload: bytes) -> bytes:
        """Like `decode_all` for one payload. Without a name, it is returned as it is."""
        return payload if name is None else (await self.decode_all(name, [payload]))[0]

    def close(self) -> None:
        """End the processes."""
        while self._decoders:
            self._decoders.popitem()[1].thread.close()


def _fits(payload: bytes) -> bool:
    return len(payload) <= PAYLOAD_BYTES_MAX
