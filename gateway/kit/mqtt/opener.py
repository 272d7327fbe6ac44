"""Opens connections to a broker: TCP or a proxy's tunnel, then TLS, then WebSocket frames."""

from __future__ import annotations

from gateway.aio.endpoint import Opener
from gateway.aio.openers import stream_opener
from gateway.config.keys.proxy import HttpProxy
from gateway.kit.mqtt.credentials import Credentials
from gateway.kit.mqtt.url import BrokerUrl


def broker_opener(url: BrokerUrl, access: Credentials, *, proxy: HttpProxy | None, path: str = "") -> Opener:
    """Return an opener for a broker. `path` overrides the URL's WebSocket path, whose default is `/mqtt`."""
    stream = stream_opener(url.address.host, url.address.port, tls=access.tls, proxy=proxy)
    if not url.is_websocket:
        return stream
    from gateway.aio.websocket.opener import WebSocketOpener  # only sites that use it pay for the import

    return WebSocketOpener(
        stream, url.address, path or url.path or "/mqtt", protocol="mqtt", is_tls=url.is_tls
    )
