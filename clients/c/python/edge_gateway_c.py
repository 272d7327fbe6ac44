"""A ctypes binding for the C library.

`Client.call` takes the names and arguments listed in clients/c/README.md.
"""

from __future__ import annotations

import ctypes
import json
from typing import Any, Final, Self

STATUSES: Final = (
    *("ok", "invalid", "not_found", "changed", "denied", "full"),
    *("unavailable", "unknown", "compacted", "damaged", "file"),
)


class Error(Exception):
    """A failed call.

    `status` is one of `STATUSES`; `field`, `found` and `expected` describe an invalid request.
    """

    def __init__(self, status: int, text: str, field: str, found: str, expected: str) -> None:
        super().__init__(text)
        self.status: Final = STATUSES[status]
        self.field, self.found, self.expected = field, found, expected


class Client:
    """A thread-safe client.

    `library` is the path of libedge_gateway_c.so; `options` are those of `eg_open`.
    """

    def __init__(self, library: str, **options: Any) -> None:
        self._library: Final = ctypes.CDLL(library)
        self._library.eg_free.argtypes = self._library.eg_close.argtypes = [ctypes.c_void_p]
        texts, out_pointers = [ctypes.c_char_p] * 2, [ctypes.c_void_p] * 2
        self._library.eg_call.argtypes = [ctypes.c_void_p, *texts, *out_pointers]
        self._client: Final = ctypes.c_void_p()
        error = ctypes.c_void_p()
        encoded_options = json.dumps(options).encode()
        self._check(
            self._library.eg_open(encoded_options, ctypes.byref(self._client), ctypes.byref(error)), error
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._library.eg_close(self._client)

    def call(self, name: str, **arguments: Any) -> Any:
        """Call `eg_call` and return the decoded response. Raises `Error` on failure."""
        response, error = ctypes.c_void_p(), ctypes.c_void_p()
        encoded = (name.encode(), json.dumps(arguments).encode())
        status = self._library.eg_call(self._client, *encoded, ctypes.byref(response), ctypes.byref(error))
        self._check(status, error)
        return self._parse_and_free(response)

    def _check(self, status: int, error: ctypes.c_void_p) -> None:
        if status:
            raise Error(status, **self._parse_and_free(error))

    def _parse_and_free(self, text: ctypes.c_void_p) -> Any:
        try:
            return json.loads(ctypes.string_at(text.value or 0))
        finally:
            self._library.eg_free(text)
