"""Decides how a tag's open span continues from the state of the other gateway of a pair."""

from __future__ import annotations

from enum import Enum

import msgspec

from gateway.core.aggregates.delta import aligned_rise
from gateway.core.aggregates.time_functions import TAG_FUNCTIONS, carry_state, upgrade_state
from gateway.pipeline.windows.snapshot import SharedTag


class Provenance(Enum):
    """The source of a partner's state."""

    SNAPSHOT = "snapshot"  # just taken on the active gateway
    CHECKPOINT = "checkpoint"  # left in the store
    ESTABLISHED = "established"  # counted before the pair existed
    OUTRANKED = "outranked"  # a checkpoint that loses to established spans; its results are published already


def adoption(name: str, own: SharedTag, partner: SharedTag, provenance: Provenance) -> SharedTag | None:
    """Return the new snapshot of a tag with the function `name`, or None if it keeps its own."""
    function, saved, is_fresh = TAG_FUNCTIONS[name], partner.saved, provenance is Provenance.SNAPSHOT
    state, is_same_span = upgrade_state(function, saved.state), saved.start_ns == own.saved.start_ns
    if provenance is Provenance.ESTABLISHED and (own.is_whole or not is_same_span):
        return None
    if not is_same_span:
        if own.is_whole or (own.is_reading and is_fresh):
            return None
        state = carry_state(function, state, is_stale=True)  # only the level of a counter
    is_whole = is_fresh and is_same_span and partner.is_whole and own.is_reading
    if state is not None and own.is_reading:
        if name == "delta" and own.saved.state is not None and saved.spans_until_ns < 0:
            state, is_whole = (
                aligned_rise(state, own.saved.state, is_fresh=is_fresh),
                is_whole or own.is_whole,
            )
        elif own.is_whole or not (provenance is Provenance.ESTABLISHED or (is_fresh and partner.is_reading)):
            return None
        elif name in {"starts", "count"}:  # both gateways may count the same edge or reading
            is_whole = False
    if state is None:
        return None
    resumed = msgspec.structs.replace(own.saved, state=state, spans_until_ns=saved.spans_until_ns)
    # A partner with an earlier release sends no estimate.
    return SharedTag(resumed, is_whole, estimate=partner.estimate or own.estimate)
