"""The labels and groups of keys that mean the same in most models. A model's hints take precedence."""

from __future__ import annotations

from typing import Final

from gateway.config.form_hints import (
    ATTRIBUTES,
    BANDWIDTH,
    CLIENTS,
    LIMITS,
    LINK_OVERRIDES,
    LOGIN,
    NETWORK,
    SECURITY,
    SERIAL_LINE,
    TIMING,
    FormHints,
)

OTHER: Final = "Other settings"
_WORDS: Final = {
    word.lower(): word
    for word in ("ALPN", "CA", "ID", "MQTT", "QoS", "RTS", "SAS", "TLS", "TTL", "URI", "URL")
} | {"max": "maximum", "min": "minimum"}

STANDARD: Final = FormHints(
    labels={
        "allow": "Allowed clients",
        "at": "Address",
        "backoff": "Retry delay",
        "budget": "Data budget",
        "ca": "CA certificates",
        "cert": "Certificate",
        "connections": "Maximum connections",
        "connections_per_peer": "Connections per client",
        "every": "Interval",
        "expr": "Expression",
        "home_assistant": "Home Assistant",
        "idle": "Idle timeout",
        "keep": "Keep for",
        "keep_alive": "Keep-alive interval",
        "key_file": "Private key",
        "listen": "Listen on",
        "match": "Tags",
        "max_message": "Maximum message size",
        "reconnect": "Reconnect delay",
        "result": "Result type",
        "rs485": "RS-485",
        "serial": "Serial settings",
        "standby": "Standby addresses",
        "traffic": "Traffic classes",
        "uid": "Identity",
        "username": "User name",
        "where": "Filter",
    },
    groups={
        SERIAL_LINE: ("rs485",),
        LOGIN: (
            "username", "password_file", "token_file", "client", "secret_file", "token_url", "scopes",
            "audience", "headers",
        ),
        SECURITY: ("ca", "cert", "key_file", "server_name", "alpn"),
        CLIENTS: ("allow", "connections", "connections_per_peer", "idle"),
        TIMING: (
            "timeout", "connect_timeout", "attempts", "retries", "keep_alive", "reconnect", "backoff",
        ),
        LIMITS: ("max_in_flight", "max_message", "max_packet", "max_rate", "max_objects", "limits"),
        BANDWIDTH: ("compression", "batch", "traffic", "budget"),
        NETWORK: ("standby", "shared", "proxy"),
        LINK_OVERRIDES: (),
        ATTRIBUTES: ("attributes", "uid"),
    },
    refers={"time_zone": ("time zone",)},
    hidden=("uid",),
)  # fmt: skip


def default_label(key: str, *, is_secret: bool) -> str:
    """Return the label of a key for which its model has none."""
    if key in STANDARD.labels:
        return STANDARD.labels[key]
    words = [_WORDS.get(word, word) for word in (key.removesuffix("_file") if is_secret else key).split("_")]
    text = " ".join(words)
    return text[:1].upper() + text[1:]


def group_titles(hints: FormHints) -> dict[str, str]:
    """Return the group of each key, in the order of the form: a model's own groups come first."""
    own = {key: title for title, keys in hints.groups.items() for key in keys}
    titles: dict[str, str] = {}
    for title in (*(title for title in hints.groups if title not in STANDARD.groups), *STANDARD.groups):
        standard = (key for key in STANDARD.groups.get(title, ()) if key not in own)
        titles |= dict.fromkeys((*hints.groups.get(title, ()), *standard), title)
    return titles
