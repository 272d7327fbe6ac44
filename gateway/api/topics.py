"""The topics that features subscribe to on uplinks. See `Feature.topics`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Protocol, TypeAlias

import msgspec

from gateway.api.ports import Ports
from gateway.config.plugins.features import features
from gateway.config.plugins.packages import PluginError, load_guarded
from gateway.config.site import Site
from gateway.pipeline.flow.uplink import CommandMessage

Receive: TypeAlias = Callable[[CommandMessage], None]
"""Handles a message, and calls its `acknowledge` once the broker may discard it."""


class UplinkTopics(msgspec.Struct, frozen=True, kw_only=True):
    """Topics of one uplink whose messages go to a feature instead of the command service."""

    uplink: str
    filters: Mapping[str, int]  # topic filters to subscribe to, each with its QoS
    receiver: Callable[[Ports], Receive]  # called when the uplink is created; see `to_service`
    topics: Collection[str] = ()  # the exact topics to receive; only needed if a filter has wildcards
    prefixes: tuple[str, ...] = ()  # also receive all topics that start with one of these


class ReceivesMessages(Protocol):
    """A service that subscribes to topics."""

    def on_message(self, message: CommandMessage) -> None:
        """Handle a message, as described for `Receive`.

        A retained message may arrive before `start` is called.
        """
        ...


def to_service(service_class: type[ReceivesMessages]) -> Callable[[Ports], Receive]:
    """Return a receiver that passes messages to a service, or discards them if the site lacks it."""

    def receiver(ports: Ports) -> Receive:
        def receive(message: CommandMessage) -> None:
            service = ports.service(service_class, running_only=False)
            if service is None:
                message.acknowledge()
            else:
                service.on_message(message)

        return receive

    return receiver


class FeatureTopics:
    """The topics of all features that a site configures."""

    def __init__(self, site: Site) -> None:
        self._entries: list[UplinkTopics] = []
        self.errors: list[str] = []  # errors of features that failed to list their topics
        for feature in features().usable:
            reference = feature.declared.topics
            if reference and not site.sections.isdisjoint(feature.declared.sections):
                label = f"feature {feature.name}: {reference}"
                try:
                    # called at once
                    self._entries += load_guarded(
                        label,
                        lambda: _check_entries(feature.load(reference)(site)),  # noqa: B023
                    )
                except PluginError as error:
                    self.errors.append(str(error))

    def on(self, uplink: str) -> list[UplinkTopics]:
        """Return the entries for one uplink."""
        return [entry for entry in self._entries if entry.uplink == uplink]

    def fingerprint(self, uplink: str) -> tuple[object, ...]:
        """Return a value that changes when the uplink has to subscribe again."""
        return tuple((dict(entry.filters), frozenset(entry.topics)) for entry in self.on(uplink))


def _check_entries(entries: Collection[object]) -> list[UplinkTopics]:
    checked = []
    for entry in entries:
        if not isinstance(entry, UplinkTopics):
            raise TypeError(f"found {type(entry).__name__}, expected UplinkTopics")
        checked.append(entry)
    return checked
