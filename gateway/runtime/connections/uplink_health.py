"""Derives the health state, reason and pending work of an uplink."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from gateway.core.driver import LinkState
from gateway.core.formatting import duration
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.pipeline.delivery.rejected import ORPHAN_ADVICE, RejectedMessages
from gateway.pipeline.flow.uplink import UplinkReport

STALL_TIMEOUT_NS: Final = 30_000_000_000  # time allowed to connect or to receive an acknowledgement


def stall_reason_of(report: UplinkReport, silent_ns: int) -> str:
    """Return why an uplink has delivered nothing for too long, or an empty string."""
    if report.refusal:
        return f"is rejected: {report.refusal}"
    if silent_ns < STALL_TIMEOUT_NS:
        return ""
    if report.state is not LinkState.UP:
        return f"has been disconnected for {duration(silent_ns / 1e9)}: {report.error or 'no response'}"
    return f"has received no acknowledgement for {duration(silent_ns / 1e9)}"


def assess(report: UplinkReport, silent_ns: int, store: RejectedMessages) -> tuple[ComponentState, str]:
    """Return the state of an uplink and the reason for it.

    A brief reconnection does not count as a problem.
    """
    if stall_reason := stall_reason_of(report, silent_ns):
        state = ComponentState.DEGRADED if report.is_up else ComponentState.DOWN
        return state, stall_reason.removeprefix("is ")  # it follows "uplink NAME is down: "
    if findings := "; ".join(
        filter(None, (_describe_rejected(store, report), _describe_damage(store), report.restrictions))
    ):
        return ComponentState.DEGRADED, findings
    if not report.is_up:
        return ComponentState.STARTING, report.reason
    return ComponentState.OK, report.remark


def pending_work(batches: int, store: RejectedMessages) -> tuple[int, str]:
    """Return the amount and unit of an uplink's pending work: its backlog and its rejected messages."""
    if not (messages := store.messages):
        return batches, "batches"
    return batches + messages, "batches and messages" if batches else "messages"


def orphaned_components(stores: Mapping[str, RejectedMessages]) -> Iterator[Component]:
    """Yield a degraded component for each removed uplink whose store of rejected messages is not empty or has
    an error.
    """
    for name, store in stores.items():
        if not store.is_orphaned:
            continue
        stranded = (
            f"it is not configured, but has rejected messages on disk: {store.messages}; {ORPHAN_ADVICE}, "
            "see `gateway uplinks refused`"
        )
        unreadable = (
            store.error
            and f"it is not configured, and its store of rejected messages has an error: {store.error}"
        )
        findings = (stranded if store.messages else "", unreadable, _describe_damage(store))
        if reason := "; ".join(filter(None, findings)):
            yield Component(
                kind=ComponentKind.UPLINK, name=name, state=ComponentState.DEGRADED, reason=reason
            )


def _describe_damage(store: RejectedMessages) -> str:
    if not (files := store.contents.damaged):
        return ""
    return (
        f"rejected messages were lost because their file was damaged: {', '.join(map(str, files))}; delete "
        f"it, or run `gateway uplinks discard {store.path.stem} --all`"
    )


def _describe_rejected(store: RejectedMessages, report: UplinkReport) -> str:
    if store.error:
        return f"cannot store rejected messages: {store.error}"
    rejected_topics = [topic for topic in store.topics.values() if not topic.is_open]
    if not rejected_topics:
        return ""
    messages = sum(store.contents.topics.get(topic.name, (0, 0))[0] for topic in rejected_topics)
    more = f" and {len(rejected_topics) - 1} more" if len(rejected_topics) > 1 else ""
    if report.is_batching:
        return (
            f"rows for {rejected_topics[0].text}{more} were rejected: {rejected_topics[0].reason}; set aside "
            f"on disk: {messages}, see `gateway uplinks refused`"
        )
    return (
        f"the topic {rejected_topics[0].text}{more} is rejected: {rejected_topics[0].reason}; messages on "
        f"disk: {messages}, see `gateway uplinks refused`"
    )
