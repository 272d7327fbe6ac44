"""Decides whether this gateway may write to devices, which in a redundant pair only the active one does."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.config.site import Site
from gateway.core.command import RejectionCause
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.pipeline.commands.checks import Rejection, rejection, seconds

ROLE_LOST: Final = rejection("not sent, because this gateway lost the active role", RejectionCause.STANDBY)
DRAINING: Final = rejection(
    "this gateway is handing the active role over; send the command to its partner", RejectionCause.STANDBY
)
_STANDBY: Final = rejection(
    "this gateway is the standby; send the command to the active gateway", RejectionCause.STANDBY
)
_ISOLATED: Final = rejection(
    "this gateway reaches no majority of its cluster, so it does not write", RejectionCause.STANDBY
)


def check_duty(gate: OutputGate) -> Rejection | None:
    """Return a rejection unless this gateway may write now."""
    if gate.allows(Output.WRITE):
        return None
    return _STANDBY if gate.duty is Duty.STANDBY else _ISOLATED


def partner_write_pending(wait_ns: int) -> Rejection:
    """Return the result of a command that cannot wait until the former active gateway's writes expire."""
    reason = f"the former active gateway's last write can still arrive; send it again in {seconds(wait_ns)}"
    return rejection(f"not sent, because {reason}", RejectionCause.BUSY)


def late_check(gate: OutputGate, inhibition: Callable[[str], str]) -> Callable[[str], str]:
    """Return a value for `INHIBITION` that also fails once the present term of the active role has ended."""
    term = gate.term
    return lambda target: inhibition(target) if is_in_term(gate, term) else ROLE_LOST.reason


def is_in_term(gate: OutputGate, term: int) -> bool:
    """Return whether this gateway may write, and has not lost the role since the gate had this term."""
    return gate.term == term and gate.allows(Output.WRITE)


def write_timeouts_ns(site: Site) -> dict[str, int]:
    """Return for how long the kernel may resend a write on each device's link."""
    by_link: dict[str, int] = {}
    for device in site.devices.values():
        if (link := site.links.get(device.link)) is not None:
            for tag in device.tags.values():
                if tag.model.write is not None:
                    timeout_ns = link.model.write_timeout_ns(device.model, tag.model)
                    by_link[link.name] = max(by_link.get(link.name, 0), timeout_ns)
    return {device.name: by_link.get(device.link, 0) for device in site.devices.values()}
