"""Every request gets exactly one response, and a request that is forwarded twice counts once."""

from __future__ import annotations

import pytest

from gateway.cluster.server import requests as module
from gateway.cluster.server.requests import (
    FORWARDED_RETENTION_NS,
    Rejection,
    RequestResult,
    Requests,
    UnknownOutcome,
)
from gateway.cluster.wire.commands import Outcome
from tests.support.declared_limits import reaches

DONE = Outcome(1)


class Setup:
    """Requests numbered from 100, with a record of the local responses and forwarded replies."""

    def __init__(self) -> None:
        self.responses: list[RequestResult] = []
        self.replies: list[tuple[int, int, Outcome | Rejection]] = []
        self.requests = Requests(100, lambda *reply: self.replies.append(reply))


def test_response_is_delivered_once() -> None:
    setup = Setup()
    number = setup.requests.add(setup.responses.append, until_ns=10)
    setup.requests.finish(number, DONE)
    setup.requests.finish(number, Rejection("late"))
    setup.requests.expire(100)
    assert setup.responses == [DONE]


def test_pending_request_becomes_unknown_when_the_leader_is_lost() -> None:
    setup = Setup()
    setup.requests.add(setup.responses.append, until_ns=10)
    for _ in range(2):
        setup.requests.fail_all("member 1 is no longer the leader")
    assert setup.responses == [UnknownOutcome("member 1 is no longer the leader")]


def test_timeout_gives_unknown_and_not_a_rejection() -> None:
    setup = Setup()
    setup.requests.add(setup.responses.append, until_ns=10)
    setup.requests.add(setup.responses.append, until_ns=20)
    setup.requests.expire(10)
    assert setup.responses == [UnknownOutcome("request timed out")]


def test_request_forwarded_twice_is_proposed_once_and_replied_to() -> None:
    setup = Setup()
    local_number = setup.requests.add_forwarded(2, 7, now_ns=0)
    assert local_number
    assert setup.requests.add_forwarded(2, 7, now_ns=1) == 0
    assert setup.requests.add_forwarded(3, 7, now_ns=1) not in {0, local_number}
    setup.requests.finish(local_number, UnknownOutcome("an unknown outcome is not forwarded"))
    setup.requests.finish(local_number, DONE)
    assert setup.replies == [(2, 7, DONE)]
    setup.requests.expire(FORWARDED_RETENTION_NS - 1)
    assert setup.requests.add_forwarded(2, 7, now_ns=FORWARDED_RETENTION_NS - 1) == 0
    setup.requests.expire(FORWARDED_RETENTION_NS)
    assert (
        setup.requests.add_forwarded(2, 7, now_ns=FORWARDED_RETENTION_NS) != 0
    )  # expired, long after the sender's timeout


@reaches("gateway.cluster.server.requests.PENDING_MAX")
def test_requests_over_the_limit_are_rejected_immediately(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "PENDING_MAX", 2)
    setup = Setup()
    for _ in range(3):
        setup.requests.add(setup.responses.append, until_ns=10)
    for number in range(3):
        setup.requests.add_forwarded(2, number, now_ns=0)
    rejection = Rejection("too many pending requests: the limit is 2")
    assert setup.responses == [rejection]
    assert setup.replies == [(2, 2, rejection)]
    level = setup.requests.level(1)
    assert (level.depth, level.limit, level.lost) == (2, 2, 2)
