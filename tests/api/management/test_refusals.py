"""What is refused says what was found, what was expected, and where: however the reason was written."""

from __future__ import annotations

import msgspec
import pytest

from gateway.api.management.commands import Setting, _refused
from gateway.api.management.token_routes import NewToken
from gateway.api.request import Caller, Refused, Request
from gateway.core.command import CommandResult, Outcome, RefusalCause
from gateway.features.alarms.history_routes import _Asked as HoursQuery


@pytest.mark.parametrize(
    ("detail", "fields"),
    [
        ("for: found 'x', expected a duration", ("for", "x", "a duration")),
        (
            "oven/sp: found the role viewer, expected operator or above",
            ("", "the role viewer", "operator or above"),
        ),
        ("unknown parameter 'a', expected tag, from", ("", "a", "tag, from")),
        ("there is no tag oven/sp", ("", "", "")),
    ],
)
def test_reasons_in_words_have_fields_too(detail: str, fields: tuple[str, str, str]) -> None:
    problem = Refused(400, detail).problem
    assert (problem.field, problem.found, problem.expected) == fields
    assert problem.detail == detail


@pytest.mark.parametrize(
    ("body", "field", "expected"),
    [
        (b'{"value": NaN}', "", "JSON, in which NaN"),
        (b'{"value": -Infinity}', "", "JSON, in which NaN"),
        (b"{}", "value", "a value"),
        (b"[]", "", "an object"),
        (b'{"value": 1, "id": 7}', "id", "a text or null"),
    ],
)
def test_a_body_that_is_none_says_what_it_should_be(body: bytes, field: str, expected: str) -> None:
    request = Request(caller=Caller(), method="POST", path="/", body=body)
    with pytest.raises(Refused) as refused:
        request.json(Setting)
    assert (refused.value.problem.status, refused.value.problem.field) == (400, field)
    assert expected in refused.value.problem.expected


def test_parameters_have_the_type_that_is_described() -> None:
    request = Request(caller=Caller(), method="GET", path="/", query="hours=long")
    with pytest.raises(Refused) as refused:
        request.fields(HoursQuery)
    assert refused.value.problem.field == "hours"


@pytest.mark.parametrize(
    ("body", "detail"),
    [
        (
            b'{"name": "a", "role": "boss"}',
            "role: found boss, expected viewer, operator, engineer, administrator",
        ),
        (b'{"name": "a", "days": "long"}', "days: found a text, expected a whole number or null"),
        (b'{"name": "a", "days": 0}', "days: expected a whole number >= 1"),
        (b'{"name": "a", "days": 1e400}', "days: number out of range"),
        (b'{"name": ["a"]}', "name: found a list, expected a text"),
    ],
)
def test_what_is_wrong_is_said_in_words(body: bytes, detail: str) -> None:
    request = Request(caller=Caller(), method="POST", path="/", body=body)
    with pytest.raises(Refused) as refused:
        request.json(NewToken)
    assert refused.value.problem.detail == detail


@pytest.mark.parametrize(
    ("cause", "value", "status"),
    [(RefusalCause.VALUE, 500, 400), (RefusalCause.CROWDED, None, 503), (RefusalCause.INHIBITED, None, 409)],
)
def test_a_command_that_is_rejected_is_a_problem_with_its_outcome(
    cause: RefusalCause, value: object, status: int
) -> None:
    result = CommandResult(id="7", outcome=Outcome.REJECTED, reason="above 200 °C", cause=cause)
    found = _refused(result, 409, value=msgspec.UNSET if value is None else value)
    said = msgspec.json.decode(found.body)
    assert (found.code, found.content_type, said["status"]) == (status, "application/problem+json", status)
    assert (said["outcome"], said["id"], said["detail"]) == ("rejected", "7", "above 200 °C")
    assert said.get("found") == (None if value is None else "500")
    assert ("Retry-After" in dict(found.headers)) is (status == 503)
