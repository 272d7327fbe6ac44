"""Determine the send mode (`wait`, `later` or `never`) of a key from its rule and its labels."""

from __future__ import annotations

from typing import Final, Protocol

import msgspec

from gateway.cluster.replication.intelligent import SendBy, choose
from gateway.cluster.storage.entries import Details

_details: Final = msgspec.msgpack.Decoder(Details).decode


class SendRule(Protocol):
    """The part of the configuration's `SiteRule` that determines the send mode."""

    @property
    def send(self) -> str: ...
    @property
    def send_by(self) -> SendBy | None: ...


def send_mode(rule: SendRule, details: bytes) -> str:
    """Return the send mode of a key. `details` is the key's encoded `Details` from the store, or empty."""
    if rule.send_by is None or not details:
        return rule.send
    return choose(_details(details).labels, rule.send_by, otherwise=rule.send)
