"""Clients that may send commands over HTTP: their tokens, and the tags that they may write."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import check
from gateway.config.resolve.callers import token_digest
from gateway.pipeline.plan.advice.security_warnings import security_warnings
from tests.config.kinds import kinds

TOKEN = "3f1c" * 8
SITE = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 10.0.0.5}}
devices:
  d1: {link: plc, unit: 1, tags: {sp: {at: "hr:0", type: int16, write: {}}, level: {at: "ir:0", type: int16}}}
http:
  listen: LISTEN
  commands:
"""


def site(directory: Path, *callers: str, token: str = TOKEN, listen: str = "127.0.0.1:8080") -> Path:
    lines = "".join(f"    {caller}\n" for caller in callers)
    (directory / "gateway.yaml").write_text(SITE.replace("LISTEN", f'"{listen}"') + lines)
    for name, text in (("hmi", token), ("other", TOKEN)):
        (directory / f"{name}.token").write_text(text)
        (directory / f"{name}.token").chmod(0o600)
    return directory


@pytest.mark.parametrize("text", [TOKEN, f"{TOKEN}\n", f"\ufeff{TOKEN}\r\n", f"  {TOKEN}  "])
def test_token_ignores_bom_and_whitespace_and_only_its_digest_is_kept(tmp_path: Path, text: str) -> None:
    report = check(site(tmp_path, "hmi: {token_file: hmi.token}", token=text), kinds())
    assert (report.errors, report.warnings) == ((), ())
    assert report.site is not None
    assert report.site.callers["hmi"].token_digest == token_digest(TOKEN.encode())
    assert TOKEN not in repr(report.site.callers)


@pytest.mark.parametrize(
    ("caller", "token", "found"),
    [
        ("hmi: {token_file: hmi.token}", "short", "10:23: found a token of 5 characters"),
        ("hmi: {token_file: hmi.token}", "", "10:23: found an empty file"),
        (
            "hmi: {token_file: hmi.token}",
            "with blanks in it, which no token has",
            "10:23: found a token with invalid",
        ),
        ("hmi: {token_file: gone.token}", TOKEN, "10:23: found 'gone.token', which cannot be read"),
        (f"hmi: {{token: {TOKEN}}}", TOKEN, "10:11: found the secret 'token' in the YAML"),
        ("hmi: {}", TOKEN, "10:5: found no 'token_file'"),
        (
            "hmi: {token_file: hmi.token, match: d1/level}",
            TOKEN,
            "10:41: found 'd1/level', which no writable tag",
        ),
        ("hmi: {token_file: hmi.token, match: d9/*}", TOKEN, "10:34: found 'd9/*', which no tag matches"),
        ("hmi: {token_file: hmi.token, where: {area: x}}", TOKEN, "10:48: found the attribute 'area'"),
    ],
)
def test_invalid_caller_is_reported_with_its_position(
    tmp_path: Path, caller: str, token: str, found: str
) -> None:
    report = check(site(tmp_path, caller, token=token), kinds())
    assert any(line.startswith(f"{tmp_path}/gateway.yaml:{found}") for line in report.errors), report.errors
    assert not any(TOKEN in line for line in report.errors)


def test_callers_must_not_share_a_token(tmp_path: Path) -> None:
    report = check(
        site(tmp_path, "hmi: {token_file: hmi.token}", "other: {token_file: other.token}"), kinds()
    )
    assert ["the same token as 'hmi'" in line for line in report.errors] == [True]


def test_tokens_over_unencrypted_http_are_a_security_finding(tmp_path: Path) -> None:
    def doors(listen: str) -> list[str]:
        report = check(site(tmp_path, "hmi: {token_file: hmi.token}", listen=listen), kinds())
        assert report.site is not None
        return [finding.found for finding in security_warnings(report.site)]

    assert doors("127.0.0.1:8080") == []
    assert any("tokens can be intercepted" in text for text in doors("0.0.0.0:8080"))
