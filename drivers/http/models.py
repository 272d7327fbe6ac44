"""Configuration models for servers that the gateway polls, and for webhooks."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal
from urllib.parse import quote, unquote

from pydantic import AfterValidator, Field, WithJsonSchema

from gateway.config.form_hints import FormHints
from gateway.config.keys.certificate_keys import certificate_files, pair_problems
from gateway.config.keys.networks import AllowField, is_local
from gateway.config.keys.web_address import PATH_SAFE
from gateway.config.keys.web_client import SECRET_FILE_KEYS, Url, WebClientKeys
from gateway.config.kinds import DriverModels
from gateway.config.models import Device, Link
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text, fault
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output
from gateway.kit.messages.models import FieldPath, MessageKeys, MessageTag, Scalars, format_where

# Limit (HTTP driver): Body of a polled response or a webhook request, also after decompression.
# Beyond: The poll fails; a webhook responds with status 413.
# Key: `max_message`
MESSAGE_BYTES_MAX: Final = 1_000_000
# Limit (HTTP driver): Webhook requests per second.
# Beyond: Status 429, with Retry-After.
# Key: `max_rate`
RATE_MAX: Final = 1000

_CLIENT_KEYS: Final = (WebClientKeys.model_fields.keys() | {"timeout_ns"}) - {
    "url", "token_file", "ca", "cert", "key_file",
}  # fmt: skip
_WEBHOOK_KEYS: Final = frozenset({"allow", "max_rate"})


def _check_path(text: str) -> str:
    if "://" in text.partition("?")[0]:
        raise fault("a URL", "only a path, such as /status.json: the server is the link's `url`")
    if "#" in text:
        raise fault("a path with '#'", "%23 instead")
    if "{" in text.partition("?")[0].replace("{device}", ""):
        raise fault("a path with an unknown placeholder", "only {device}")
    return text


class HttpLink(WebClientKeys, Link):
    """A server that the gateway polls (`url`), or an address at which it receives webhooks (`listen`)."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="HTTP",
        common=("url", "listen", "token_file"),
        labels={"url": "URL to poll", "listen": "Or: listen for webhooks on"},
        examples={"url": "http://10.0.0.9/status.json", "listen": "0.0.0.0:8090"},
    )

    driver: Literal["http"] = Field(description="The protocol of the link.")
    url: Url = Field("", description="URL that the gateway polls with GET.")
    listen: Annotated[HostPort, Host(port_low=0)] | None = Field(
        None, description="Address and port at which the gateway receives webhooks, instead of `url`."
    )
    token_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with a token, or credential:NAME. With `url` it is sent as a bearer token, or in a "
        "header that contains `{token}`. With `listen`, senders must present it.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="File with CA certificates (PEM). With `url` they verify the server; default: the "
        "system's. With `listen`, senders need a certificate from one of them.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="File with the gateway's certificate (PEM). With `listen` it turns TLS on."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the private key of `cert` (PEM), or credential:NAME."
    )
    timeout_ns: Annotated[int, Duration("50ms", "5m")] = Field(
        "5s", validate_default=True, alias="timeout", description="Timeout to connect, and for a response."
    )
    connections: int | None = Field(
        None,
        ge=1,
        le=1024,
        description="Maximum number of simultaneous connections. Default: 4 with `url`, 64 with `listen`.",
    )
    message_bytes_max: Annotated[int, Size("1kB", "4MB")] = Field(
        f"{MESSAGE_BYTES_MAX // 10**6}MB",
        validate_default=True,
        alias="max_message",
        description="Maximum size of a body.",
    )
    max_rate: int = Field(RATE_MAX, ge=1, le=1_000_000, description="Maximum webhook requests per second.")
    allow: AllowField = Field(
        default_factory=list, description="Addresses or networks that may send webhooks. Default: any."
    )

    @property
    def connections_max(self) -> int:
        """The value of `connections`, or its default."""
        return self.connections or (4 if self.listen is None else 64)

    def wire(self) -> str | None:
        return None if self.listen is None or not self.listen.port else f"listen tcp {self.listen}"

    def wire_key(self) -> str:
        return "listen"

    def peer(self) -> str:
        return str(self.address if self.listen is None else self.listen)

    def files(self) -> tuple[str, ...]:
        return (*filter(None, (getattr(self, key) for key in SECRET_FILE_KEYS)), *certificate_files(self))

    def problems(self) -> Iterable[Problem]:
        if bool(self.url) == (self.listen is not None):
            found = "both url and listen" if self.url else "neither url nor listen"
            yield Problem((), found, "url to poll a server, or listen to receive webhooks")
            return
        used, other, misplaced = (
            ("url", "listen", _WEBHOOK_KEYS) if self.url else ("listen", "url", _CLIENT_KEYS)
        )
        for name in sorted(misplaced & self.model_fields_set):
            key = type(self).model_fields[name].alias or name
            yield Problem((key,), f"{key} with {used}", f"{key} only on a link with {other}")
        yield from self.client_problems() if self.url else self._webhook_problems()

    def _webhook_problems(self) -> Iterator[Problem]:
        yield from pair_problems(self)
        if self.ca is not None and self.cert is None:
            yield Problem(("ca",), "ca without cert", "cert and key_file as well, which turn TLS on")
        if self.token_file is None and self.ca is None:
            expected = "token_file: a file with the output of `openssl rand -hex 32`"
            yield Problem(("listen",), "a webhook to which anyone could send values", expected)

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if a secret crosses the network unencrypted. Implements `WeakLink`."""
        if self.listen is None:
            yield from self.plaintext_problems(is_local)
        elif self.cert is None and not is_local(self.listen.host):
            found = f"webhooks over unencrypted HTTP on {self.listen}: the token can be intercepted"
            yield Problem(("listen",), found, "cert and key_file, or 127.0.0.1 behind a TLS proxy")

    def target_of(self, name: str, device: HttpDevice) -> str:
        """Return the path and query that a device is polled at, or the normalised path of its webhook."""
        text = (device.path or "").replace("{device}", name)
        if self.listen is not None:
            return webhook_path(text or ("/" if device.where else name))
        address, (path, _, query) = self.address, text.partition("?")
        full = (
            f"{address.path.rstrip('/')}/{quote(path.lstrip('/'), safe=PATH_SAFE)}" if path else address.path
        )
        queries = "&".join(filter(None, (address.query, quote(query, safe=f"{PATH_SAFE}?"))))
        return (full or "/") + (queries and f"?{queries}")

    def field_address_of(self, name: str, device: Device) -> str:
        assert isinstance(device, HttpDevice)
        # it may hold a secret
        target = hashlib.sha256(self.target_of(name, device).encode()).hexdigest()[:16]
        return " ".join(filter(None, [target, device.records, *format_where(device.where)]))

    def is_shareable(self) -> bool:
        return self.listen is None

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION


def webhook_path(target: str) -> str:
    """Return a request's path without its query, percent-encoding and final slash."""
    return "/" + unquote(target.partition("?")[0]).strip("/")


_SCALARS: Final = [{"type": name} for name in ("boolean", "integer", "number", "string")]
# The released form of this driver's schema, which is wider than that of `Scalars`.
_WHERE_SCHEMA: Final = {"anyOf": [*_SCALARS, {"type": "array", "items": {"anyOf": _SCALARS}}]}


class HttpDevice(MessageKeys, Device):
    """A device whose values are in the body of a response or a webhook request."""

    address_keys: ClassVar[tuple[str, ...]] = ("path",)
    form_hints: ClassVar[FormHints] = FormHints(common=("path",), examples={"path": "/status.json"})
    where_splits_lists: ClassVar[bool] = True

    path: Annotated[Text, Field(min_length=1, max_length=2048), AfterValidator(_check_path)] | None = Field(
        None,
        description="Path and query to append to the link's `url`. For a webhook, the path of its requests; "
        "default: `/{device}`, or `/` with `where`. `{device}` is the device's name.",
    )
    where: dict[FieldPath, Annotated[Scalars, WithJsonSchema(_WHERE_SCHEMA)]] = Field(
        default_factory=dict,
        description="Paths and the values that they must have, for devices that share a path: `{id: 7}`.",
    )

    @classmethod
    def settings_from_name(
        cls, name: str, settings: Mapping[str, Any], link: Mapping[str, Any]
    ) -> dict[str, Any]:
        default = "/{device}" if link.get("listen") and not settings.get("where") else ""
        path = str(settings.get("path") or default)
        return {"path": path.replace("{device}", name)} if "{device}" in path else {}


class HttpTag(MessageTag):
    """A field of a body or a record."""

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.write is not None:
            yield Problem(("write",), "write: on an HTTP tag", "no write: this driver only reads")


MODELS: Final = DriverModels(
    link=HttpLink, device=HttpDevice, tag=HttpTag, transport_keys=frozenset({"path"})
)
