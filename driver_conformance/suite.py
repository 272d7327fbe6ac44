"""The list of laws, their exemptions, and the function that checks one law."""

from __future__ import annotations

import tempfile
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

import yaml

from driver_conformance import (
    commands,
    deadbands,
    fidelity,
    freshness,
    hooks,
    outputs,
    pair,
    polling,
    switching,
    tag_keys,
)
from driver_conformance.adapter import Adapter
from driver_conformance.expectations import INITIAL_VALUES
from gateway.aio.clock import SystemClock
from gateway.core.clock import Clock

LAWS: Final[Mapping[str, Callable[[Adapter], Awaitable[None]]]] = {
    "silent-device": freshness.silent_device,
    "silent-part": freshness.silent_part,
    "recovery": freshness.recovery,
    "late-point": freshness.late_point,
    "returning-point": freshness.returning_point,
    "link-state": freshness.link_state,
    "extreme-values": fidelity.extreme_values,
    "device-clock": fidelity.device_clock,
    "gateway-time": fidelity.gateway_time,
    "event-order": fidelity.event_order,
    "reduced-grant": fidelity.reduced_grant,
    "reload": fidelity.reload,
    "scale-and-invalid": tag_keys.scale_and_invalid,
    "alarm-in-deadband": deadbands.alarm_in_deadband,
    "slow-line": polling.slow_line,
    "long-scan": polling.long_scan,
    "lost-link": polling.lost_link,
    "single-read-back": polling.single_read_back,
    "command-outcomes": commands.command_outcomes,
    "isolated-write": commands.isolated_write,
    "inhibited-write": commands.inhibited_write,
    "late-write": commands.late_write,
    "requested-outputs": outputs.requested_outputs,
    "switching": switching.switching,
    "standby": pair.standby,
    "declared-hooks": hooks.declared_hooks,
}
# released adapters lack the methods that these need
_OPT_IN: Final = frozenset(
    {
        "inhibited-write",
        "late-write",
        "requested-outputs",
        "switching",
        "standby",
        "slow-line",
        "long-scan",
        "lost-link",
        "single-read-back",
    }
)


def applicable_laws(sheet: Path, section: str = "conformance") -> list[str]:
    """Return the names of all laws that `section` of a `quality.yaml` does not exempt.

    `inhibited-write`, `late-write`, `requested-outputs`, `switching`, `standby` and the laws about polling
    are included only if the section lists them.

    Raises `ValueError` if the section names an unknown law, or exempts one without a reason.
    """
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # ten times as fast
    entries = yaml.load(sheet.read_text(), loader).get(section) or {}  # noqa: S506 - both loaders are safe
    exempt = set(_OPT_IN.difference(entries))
    for name, entry in entries.items():
        if name not in LAWS:
            raise ValueError(f"{sheet}: {section}: found {name!r}, expected one of {', '.join(LAWS)}")
        if entry["status"] == "exempt":
            if not entry.get("why"):
                raise ValueError(f"{sheet}: {section}: {name}: found no `why`, expected the reason")
            exempt.add(name)
    return [name for name in LAWS if name not in exempt]


async def check_law(name: str, adapter_class: type[Adapter], *, clock: Clock | None = None) -> None:
    """Check one law in the running event loop, which must be that of the main thread.

    Raises `AssertionError` if the driver breaks the law, and `NotImplementedError` if the adapter lacks a
    method that the law needs. With the real clock a law takes up to a few minutes, mostly waiting. To run
    several at once, use separate processes: a starting gateway blocks the loop, and the others time out.
    """
    with tempfile.TemporaryDirectory(prefix="conformance-") as folder:
        adapter = adapter_class(clock=clock or SystemClock(), folder=Path(folder))
        async with AsyncExitStack() as stack:
            await adapter.start(stack)
            for tag, value in INITIAL_VALUES.items():
                adapter.set_value(tag, value)
            await LAWS[name](adapter)
