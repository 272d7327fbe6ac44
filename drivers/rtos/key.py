"""Loading of the signing key that the gateway shares with the board's firmware."""

from __future__ import annotations

from pathlib import Path

from firmware_bridge.agent_client import KEY_BYTES
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded


def read_key(path: str) -> bytes:
    """Read a hexadecimal key from a file.

    Raises `ValueError` that describes the invalid content or the read error.
    """
    try:
        key = bytes.fromhex(read_bounded(Path(path), SECRET_BYTES_MAX).decode("ascii"))
    except OSError as error:
        raise ValueError(error.strerror or str(error)) from error
    except ValueError:
        raise ValueError("non-hexadecimal text") from None
    if len(key) != KEY_BYTES:
        raise ValueError(f"{2 * len(key)} digits")
    return key
