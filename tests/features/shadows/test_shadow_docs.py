"""The examples in docs/send/shadow.md are valid and match the real output."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from gateway.core.crdt.replica import ReplicaUpdate
from gateway.features.shadows.api import ShadowView
from gateway.features.shadows.cli import _row
from gateway.features.shadows.messages import decode, encode_update
from gateway.terminal.text import table
from tests.pipeline.plan.site_errors import errors_in

PAGE = (Path(__file__).parents[3] / "docs/send/shadow.md").read_text()
MESSAGES = (Path(__file__).parents[3] / "docs/reference/shadow-messages.md").read_text()
BASE_CONFIG = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 10.0.0.1}}
uplinks: {cloud: {kind: mqtt, url: "mqtts://b"}}
devices: {press: {link: plc, unit: 1, tags: {sp: {at: "hr:1", type: uint16, write: {}}}}}
cluster: {name: plant, member: 1, members: {1: "10.0.0.1:7400", 2: "10.0.0.2:7400", 3: "10.0.0.3:7400"}}
"""


@pytest.mark.parametrize("example", re.findall(r"```yaml\n(sync:.*?)```", PAGE, re.DOTALL))
def test_example_has_no_error(example: str, tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(BASE_CONFIG + example)
    assert errors_in(tmp_path) == ()


def test_example_message_round_trips() -> None:
    [example] = re.findall(r"```json\n(\{\"from\".*?)```", MESSAGES, re.DOTALL)
    update = decode(example.encode())
    assert isinstance(update, ReplicaUpdate)
    assert json.loads(encode_update(update)) == json.loads(example)


def test_example_table_matches_the_real_output() -> None:
    [example] = re.findall(r"\$ gateway shadow\n(.*?)```", PAGE, re.DOTALL)
    old = "set 12 min ago, but only written automatically within 30 s: confirm it"
    views = (
        ShadowView(name="press/sp", desired=80, reported=50, delta=old, uplink="cloud", topic=""),
        ShadowView(name="press/pressure", reported=4.8, uplink="cloud", topic=""),
    )
    lines = table([("NAME", "DESIRED", "REPORTED", "DELTA"), *map(_row, views)])
    assert [line.rstrip() for line in lines] == example.splitlines()
