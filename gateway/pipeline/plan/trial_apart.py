"""The same trial in a process of its own: thousands of tags would hold up a gateway that runs.

What restarts is worked out against the configuration on disk, as the process knows no other.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.children import python_command, run_child
from gateway.config.load import ConfigErrors, check
from gateway.pipeline.plan.compiled import Link, compile_site, fingerprint
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.trial import RunningSite, TrialResult, try_out

TAGS_MIN: Final = 2_000  # of a site that is worth a process: it takes a second to start
NICE: Final = 10


class _Asked(msgspec.Struct, frozen=True):
    path: str
    state: str
    instead: dict[str, bytes | None]


async def try_out_apart(path: Path, instead: Mapping[Path, bytes | None], *, state: Path) -> TrialResult:
    """As `try_out`."""
    asked = _Asked(str(path), str(state), {str(one): data for one, data in instead.items()})
    command = python_command("-m", "gateway.pipeline.plan.trial_apart")
    child = await run_child(command, msgspec.msgpack.encode(asked), start_new_session=True)
    if child.returncode:
        lines = child.stderr.decode(errors="replace").strip().splitlines() or [
            f"exit code {child.returncode}"
        ]
        return TrialResult(errors=(f"the configuration cannot be checked: {lines[-1]}",))
    return msgspec.msgpack.decode(child.stdout, type=TrialResult)


def _running(path: Path, state: Path) -> RunningSite | None:
    """The configuration on disk, as if it ran; None where it has faults."""
    site = check(path, kinds(state=state)).site
    if site is None:
        return None
    try:
        compiled = compile_site(site)
    except ConfigErrors:
        return None
    links = {
        name: Link(site.links[name], fingerprint(site, name), parts, None)  # type: ignore[arg-type]  # none is made
        for name, parts in compiled.links.items()
    }
    return RunningSite(compiled=compiled, site=site, links=links, layouts=compiled.own_layouts)


def _main() -> None:
    os.nice(NICE)
    asked = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=_Asked)
    path, state = Path(asked.path), Path(asked.state)
    instead = {Path(name): data for name, data in asked.instead.items()}
    tried = try_out(path, instead, state=state, running=_running(path, state))
    sys.stdout.buffer.write(msgspec.msgpack.encode(tried))


if __name__ == "__main__":
    _main()
