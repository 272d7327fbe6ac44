"""Request classes from the remote analyst, within a rule's deadline and its list of classes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.settings.send_config import SendByClass
from gateway.cluster.storage.entries import ValueClass
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import ClassAdvice, ClassRequest, KeyDescription

SAMPLE_BYTES: Final = 4096  # the part of the content that `remote: content` discloses
KEYS_PER_REQUEST: Final = 8  # keeps a request below the message size limits of brokers
RETRY_DELAY_S: Final = 10.0  # after a timeout, writes do not wait for the analyst for this long

RequestClasses: TypeAlias = Callable[[ClassRequest], Awaitable[ClassAdvice]]


class RemoteClassifier:
    """The remote analyst of one rule. `error` describes the failure of its last use, or is empty."""

    def __init__(self, settings: SendByClass, request: RequestClasses) -> None:
        self._modes: Final = settings.modes
        self._within_s: Final = settings.within_ns / NS_PER_S
        self._discloses_content: Final = settings.remote == "content"
        self._request: Final = request
        self._retry_at_s = 0.0
        self.error = ""

    async def classify(self, keys: Sequence[KeyDescription]) -> list[ValueClass | None]:
        """Return the class of each key, or None where no valid class arrived in time."""
        if not keys or asyncio.get_running_loop().time() < self._retry_at_s:
            return [None] * len(keys)
        if not self._discloses_content:
            keys = [msgspec.structs.replace(key, content=None) for key in keys]
        batches = [keys[at : at + KEYS_PER_REQUEST] for at in range(0, len(keys), KEYS_PER_REQUEST)]
        results = await asyncio.gather(*map(self._classify_batch, batches))
        self.error = next((error for _, error in results if error), "")
        return [value_class for classes, _ in results for value_class in classes]

    async def _classify_batch(
        self, keys: Sequence[KeyDescription]
    ) -> tuple[Sequence[ValueClass | None], str]:
        """Return the classes and an error message, which is empty if the response was valid."""
        modes, unclassified = self._modes, [None] * len(keys)
        request = ClassRequest(keys=list(keys), choices=list(modes), within_s=self._within_s)
        try:
            async with asyncio.timeout(self._within_s):
                advice = await self._request(request)
        except TimeoutError:
            self._retry_at_s = asyncio.get_running_loop().time() + RETRY_DELAY_S
            return unclassified, f"no response within {self._within_s:g} s"
        except GatewayError as error:
            return unclassified, str(error)
        if len(advice.classes) != len(keys):
            return unclassified, f"found {len(advice.classes)} classes, expected {len(keys)}"
        by = f"the analyst on {advice.by}"
        classes = [
            ValueClass(name, modes[name], by) if name and name in modes else None for name in advice.classes
        ]
        if unknown := [name for name in advice.classes if name and name not in modes]:
            return classes, f"found the class {unknown[0]!r:.80}, expected one of {', '.join(modes)}"
        return classes, ""
