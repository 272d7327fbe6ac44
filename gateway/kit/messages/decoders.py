"""Payloads that a function of a plug-in file decodes.

The message model decodes without waiting. So a driver first passes each payload through `Decoders`, which
attaches the function's result to it.
"""

from __future__ import annotations

import time
from collections.abc import Hashable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.aio.plugin_calls.protocol import DECODER_TIMEOUT_S, CallOutcome, Reply
from gateway.config.plugin_files.names import FunctionRole, PluginFunction
from gateway.kit.messages.payloads import DecodedPayload

if TYPE_CHECKING:
    from gateway.aio.plugin_calls.process import PluginThread

_TURN_S: Final = 0.05  # the time for which one caller should occupy a process


class _Decoder:
    """One process of a function. Its callers take turns."""

    def __init__(self, name: str) -> None:
        from gateway.aio.plugin_calls.process import PluginThread

        self.function: Final = PluginFunction.parse(FunctionRole.DECODER, name)
        self.thread: Final[PluginThread] = PluginThread(self.function.file)
        self._at_once = 1

    def take_turn(self, payloads: Sequence[bytes]) -> list[Reply]:
        """Decode as many payloads as fit into a turn, at least one. Blocks."""
        self.thread.process.load(self.function)
        inputs, started_s = [bytes(payload) for payload in payloads[: self._at_once]], time.monotonic()
        replies = self.thread.process.call(self.function, inputs, timeout_s=DECODER_TIMEOUT_S)
        self._at_once = 1 + int(len(replies) * _TURN_S / max(time.monotonic() - started_s, 1e-6))
        return replies


class Decoders:
    """The decoders of one link. Each starts at its first use, and ends with `close`.

    A sender whose last payload has timed out gets a second process, where it delays no healthy sender.
    """

    def __init__(self) -> None:
        self.hanging: Final[set[Hashable]] = set()  # those senders
        self._decoders: Final[dict[tuple[str, bool], _Decoder]] = {}

    async def decode_first(
        self, name: str, payloads: Sequence[bytes], sender: Hashable = None
    ) -> list[bytes]:
        """Return the first payloads, at least one, with a decoder's results.

        Raises `LinkError` if the decoder cannot be called at all.
        """
        key = name, sender in self.hanging
        if (decoder := self._decoders.get(key)) is None:
            decoder = self._decoders[key] = _Decoder(name)
        replies = await decoder.thread.perform(partial(decoder.take_turn, payloads))
        self.hanging.discard(sender)
        if replies[-1].outcome is CallOutcome.TIMED_OUT:
            self.hanging.add(sender)
        pairs = zip(payloads, replies, strict=False)
        return [DecodedPayload.of(payload, name, reply.full_reason or reply.data) for payload, reply in pairs]

    async def decode(self, name: str | None, payload: bytes, sender: Hashable = None) -> bytes:
        """Like `decode_first` for one payload. Without a name, it is returned as it is."""
        return payload if name is None else (await self.decode_first(name, [payload], sender))[0]

    def close(self) -> None:
        """End the processes."""
        while self._decoders:
            self._decoders.popitem()[1].thread.close()
