"""Opens the gateway's outgoing gRPC channels. Importing this module loads grpcio."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import grpc

_DIRECT: Final = ("grpc.enable_http_proxy", 0)


def open_grpc_channel(
    address: str, credentials: grpc.ChannelCredentials | None, options: Sequence[tuple[str, int | str]]
) -> grpc.aio.Channel:
    """Return a channel to `address`, which uses TLS unless `credentials` is None.

    Like all connections of the gateway, it ignores `https_proxy` and the similar environment variables.
    """
    if credentials is None:
        return grpc.aio.insecure_channel(address, (*options, _DIRECT))
    return grpc.aio.secure_channel(address, credentials, (*options, _DIRECT))
