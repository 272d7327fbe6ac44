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
"""A function that checks the credentials in a call's context, without its request, and raises `Failure`."""


class RequestParser:
    """Parses request bytes into messages of one type."""

    def __init__(
        self, kind: Descriptor, authenticate: Authenticate | None, malformed: Callable[[Any], None]
    ) -> None:
        """Initialise the parser.

        `malformed(context)` is called for each request that is not valid protobuf.
        """
        self._name: Final = kind.name
        self._from_bytes: Final = GetMessageClass(kind).FromString
        self._authenticate: Final = authenticate
        self._malformed: Final = malformed

    def parse(self, data: bytes, context: Any) -> Any:
        """Parse one request. Raise `Failure` if it is unauthorised, too large or malformed."""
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
                    raise invalid(field.name, f"{count} items", f"at most {LIST_ITEMS_MAX}")
        return message

    async def parse_each(self, stream: AsyncIterator[bytes], context: Any) -> AsyncIterator[Any]:
        """Yield the messages of a client stream. Raises `Failure`."""
        async for data in stream:
            yield self.parse(data, context)


def too_large(field: str, actual: str) -> Failure:
    """Return the error for a request larger than `MESSAGE_BYTES_MAX`."""
    expected = (
        f"at most {MESSAGE_BYTES_MAX}, and at most {VALUE_BYTES_MAX} in a value: store larger data as "
        "an object"
    )
    return invalid(field, actual, expected)


def reject_large(_context: Any) -> None:
    """Reject a large request. This is the `Authenticate` of services that need no token."""
    raise invalid("request", f"more than {ANONYMOUS_BYTES_MAX} bytes", f"at most {ANONYMOUS_BYTES_MAX}")
