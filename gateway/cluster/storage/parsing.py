"""Parses gRPC requests: large ones only after authentication, and malformed ones without a traceback."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any, Final, TypeAlias

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from gateway.cluster.storage.errors import Failure, invalid
from gateway.cluster.storage.limits import (
    ANONYMOUS_BYTES_MAX,
    LIST_ITEMS_MAX,
    MESSAGE_BYTES_MAX,
    VALUE_BYTES_MAX,
)

Authenticate: TypeAlias = Callable[[Any], object]
"""Checks the credentials in the context of a call, without its request. Raises `Failure`."""


class RequestParser:
    """Turns the bytes of requests into messages of one type."""

    def __init__(
        self, kind: Descriptor, authenticate: Authenticate | None, malformed: Callable[[Any], None]
    ) -> None:
        """`malformed(context)` is called for each request that is not valid protobuf."""
        self._name: Final = kind.name
        self._from_bytes: Final = GetMessageClass(kind).FromString
        self._authenticate: Final = authenticate
        self._malformed: Final = malformed

    def parse(self, data: bytes, context: Any) -> Any:
        """Return the message. Raises `Failure`."""
        is_large = len(data) > ANONYMOUS_BYTES_MAX
        if is_large:
            if self._authenticate is not None:
                self._authenticate(context)
            if len(data) > MESSAGE_BYTES_MAX:
                raise too_large("request", f"{len(data)} bytes")
        try:
            message = self._from_bytes(data)
        except DecodeError:
            self._malformed(context)
            raise invalid("request", "bytes that cannot be parsed", f"{self._name} in protobuf") from None
        if is_large:
            for field in message.DESCRIPTOR.fields:
                if field.is_repeated and (count := len(getattr(message, field.name))) > LIST_ITEMS_MAX:
                    raise invalid(field.name, f"{count} items", f"{LIST_ITEMS_MAX} at most")
        return message

    async def parse_each(self, stream: AsyncIterator[bytes], context: Any) -> AsyncIterator[Any]:
        """Yield the messages of a client stream. Raises `Failure`."""
        async for data in stream:
            yield self.parse(data, context)


def too_large(field: str, found: str) -> Failure:
    """Return the refusal of a request above `MESSAGE_BYTES_MAX`."""
    expected = f"at most {MESSAGE_BYTES_MAX}, and at most {VALUE_BYTES_MAX} in a value: more is an object"
    return invalid(field, found, expected)


def refuse_large(_context: Any) -> None:
    """The `Authenticate` of services that need no token, and therefore accept only small requests."""
    raise invalid("request", f"more than {ANONYMOUS_BYTES_MAX} bytes", f"{ANONYMOUS_BYTES_MAX} at most")
