"""A member proposes a write to a shared key only after the write's origin is stored."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from gateway.cluster.clients import execute
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.origin_markers import MARKERS, OVERWRITTEN
from gateway.cluster.server.requests import Rejection, UnknownOutcome
from gateway.cluster.wire.commands import Delete, Outcome, Put, Request
from gateway.cluster.wire.frames import ClientRequest
from gateway.cluster.write_rules import WriteRules
from tests.cluster.storage.sites.stream_sites import rule

PUT, DELETE = Put(b"key", b"1"), Delete(b"key")
FULL = Outcome(0, is_done=False, error="the store is full")


def send(body, failure):
    """Send a request twice, while markers end with `failure`. Return the proposals and the replies."""
    store, proposed, replies = Store(), [], []

    def submit(operation, on_result, *_, **_options):
        is_marker = operation.key.startswith(MARKERS)
        proposed.append("marker" if is_marker else operation)
        if is_marker:
            on_result(failure or store.apply(store.applied_index + 1, Request(1, operation)))

    member = SimpleNamespace(store=store, submit=submit, read=lambda passed, *_, **_options: passed(None))
    rules = WriteRules([rule()], "north")
    for number in range(2):
        execute(member, None, ClientRequest(id=number, what=body), replies.append, 0, rules=rules)
    return proposed, replies


@pytest.mark.parametrize("body", [PUT, DELETE])
def test_only_the_first_write_needs_a_marker(body):
    assert send(body, None) == (["marker", body, body], [])


@pytest.mark.parametrize("body", [PUT, DELETE])
@pytest.mark.parametrize("failure", [Rejection("too many pending requests"), UnknownOutcome("timed out")])
def test_write_is_rejected_if_its_marker_is_lost(body, failure):
    proposed, replies = send(body, failure)
    assert proposed == ["marker"] * 2
    assert [failure.reason in repr(reply) for reply in replies] == [True] * 2


def test_full_store_accepts_only_deletions_without_a_marker():
    assert DELETE in send(DELETE, FULL)[0]
    assert PUT not in send(PUT, FULL)[0]


def test_write_that_the_member_has_not_applied_yet_is_saved_before_it_is_replaced():
    store, log = Store(), [Put(b"key", b"from the backup")]

    def submit(operation, on_result, *_, **_options):
        log.append(operation)
        on_result(Outcome(len(log)))

    def read(passed, *_, **_options):
        for operation in log[store.applied_index :]:
            store.apply(store.applied_index + 1, Request(1, operation))
        passed(None)

    member = SimpleNamespace(store=store, submit=submit, read=read)
    execute(member, None, ClientRequest(id=1, what=PUT), [].append, 0, rules=WriteRules([rule()], "north"))
    assert log[-1] == PUT
    assert log[-2].key.startswith(OVERWRITTEN)
    assert b"from the backup" in log[-2].value
