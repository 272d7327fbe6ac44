"""Who a gateway is in its fleet."""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from gateway.fleet.manifest import Count, Name

StickRule: TypeAlias = Literal["never", "ask", "automatic"]


class Identity(msgspec.Struct, frozen=True, kw_only=True):
    """Written by root when the gateway joins: neither the gateway nor the server can change it."""

    gateway: Name
    group: Name
    url: str = ""  # of the fleet server or a plain web server; empty where updates come by stick alone
    is_paired: bool = False  # `url` is a fleet server, which takes reports
    encryption_key: str = (
        ""  # public, as in `Member`; joining fills it in, as only root reads the private one
    )


class Member(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A gateway in the fleet's registry."""

    gateway: Name
    group: Name
    signing_key: str  # public, PEM: of its certificates, and of its reports on sticks
    encryption_key: str  # public, X25519 in hex: configurations are encrypted for it
    admitted_ms: Count = 0
    admitted_by: str = ""
    is_shut_out: bool = False
