"""What a rule says of a key with such details: wait for another site, later, or never."""

from __future__ import annotations

from typing import Final, Protocol

import msgspec

from gateway.cluster.replication.intelligent import SendBy, choose
from gateway.cluster.storage.entries import Details

_details: Final = msgspec.msgpack.Decoder(Details).decode


class SendRule(Protocol):
    """As the configuration has it: `SiteRule`."""

    @property
    def send(self) -> str: ...
    @property
    def send_by(self) -> SendBy | None: ...


def send_of(rule: SendRule, details: bytes) -> str:
    """`details`: as the store has them, or nothing."""
    if rule.send_by is None or not details:
        return rule.send
    return choose(_details(details).labels, rule.send_by, otherwise=rule.send)
