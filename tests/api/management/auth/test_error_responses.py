"""Error responses have `found`, `expected` and `field`, however the reason was written."""

from __future__ import annotations

import msgspec
import pytest

from gateway.api.management.auth.token_routes import NewToken
from gateway.api.management.commands import Setting, _error_response
from gateway.api.request import ApiError, Caller, Request
from gateway.core.command import CommandResult, Outcome, RejectionCause
from gateway.features.alarms.routes.history_routes import _Asked as HoursQuery


@pytest.mark.parametrize(
    ("detail", "fields"),
    [
        ("for: found 'x', expected a duration", ("for", "x", "a duration")),
        (
            "oven/sp: found the role viewer, expected operator or above",
            ("", "the role viewer", "operator or above"),
        ),
        ("unknown parameter 'a', expected tag, from", ("", "a", "tag, from")),
        ("unknown tag oven/sp", ("", "", "")),
    ],
)
def test_fields_are_extracted_from_the_error_message(detail: str, fields: tuple[str, str, str]) -> None:
    problem = ApiError(400, detail).problem
    assert (problem.field, problem.found, problem.expected) == fields
    assert problem.detail == detail


@pytest.mark.parametrize(
    ("body", "field", "expected"),
    [
        (b'{"value": NaN}', "", "valid JSON, without NaN"),
        (b'{"value": -Infinity}', "", "valid JSON, without NaN"),
        (b"{}", "value", "a value"),
        (b"[]", "", "an object"),
        (b'{"value": 1, "id": 7}', "id", "a string or null"),
    ],
)
def test_invalid_body_reports_what_was_expected(body: bytes, field: str, expected: str) -> None:
    request = Request(caller=Caller(), method="POST", path="/", body=body)
    with pytest.raises(ApiError) as raised:
        request.json(Setting).fields()
    assert (raised.value.problem.status, raised.value.problem.field) == (400, field)
    assert expected in raised.value.problem.expected


def test_query_parameters_are_type_checked() -> None:
    request = Request(caller=Caller(), method="GET", path="/", query="hours=long")
    with pytest.raises(ApiError) as raised:
        request.fields(HoursQuery)
    assert raised.value.problem.field == "hours"


@pytest.mark.parametrize(
    ("body", "detail"),
    [
        (
            b'{"name": "a", "role": "boss"}',
            "role: found boss, expected viewer, operator, engineer, administrator",
        ),
        (b'{"name": "a", "days": "long"}', "days: found a string, expected an integer or null"),
        (b'{"name": "a", "days": 0}', "days: expected an integer >= 1"),
        (b'{"name": "a", "days": 1e400}', "days: number out of range"),
        (b'{"name": ["a"]}', "name: found a list, expected a string"),
    ],
)
def test_validation_errors_have_readable_messages(body: bytes, detail: str) -> None:
    request = Request(caller=Caller(), method="POST", path="/", body=body)
    with pytest.raises(ApiError) as raised:
        request.json(NewToken)
    assert raised.value.problem.detail == detail


@pytest.mark.parametrize(
    ("cause", "value", "status"),
    [
        (RejectionCause.VALUE, 500, 400),
        (RejectionCause.CROWDED, None, 503),
        (RejectionCause.INHIBITED, None, 409),
    ],
)
def test_rejected_command_gives_a_problem_response_with_its_outcome(
    cause: RejectionCause, value: object, status: int
) -> None:
    result = CommandResult(id="7", outcome=Outcome.REJECTED, reason="above 200 °C", cause=cause)
    response = _error_response(result, 409, value=msgspec.UNSET if value is None else value)
    problem = msgspec.json.decode(response.body)
    assert (response.code, response.content_type, problem["status"]) == (
        status,
        "application/problem+json",
        status,
    )
    assert (problem["outcome"], problem["id"], problem["detail"]) == ("rejected", "7", "above 200 °C")
    assert problem.get("found") == (None if value is None else "500")
    assert ("Retry-After" in dict(response.headers)) is (status == 503)
