"""A configuration that has not been applied, with the facts about the running gateway that guard its use."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.contracts.connection_test import Claim
from gateway.core.errors import PathPart
from gateway.core.health.components import ComponentState
from gateway.pipeline.plan.trial.staged_secrets import staged_kinds


class RunningDevice(msgspec.Struct, frozen=True):
    """The state of a device on a running link."""

    settings: str  # a digest
    state: str  # a `DeviceState`
    reason: str


class RunningConnection(msgspec.Struct, frozen=True, kw_only=True):
    """A connection of the running gateway."""

    path: tuple[PathPart, ...]
    name: str  # of the link, uplink or other entry
    label: str  # such as `link plc`
    settings: str  # a digest
    claims: tuple[Claim, ...]
    state: ComponentState
    reason: str = ""
    is_unused: bool = False  # it connects on demand, and has had nothing to send
    devices: dict[str, RunningDevice] = {}


class Proposal(msgspec.Struct, frozen=True, kw_only=True):
    """A user's draft with further edits. It holds secrets: pass it to a child only on standard input."""

    main_file: str
    state: str
    instead: dict[str, bytes | None]  # changed files and typed secrets, by absolute path
    typed_secrets: dict[str, bytes]  # by the NAME of `credential:NAME`
    typed_texts: tuple[str, ...]  # what the user sent or can read: a secret in these is not a stored one
    running: tuple[RunningConnection, ...]
    permitted: frozenset[str]  # see `secret_guard.permitted_uses`
    shares_login: bool = False  # the user accepts that a second login may disconnect another entry


@contextlib.contextmanager
def proposed_site(proposal: Proposal) -> Iterator[Site]:
    """Load the proposed configuration. Typed secrets exist as files until the block ends.

    Blocks. Raises `ConfigErrors`.
    """
    instead = {Path(name): data for name, data in proposal.instead.items()}
    with staged_kinds(Path(proposal.state), instead) as kinds:
        yield load(Path(proposal.main_file), kinds)
