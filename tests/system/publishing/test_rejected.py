"""Rejected messages and the backlog of a real gateway, across kills and through the CLI."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.losses import losses
from gateway.cli.uplinks import uplinks
from tests.support.peers import mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits
from tests.system.process import Gateway, dump_journal
from tests.system.publishing.outage_site import site
from tests.system.waiting import Background, until

pytestmark = pytest.mark.kills


def command(gateway: Gateway, *arguments: str) -> str:
    result = CliRunner().invoke(uplinks, [*arguments, "--state", str(gateway.state)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def rejected_counts(gateway: Gateway) -> dict[str, int]:
    return {view["topic"]: view["messages"] for view in gateway.get("/v1/uplinks/refused").json["topics"]}


@pytest.mark.interop
@pytest.mark.never_repeated
def test_refused_messages_survive_a_kill_and_can_be_resent_or_discarded(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = CountingUnits(background, units=2)
    plant.start()
    rules = tmp_path / "acl"
    rules.write_text("topic readwrite gateway/#\ntopic readwrite allowed\n")
    with mosquitto(tmp_path, f"acl_file {rules}") as broker:
        listener = PahoListener(broker.port, "allowed")
        background.at_end.append(listener.close)
        gateway = make_gateway(site(plant, broker.port))
        gateway.start()
        until(
            lambda: min(rejected_counts(gateway).get(f"plant/d{unit}", 0) for unit in (1, 2)) > 10, "refusals"
        )
        before = rejected_counts(gateway)
        gateway.kill()
        committed = {
            (record.epoch, record.seq)
            for record in dump_journal(gateway.state)
            if record.batch.layout.device == "d1"
        }
        gateway.configure(site(plant, broker.port, publish=[]))
        gateway.start()
        # The journal repeats the records whose acknowledgement the kill lost, and they are rejected again.
        gateway.await_connected()
        until(lambda: not gateway.uplink()["backlog_bytes"], "the end of the backlog")
        after = rejected_counts(gateway)
        assert all(after[topic] >= count for topic, count in before.items())
        assert "not authorized" in command(gateway, "refused")
        shown = [json.loads(line) for line in command(gateway, "show", "broker", "--json").splitlines()]
        assert len(shown) == sum(after.values())
        assert all(
            "not authorized" in view["reason"] and "n" in json.loads(view["payload"]) for view in shown
        )
        assert len(command(gateway, "show", "broker", "plant/d2").splitlines()) == 2 * after["plant/d2"]
        until(lambda: "the topic plant/d" in str(gateway.get("/healthz").json["warnings"]), "a warning")
        assert f"discarded {after['plant/d2']} " in command(
            gateway, "discard", "broker", "plant/d2", "--why", "x"
        )
        command(gateway, "resend", "broker", "plant/d1", "--to", "allowed")
        until(lambda: len(listener.on("allowed")) == after["plant/d1"], "the stored messages")
        assert {(message.json["e"], message.json["n"]) for message in listener.on("allowed")} >= committed
        until(lambda: not rejected_counts(gateway), "an empty list")
        until(lambda: "refused" not in json.dumps(gateway.get("/healthz").json), "no warning")
        assert [(line["did"], line["outcome"]) for line in gateway.audit("uplinks")] == [
            (action, outcome) for action in ("discard", "resend") for outcome in ("asked", "done")
        ]
        for words in ([], ["acknowledge", "--why", "seen"]):
            result = CliRunner().invoke(losses, [*words, "--state", str(gateway.state)])
            assert f"lost {after['plant/d2']} records: an operator discarded the data" in result.output
        assert gateway.get("/v1/losses").json["losses"] == []
        assert gateway.audit("uplinks")[-1]["why"] == "seen"
        assert gateway.stop()[0] == 0


def test_the_backlog_and_its_age_include_earlier_runs(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        gateway = make_gateway(site(plant, closed.getsockname()[1]))
        gateway.start()
        start_s = time.monotonic()
        for _ in range(2):
            target = gateway.uplink()["backlog"] + 60
            until(lambda wanted=target: gateway.uplink()["backlog"] >= wanted, "a backlog")
            assert gateway.stop()[0] == 0
            gateway.start()
            counted = until(lambda: (status := gateway.uplink())["backlog_age_s"] and status, "the count")
            assert counted["backlog"] >= target
            assert counted["backlog_age_s"] <= time.monotonic() - start_s + scaled_timeout(10)
        assert gateway.stop()[0] == 0
