"""Runs a configuration dry run in a subprocess, so that thousands of tags do not block the running gateway.

Restarts are computed against the configuration on disk, because the subprocess cannot see the running one.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.host.child_jobs import ChildJobError, run_job
from gateway.aio.host.children import python_command
from gateway.config.load import ConfigErrors, check
from gateway.pipeline.plan.compiled import Link, compile_site, fingerprint
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult, RunningSite, dry_run_config

TAGS_MIN: Final = 2_000  # minimum site size for a subprocess, which takes a second to start
NICE: Final = 10
TIMEOUT_S: Final = 600.0  # enough for the largest site, at low priority on a small computer


class _Request(msgspec.Struct, frozen=True):
    path: str
    state: str
    instead: dict[str, bytes | None]


async def dry_run_in_subprocess(
    path: Path, instead: Mapping[Path, bytes | None], *, state: Path
) -> ConfigDryRunResult:
    """Run `dry_run_config` in a subprocess."""
    request = _Request(str(path), str(state), {str(file): data for file, data in instead.items()})
    command = python_command("-m", "gateway.pipeline.plan.trial.trial_apart")
    try:
        return await run_job(
            command,
            msgspec.msgpack.encode(request),
            decode=msgspec.msgpack.Decoder(ConfigDryRunResult).decode,
            timeout_s=TIMEOUT_S,
            start_new_session=True,
        )
    except ChildJobError as error:
        reason = error.last_line or f"the process {error}"
        return ConfigDryRunResult(errors=(f"cannot check the configuration: {reason}",))


def _running(path: Path, state: Path) -> RunningSite | None:
    """Compile the configuration on disk as if it were running. Return None if it has errors."""
    site = check(path, kinds(state=state)).site
    if site is None:
        return None
    try:
        compiled = compile_site(site)
    except ConfigErrors:
        return None
    links = {
        name: Link(site.links[name], fingerprint(site, name), parts, None)  # type: ignore[arg-type]  # no driver is created
        for name, parts in compiled.links.items()
    }
    return RunningSite(compiled=compiled, site=site, links=links, layouts=compiled.internal_layouts)


def _main() -> None:
    os.nice(NICE)
    request = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=_Request)
    path, state = Path(request.path), Path(request.state)
    instead = {Path(name): data for name, data in request.instead.items()}
    tried = dry_run_config(path, instead, state=state, running=_running(path, state))
    sys.stdout.buffer.write(msgspec.msgpack.encode(tried))


if __name__ == "__main__":
    _main()
