"""The worker process that runs one job for the agent. See `gateway.fleet.agent.jobs`."""

from __future__ import annotations

import contextlib
import logging
import sys
import time
from pathlib import Path

import msgspec
from msgspec.structs import replace

from gateway.aio.clock import SystemClock
from gateway.aio.host.logs import set_up_logs
from gateway.fleet.agent.downloads.shared_metadata import SharedMetadata
from gateway.fleet.agent.downloads.swarm import Swarm
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.agent.jobs import Fetch, Gateway, Import, Job, JobState, Verify, WriteReport, decode_job
from gateway.fleet.agent.reporting import MACHINE, PYTHON
from gateway.fleet.agent.upstream import Upstream
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.identity import Identity
from gateway.fleet.recipients import EXTEND_ADVICE, why_not_included
from gateway.fleet.source import FolderSource, Source
from gateway.fleet.trust.layout import root_versions
from gateway.fleet.trust.verified import Offer
from gateway.fleet.trust.verify import reset_trust, trusted_root, verify


def do_job(job: Job, state: JobState) -> None:
    """Run a job, importing only the modules that its task needs. Raises `FleetError`."""
    gateway = job.gateway
    upstream = Upstream(gateway.locations, gateway.identity, gateway.settings, SystemClock())
    swarm = Swarm(gateway.shares_at, job.neighbours)
    with contextlib.closing(upstream):
        match job.task:
            case Verify():
                shared = SharedMetadata(upstream, swarm, Inbox(gateway.locations.inbox))
                try:
                    _verify(gateway, shared if job.neighbours else upstream, state)
                finally:
                    state.line_bytes, state.neighbour_bytes = upstream.received_bytes, swarm.received_bytes
            case Fetch() as task:
                from gateway.fleet.agent.downloads.fetching import Fetcher

                Fetcher(gateway, task, upstream, swarm, state, lambda: _write_state(state)).fetch()
            case Import(folder):
                from gateway.fleet.stick.importing import import_stick

                import_stick(Path(folder), gateway.locations)
                # Update the agent's own trusted metadata too, so that an outdated server cannot undo the
                # import.
                _verify(gateway, FolderSource(gateway.locations.inbox), state)
            case WriteReport(folder, report):
                from gateway.fleet.stick.folder import update_folder
                from gateway.fleet.stick.reports import write_report

                write_report(update_folder(Path(folder)), report, gateway.locations)


def _verify(gateway: Gateway, source: Source, state: JobState) -> None:
    locations = gateway.locations
    if root_versions(locations.agent_trust)[-1:] < root_versions(locations.trust)[-1:]:
        reset_trust(locations.agent_trust, trusted_root(locations.trust))
    verified = verify(
        source,
        locations.agent_trust,
        group=gateway.identity.group,
        machine=MACHINE,
        python=PYTHON,
        now_ms=time.time_ns() // 1_000_000,
        mirror=locations.inbox,
    )
    state.verified = replace(
        verified,
        offers=tuple(_trim_offer(offer, gateway.identity) for offer in verified.offers),
        fallbacks=tuple(_trim_offer(offer, gateway.identity) for offer in verified.fallbacks),
    )
    state.has_new_keys = trusted_root(locations.agent_trust) != trusted_root(locations.trust)


def _trim_offer(offer: Offer, identity: Identity) -> Offer:
    """Return an offer without the parts for other gateways, because the agent keeps it in memory."""
    manifest, gateway = offer.manifest, identity.gateway
    if manifest is not None:
        if reason := why_not_included(manifest, gateway, identity.encryption_key):
            return Offer(offer.rollout, None, f"{reason}: {EXTEND_ADVICE}")
        configurations = {name: piece for name, piece in manifest.configurations.items() if name == gateway}
        manifest = replace(manifest, configurations=configurations, recipients={})
    return replace(offer, manifest=manifest, manifests=())


def _write_state(state: JobState) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(state) + b"\n")
    sys.stdout.buffer.flush()


def main() -> None:
    """Run one job that is read from standard input."""
    set_up_logs()
    logging.getLogger("tuf").setLevel(logging.WARNING)  # TUF logs every key that has not signed
    state = JobState()
    try:
        do_job(decode_job(sys.stdin.buffer.read()), state)
    except FleetError as error:
        state.trouble, state.is_refused = str(error), isinstance(error, UpdateRejectedError)
    _write_state(state)
    logging.shutdown()


if __name__ == "__main__":
    main()
