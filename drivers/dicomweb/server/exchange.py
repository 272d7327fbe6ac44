"""An authorised request, as the three transactions see it."""

from __future__ import annotations

from collections.abc import AsyncIterable, Mapping, Sequence
from typing import NamedTuple

from drivers.dicomweb.wire.media import MediaType
from gateway.aio.http.server_stream import ServerStream


class Exchange(NamedTuple):
    """One request, and the connection on which to respond."""

    stream: ServerStream
    headers: Mapping[str, str]
    parameters: Sequence[tuple[str, str]]
    accept: Sequence[MediaType]
    uids: Mapping[str, str]  # from the path, by keyword
    base_url: str
    by: str  # the client, for the audit log

    async def send(self, chunks: AsyncIterable[bytes]) -> None:
        """Send chunks as a part of the response's body."""
        async for chunk in chunks:
            await self.stream.write(chunk)


def warning_field(text: str) -> tuple[str, str]:
    """Return a Warning header field (PS3.18, 8.6.1.1)."""
    quoted = "".join(letter if " " <= letter <= "~" and letter not in '"\\' else "'" for letter in text[:400])
    return "Warning", f'299 edge-gateway "{quoted}"'
