"""A response with the status 200 is no delivery if its body says that the write has failed."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.fhir.definitions.resource import write_json
from drivers.fhir.rest.outcomes import outcome
from drivers.fhir.rest.responses import RetryLaterError
from drivers.fhir.server.http_session import Response
from tests.drivers.fhir.updates.update_rig import Server, adt


def send(body: Any) -> list[str | None]:
    server = Server()
    server.before_write = lambda: Response(status=200, body=write_json(body))
    return server.send(adt("A01"))


def test_an_error_is_a_rejection() -> None:
    (reason,) = send(outcome("invalid", "Jane Doe"))
    assert reason == "the server responded with 200 OK, but with an error: invalid"


def test_a_transient_error_is_retried() -> None:
    with pytest.RaisesGroup(RetryLaterError):
        send(outcome("transient", ""))


def test_warnings_and_the_hints_of_successful_entries_are_a_delivery() -> None:
    assert send(outcome("invalid", "error", severity="warning")) == [None]
    entry = {"response": {"status": "200 OK", "outcome": outcome("invalid", "")}}
    assert send({"resourceType": "Bundle", "type": "transaction-response", "entry": [entry]}) == [None]
