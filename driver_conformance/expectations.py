"""Checks that several laws share. Each raises `AssertionError` with what was expected and found."""

from __future__ import annotations

from typing import Final

from driver_conformance.adapter import FLOW, LEVEL
from driver_conformance.site import Site

INITIAL_VALUES: Final = {LEVEL: 11, FLOW: 22}
MARGIN_S: Final = 2.0
"""Added to each stated time, for delivery to the broker and for timers that run once a second."""

OBSERVATIONS_MAX: Final = 8  # about 5 s, for the history to catch up with the broker


def require(condition: object, failure: str) -> None:
    """Fail the law unless `condition` is true. Unlike `assert`, this also works with `python -O`."""
    if not condition:
        raise AssertionError(failure)


async def expect_good(site: Site, tag: str, value: int) -> None:
    """Check that the tag becomes good with this value at the broker, the server, the history
    and the console.
    """
    await site.wait_until(
        lambda: site.at_broker(tag) == (True, value),
        site.adapter.recovers_within_s,
        f"{tag} is not good with the value {value} at the broker",
    )
    for _ in range(OBSERVATIONS_MAX):
        mismatches = {
            output: seen for output, seen in (await site.observe(tag)).items() if seen != (True, value)
        }
        if not mismatches:
            break
    require(not mismatches, f"expected {tag} to be good with the value {value}, found {mismatches}")


async def expect_initial_values(site: Site) -> None:
    """Check that `LEVEL` and `FLOW` become good with the values that they had at the start."""
    for tag, value in INITIAL_VALUES.items():
        await expect_good(site, tag, value)


async def expect_not_good(site: Site, tag: str, *, within_s: float) -> None:
    """Check that the tag stops being good in time at the broker, the server, the history and the console."""
    await site.wait_until(
        lambda: not site.at_broker(tag).is_good, within_s + MARGIN_S, f"{tag} is still good at the broker"
    )
    still_good = [output for output, seen in (await site.observe(tag)).items() if seen.is_good]
    require(not still_good, f"{tag} is not good at the broker, but still good at: {', '.join(still_good)}")
