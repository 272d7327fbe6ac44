"""The request to the child process that runs a connection test, and its result."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from gateway.api.connections.proposal import Proposal
from gateway.core.contracts.connection_test import Step
from gateway.core.errors import PathPart

# Limit (Console): Time for all steps of a connection test.
# Beyond: The current step fails with a timeout.
DEADLINE_S: Final = 20.0


class ConnectionTestResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a connection test."""

    ok: bool  # every step was tried and succeeded
    outcome: Literal["passed", "failed", "incomplete"]  # incomplete: nothing failed, but a step was not tried
    summary: str
    steps: tuple[Step, ...]
    live: bool = False  # this is the state of the running connection; no other one was opened
    retype: tuple[str, ...] = ()  # the keys whose stored secrets were withheld
    can_send: bool = False  # a request with `send` also sends a test message
    can_share_login: bool = False  # only a login that is in use prevents a connection: see `share_login`


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """The input of the child process."""

    proposal: Proposal
    path: tuple[PathPart, ...]
    may_send: bool = False
    deadline_s: float = DEADLINE_S


class Reply(msgspec.Struct, frozen=True, kw_only=True):
    """The output of the child process. Without a result or errors, the path names no connection."""

    result: ConnectionTestResult | None = None
    errors: tuple[str, ...] = ()  # of the configuration
    crash: str = ""  # the traceback of an unexpected exception, for the log


def summarise(steps: Sequence[Step]) -> ConnectionTestResult:
    """Return the result for these steps. A test without steps has tried nothing."""
    steps = tuple(steps) or (Step("Test", None, "the plug-in's test reported nothing"),)
    failed = next((step for step in steps if step.ok is False), None)
    if failed is not None:
        summary = f"{failed.name}: {failed.detail}"
        return ConnectionTestResult(ok=False, outcome="failed", summary=summary, steps=steps)
    passed = [step for step in steps if step.ok]
    sentences = [f"{passed[-1].name}: {passed[-1].detail}"] if passed else []
    skipped = next((step for step in steps if step.ok is None), None)
    if skipped is None:
        return ConnectionTestResult(ok=True, outcome="passed", summary=sentences[0], steps=steps)
    sentences.append(f"{skipped.name} (not tested): {skipped.detail}")
    return ConnectionTestResult(ok=False, outcome="incomplete", summary=". ".join(sentences), steps=steps)
