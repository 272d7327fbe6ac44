"""`invalid: [overflow]` in a shipped map, with the types that a site gives its tags."""

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli


@pytest.mark.parametrize(("kind", "is_valid"), [("uint32", True), ("float32", True), ("int16", False)])
def test_it_suits_every_type_that_can_hold_the_value(tmp_path, kind, is_valid):
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw1}\ndevices:\n"
        f"  meter: {{host: 127.0.0.1, unit: 1, use: carlo-gavazzi-em24, tags: {{power: {{type: {kind}}}}}}}"
    )
    done = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert (done.exit_code == 0, "overflow" in done.output) == (is_valid, not is_valid), done.output
