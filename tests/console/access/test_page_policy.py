"""The content security policy of pages allows no external resources and no inline scripts or styles."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.console.console_in_memory import Gateway, console, send_request
from tests.support.virtual_time import run

ANNA = {"cookie": "gateway-session=of-anna"}


def policy(folder: Path, path: str) -> tuple[dict[str, str], str]:
    """Return the policy's sources by directive, and the page."""

    async def main() -> tuple[dict[str, str], str]:
        app, gateway = console(folder), Gateway()
        gateway.connect_console(app)
        response = await send_request(app, "GET", path, **ANNA)
        rules = dict(
            rule.split(maxsplit=1) for rule in response.headers["content-security-policy"].split("; ")
        )
        return rules, response.body.decode()

    return run(main())


@pytest.mark.parametrize("path", ["/login", "/tags", "/no-such-page", "/configuration", "/api/v1/status"])
def test_policy_forbids_external_and_inline_content(tmp_path: Path, path: str) -> None:
    rules, _ = policy(tmp_path, path)
    assert rules["default-src"] == rules["frame-ancestors"] == rules["base-uri"] == "'none'"
    assert rules["script-src"] == rules["connect-src"] == rules["form-action"] == "'self'"
    assert set(" ".join(rules.values()).split()) - {"'none'", "'self'", "data:"} == (
        {rules["style-src"].split()[1]} if path == "/configuration" else set()
    )


def test_only_editor_gets_style_nonce_and_it_changes_each_time(tmp_path: Path) -> None:
    seen = set()
    for _ in range(2):
        rules, page = policy(tmp_path, "/configuration")
        [nonce] = re.findall(r"^'self' 'nonce-([\w-]{16,})'$", rules["style-src"])
        assert f'data-nonce="{nonce}"' in page
        seen.add(nonce)
    assert len(seen) == 2
