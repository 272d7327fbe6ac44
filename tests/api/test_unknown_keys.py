"""Which unknown keys of a request are rejected, and which only give a warning."""

import json

import pytest

from gateway.api.management.auth.token_routes import NewToken, TokenView
from gateway.api.management.commands import Setting
from gateway.api.management.editor.configuration_bodies import NewConfiguration
from gateway.api.management.editor.configuration_edit_routes import Edits
from gateway.api.request import ApiError
from gateway.api.unknown_keys import UnknownKeys, check_keys
from gateway.features.backup.api import RestoreBody


def check(kind, body, rule=UnknownKeys.REJECT_NEAR_MISSES, response=None):
    return check_keys(json.dumps(body).encode(), rule, kind=kind, response=response)


@pytest.mark.parametrize(
    ("kind", "key", "meant"),
    [
        *[(Edits, key, "dry_run") for key in ("dry-run", "dryRun", "DRYRUN", "dry_rnu")],
        *[(RestoreBody, key, "configuration_only") for key in ("configuration-only", "configurtion_onyl")],
        *[(Setting, key, "duration") for key in ("duraton", "duration_ms", "durationMs")],
        *[(Setting, key, "pulse") for key in ("puls", "pulsed", "pulse_ms")],
        *[(RestoreBody, key, "configuration_only") for key in ("config_only", "configOnly", "only_config")],
        *[(Setting, key, "duration") for key in ("pulse_duration", "pulseDurationMs")],
        (Setting, "duration_millis", "duration"),
        (Setting, "Op", "op"),
        (Setting, "tll", "ttl"),
        (Setting, "within", "within_s"),
        (NewConfiguration, "confirm", "confirm_s"),
    ],
)
def test_a_near_miss_is_rejected_by_name(kind, key, meant):
    with pytest.raises(ApiError, match=f"found the unknown key '{key}', expected '{meant}'"):
        check(kind, {key: 1})


@pytest.mark.parametrize("value", ["v", "value"])
@pytest.mark.parametrize(
    "key",
    [
        "comment",
        "user",
        "source",
        "reason",
        "timestamp",
        "ts",
        "uid",
        "unit",
        "tag",
        "url",
        "valve",
        "pulse_count",
    ],
)
def test_a_command_with_a_program_s_own_key_gets_a_warning(value, key):
    assert check(Setting, {value: False, key: "x"}) == f"unknown keys were ignored: {key}"


@pytest.mark.parametrize("key", ["operation", "Operation", "opp", "po"])
@pytest.mark.parametrize("pulse", ["pulse", "Pulse", "PULSE"])
def test_a_pulse_under_a_key_like_op_does_not_become_a_latch(key, pulse):
    with pytest.raises(ApiError, match=f"found the unknown key '{key}', expected 'op'"):
        check(Setting, {"value": True, key: pulse})
    assert key in check(Setting, {"value": False, key: "stop"})
    assert key in check(Setting, {"value": True, "pulse": True, key: "pulse"})


def test_a_warning_fits_into_a_header():
    warning = check(Setting, {f'\r\n"é{number}' * 1000: 0 for number in range(20)})
    assert warning.isascii()
    assert (warning.isprintable(), '"' in warning, len(warning) < 600) == (True, False, True)
    assert warning.endswith("and 15 more")


def test_a_request_for_access_allows_only_the_keys_of_its_response():
    assert "made_ms" in check(NewToken, {"name": "mes", "made_ms": 1}, UnknownKeys.REJECT, TokenView)
    with pytest.raises(ApiError, match="found the unknown key 'match', expected one of name, role"):
        check(NewToken, {"name": "mes", "made_ms": 1, "match": "a/*"}, UnknownKeys.REJECT, TokenView)
