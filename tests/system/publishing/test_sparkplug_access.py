"""A Sparkplug node with default settings at a mosquitto whose access rules change."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from gateway.cli.planning.check import check
from tests.support.peers import mosquitto, require
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits
from tests.system.process import Gateway
from tests.system.publishing.sparkplug_site import site
from tests.system.waiting import Background, until

READ_ALL = "topic read spBv1.0/#\n"
COMMANDS = "user node\ntopic read spBv1.0/north/NCMD/gw\ntopic read spBv1.0/north/DCMD/gw/+\n"
WRITE = "topic write spBv1.0/north/+/gw/#\n"


@pytest.mark.interop
def test_a_wrong_acl_keeps_the_backlog_and_a_write_only_acl_delivers_it(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = CountingUnits(background, units=1)
    plant.start()
    rules = tmp_path / "acl"
    rules.write_text(READ_ALL + COMMANDS)
    with mosquitto(tmp_path, f"acl_file {rules}") as broker:
        listener = PahoListener(broker.port, "spBv1.0/#")
        background.at_end.append(listener.close)
        gateway = make_gateway(site(plant, broker.port, username="node"))
        gateway.start()
        until(lambda: "rejects spBv1.0/north/NDEATH/gw" in str(gateway.get("/healthz").json), "a finding")
        (uplink,) = gateway.get("/v1/status").json["uplinks"]
        assert uplink["acknowledged_total"] == 0
        rules.write_text(READ_ALL + COMMANDS + WRITE)
        os.kill(broker.pid, signal.SIGHUP)
        until(lambda: len(listener.on("spBv1.0/north/DDATA/gw/d1")) > 20, "the backlog")
        until(lambda: "uplink" not in str(gateway.get("/healthz").json), "no finding")
        assert "delivery is not verified" in str(gateway.get("/v1/status").json)
        kinds = [topic.split("/")[2] for topic, _, _ in listener.heard]
        assert kinds[: kinds.index("DDATA")][-3:] == ["NDEATH", "NBIRTH", "DBIRTH"]
        assert kinds.count("NDEATH") == 2  # the node's own, and its will
        assert gateway.stop()[0] == 0


@pytest.mark.parametrize(
    ("keys", "has_note"),
    [
        ({}, False),
        ({"echo": False}, True),
        ({"version": "3.1.1"}, True),
        ({"version": "3.1.1", "echo": True}, False),
    ],
)
def test_check_notes_that_delivery_is_not_verified(
    keys: dict[str, object], has_note: bool, tmp_path: Path
) -> None:
    uplink = {"kind": "sparkplug", "url": "mqtt://127.0.0.1", "group": "g", **keys}
    path = tmp_path / "gateway.yaml"
    path.write_text(yaml.safe_dump({"version": 1, "gateway": {"name": "gw"}, "uplinks": {"scada": uplink}}))
    result = CliRunner().invoke(check, [str(path)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    assert ("delivery is not verified" in result.output) == has_note
