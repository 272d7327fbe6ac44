"""The configuration keys that uplinks and links to an MQTT broker have in common."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Annotated, Literal, Protocol

from pydantic import BeforeValidator

from gateway.config.keys.certificate_keys import CertificateKeys, pair_problems
from gateway.config.keys.proxy import HttpProxy, proxy_problems
from gateway.config.parsing.scalars import format_value
from gateway.config.values import duration_text, fault
from gateway.core.errors import Problem
from gateway.kit.mqtt.url import BrokerUrl


def _version(value: object) -> object:
    if value == "5" or (value == 5 and not isinstance(value, bool)):
        return "5"
    if value != "3.1.1":
        raise fault(format_value(value), '5 or "3.1.1"')
    return value


MqttVersion = Annotated[
    Literal["5", "3.1.1"], BeforeValidator(_version, json_schema_input_type=Literal[5, "5", "3.1.1"])
]


class BrokerKeys(CertificateKeys, Protocol):
    """A section that connects to a broker."""

    @property
    def url(self) -> BrokerUrl: ...
    @property
    def proxy(self) -> HttpProxy | None: ...
    @property
    def username(self) -> str | None: ...
    @property
    def password_file(self) -> str | None: ...
    @property
    def alpn(self) -> str | None: ...
    @property
    def keep_alive_ns(self) -> int: ...


def connection_problems(model: BrokerKeys) -> Iterator[Problem]:
    """Yield the conflicts between the keys for keep-alive, TLS and the proxy."""
    if model.keep_alive_ns % 1_000_000_000:
        yield Problem(("keep_alive",), duration_text(model.keep_alive_ns), "whole seconds")
    if not model.url.is_tls:
        for key in ("ca", "cert", "key_file", "alpn"):
            if getattr(model, key) is not None:
                yield Problem((key,), f"{key} with {model.url}", f"{model.url.tls_scheme}:// for TLS")
    yield from proxy_problems(model.proxy)
    yield from pair_problems(model)


def password_warnings(model: BrokerKeys, is_local: Callable[[str], bool]) -> Iterator[Problem]:
    """Yield a warning if the password leaves this machine unencrypted."""
    hosts = [model.url.address.host, *([] if model.proxy is None else [model.proxy.address.host])]
    if model.password_file is not None and not model.url.is_tls and not all(map(is_local, hosts)):
        found = f"a password that is sent unencrypted to {model.url}"
        yield Problem(("url",), found, f"{model.url.tls_scheme}://, or a broker on this machine")
