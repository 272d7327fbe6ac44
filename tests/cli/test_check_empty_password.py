"""`gateway check` warns about an empty password file, and accepts it."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.planning.check import check

SITE = """\
version: 1
gateway: {name: gw}
uplinks:
  up: {kind: mqtt, url: "mqtts://127.0.0.1", username: gw, password_file: password}
"""


@pytest.mark.parametrize(
    ("content", "is_empty"), [(b"", True), (b"\xef\xbb\xbf\r\n", True), (b"x\n", False), (b" ", False)]
)
def test_empty_password_is_a_warning(tmp_path: Path, content: bytes, *, is_empty: bool) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "password").write_bytes(content)
    result = CliRunner().invoke(check, [str(tmp_path)])
    assert result.exit_code == 0, result.output
    assert (f"gateway.yaml:4:75: found the empty file {tmp_path}/password" in result.output) is is_empty
