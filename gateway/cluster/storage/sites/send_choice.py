"""Determine the send mode (`wait`, `later` or `never`) of a key from its rule, labels and class."""

from __future__ import annotations

from typing import Final, Protocol

import msgspec

from gateway.cluster.replication.intelligent import NEVER, SendBy, choose
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import Details, decode_details

_CLASS_FIELD: Final = b"value_class"  # details without this text need not be decoded


class SendRule(Protocol):
    """The part of the configuration's `SiteRule` that determines the send mode."""

    @property
    def send(self) -> str: ...
    @property
    def send_by(self) -> SendBy | None: ...
    @property
    def classify(self) -> object | None: ...


def send_mode(rule: SendRule, details: bytes) -> str:
    """Return the send mode of a key. `details` is the key's encoded `Details` from the store, or empty."""
    if not details or (rule.send_by is None and _CLASS_FIELD not in details):
        return rule.send
    return select_mode(rule, decode_details(details))


def select_mode(rule: SendRule, details: Details) -> str:
    """Return the send mode that a key's label selects, or else its class, or else its rule."""
    if rule.send_by is not None and is_labelled(rule, details):
        return choose(details.labels, rule.send_by, otherwise=rule.send)
    chosen = details.value_class
    # Removing `classify` must not disclose the values that it kept at their site.
    if chosen is not None and (rule.classify is not None or chosen.send == NEVER):
        return chosen.send
    return rule.send


def is_labelled(rule: SendRule, details: Details) -> bool:
    """Return whether a key has the label that the rule's `send_by` names."""
    return rule.send_by is not None and rule.send_by.label in details.labels


class ClassExplanation(msgspec.Struct, frozen=True):
    """The class and send mode of a stored value. `name` is empty if it has no class."""

    name: str
    send: str
    by: str


def explain_class(rule: SendRule, copy: StoreCopy, key: bytes) -> ClassExplanation | None:
    """Return the class of a key's value, or None if it has no value or no class can apply."""
    if (item := copy.get(key)) is None:
        return None
    details = copy.details(key, item) or Details()
    send = select_mode(rule, details)
    if rule.classify is None and (details.value_class is None or details.value_class.send != NEVER):
        return None
    if is_labelled(rule, details):
        return ClassExplanation("", send, "its label")
    if details.value_class is None:
        return ClassExplanation("", send, "the rule")
    return ClassExplanation(details.value_class.name, send, details.value_class.by)
