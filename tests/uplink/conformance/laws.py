"""The laws that every uplink obeys. Each runs a real gateway against the receiver of a `Rig`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import yaml

from tests.support.data_checks import data_check
from tests.system.process import counts_on_disk, dump_journal, no_tracebacks
from tests.system.waiting import ROOT, Background, until
from tests.uplink.conformance.rig import Rig
from tests.uplink.conformance.trial import DELIVERY_S, DEVICES, Trial

BALLAST = 400  # tags that fill the smallest buffer in a few seconds


def delivery(trial: Trial) -> None:
    """Without faults, each value arrives once, and the counters and the health report that."""
    trial.start(timeout="30s")
    trial.await_scans(10)
    trial.await_everything()
    trial.await_healthy()
    status = until(lambda: (now := trial.status())["acknowledged_total"] and now, "acknowledgements")
    assert status["sent_bytes_total"] > 0
    assert (status["quarantined_total"], status["dropped_total"]) == (0, 0)
    trial.check_received(may_repeat=False)


def accounting(trial: Trial) -> None:
    """Each record gets one outcome, and counts as delivered only once the receiver has it."""
    trial.proxy.stop()
    trial.start()
    until(lambda: trial.account()["waiting"] >= 20, "a backlog", within_s=DELIVERY_S)
    assert trial.account()["delivered"] == 0
    trial.proxy.start()
    trial.await_everything()
    trial.proxy.hold()
    trial.await_scans(10)
    trial.proxy.release()
    trial.await_everything()
    received = sum(len(set(trial.rig.received(device))) for device in DEVICES)
    trial.plant.is_silent = True
    until(lambda: not trial.account()["waiting"], lambda: str(trial.account()), within_s=DELIVERY_S)
    account = trial.account()
    assert account["delivered"] >= received
    assert (account["set_aside"], account["dropped"]) == (0, 0)


def outage(trial: Trial) -> None:
    """Values wait while the receiver is unreachable, at the start or later, and the status gives a reason."""
    trial.proxy.stop()
    trial.start()
    for _ in range(2):
        until(lambda: (now := trial.status())["state"] != "up" and now["reason"], "a reason for the outage")
        trial.await_scans(20)
        assert trial.status()["backlog"] >= 20
        trial.proxy.start()
        trial.await_everything()
        trial.await_healthy()
        trial.proxy.stop()
    assert trial.status()["quarantined_total"] == 0
    trial.check_received()


def refusal(trial: Trial) -> None:
    """A missing login, right or database is reported, and sets nothing aside. Repairing it is enough."""
    text = trial.rig.refuse_everything()
    trial.start()
    until(lambda: text in trial.findings(), lambda: f"{text!r} in {trial.findings()!r}: {trial.status()}")
    trial.await_scans(20)
    status = trial.status()
    assert status["state"] != "up"
    assert status["backlog"] >= 20
    assert (status["quarantined_total"], trial.set_aside()) == (0, [])
    trial.rig.accept_everything()
    trial.await_everything()
    trial.await_healthy()
    trial.check_received()


def hang(trial: Trial) -> None:
    """A connection that swallows data is given up, and delays neither reading nor stopping."""
    trial.start()
    trial.await_everything()
    trial.proxy.is_swallowing = True
    until(lambda: trial.status()["state"] != "up", "a timeout", within_s=DELIVERY_S)
    trial.await_scans(10)
    trial.proxy.is_swallowing = False
    trial.await_everything()
    trial.await_healthy()
    trial.proxy.is_swallowing = True
    trial.await_scans(30)
    assert trial.gateway.stop()[0] == 0
    trial.check_received()


def lost_response(trial: Trial) -> None:
    """Values whose confirmation is lost are sent again. An exactly-once receiver stores them once."""
    trial.start()
    trial.await_everything()
    for _ in range(2):
        trial.proxy.hold()
        trial.await_scans(30)
        trial.proxy.release()
        trial.await_everything()
    trial.await_healthy()
    assert trial.status()["quarantined_total"] == 0
    trial.check_received()


def partial_acceptance(trial: Trial) -> None:
    """Refused values are set aside with the reason, block no others, and arrive once they are accepted."""
    del trial.plant.counts[DEVICES["d2"]]  # the device responds with an error, so its values are bad
    trial.start()
    trial.await_scans(5)
    trial.await_everything(["d1"])
    text = trial.rig.refuse_device("d2")
    trial.plant.counts[DEVICES["d2"]] = 0
    until(lambda: trial.read("d2") >= 10, "values of d2", within_s=DELIVERY_S)
    until(
        lambda: text in str(trial.set_aside()) and trial.findings(),
        lambda: f"{text!r} in {trial.set_aside()}, and a finding: {trial.status()}",
        within_s=DELIVERY_S,
    )
    trial.await_everything(["d1"])
    assert trial.rig.received("d2") == []
    assert trial.status()["quarantined_total"] > 0
    assert trial.account()["set_aside"] > 0
    trial.rig.accept_everything()
    trial.await_everything()
    trial.await_healthy()
    until(lambda: not trial.account()["set_aside"], lambda: str(trial.account()))
    trial.check_received(in_order=False)


def kill(trial: Trial) -> None:
    """Every value on disk arrives after SIGKILL, including those that were sent and not confirmed."""
    trial.start()
    trial.await_everything()
    trial.proxy.is_swallowing = True
    swallowed = trial.read() + 10
    trial.await_scans(40)
    until(lambda: swallowed in counts_on_disk(trial.gateway.state), "a commit, which a busy disk delays")
    trial.gateway.kill()
    on_disk = dict.fromkeys(DEVICES, 0)
    for record in dump_journal(trial.gateway.state):
        for point, value, *_ in record.batch.rows():
            if point.tag == "count" and value is not None:
                on_disk[point.device] = max(on_disk[point.device], value)
    assert on_disk["d1"] > max(trial.rig.received("d1")), "nothing was waiting"
    trial.proxy.cut()
    trial.proxy.is_swallowing = False
    trial.gateway.start()
    for device, last in on_disk.items():
        trial.await_counts(device, [*range(1, last + 1), trial.read(device) + 1])
    trial.await_healthy()
    trial.check_received()


def restart(trial: Trial) -> None:
    """A reload that replaces the uplink loses nothing, and a clean stop leaves nothing to send twice."""
    trial.start(timeout="30s")
    trial.await_everything()
    assert trial.gateway.stop()[0] == 0
    before = {device: trial.read(device) for device in DEVICES}
    trial.gateway.start()
    trial.await_counts("d1", [trial.read() + 1])
    trial.check_received(may_repeat=False)
    trial.configure(backoff_max="300ms")
    assert "configuration applied" in trial.gateway.reload()
    for device, last in before.items():  # the response to the last request may have come after the stop
        trial.await_counts(device, [*range(1, last), *range(last + 1, trial.read(device) + 5)])
    trial.check_received()


def full_buffer(trial: Trial) -> None:
    """A full buffer drops only the oldest values and counts them, and the rest arrives."""
    trial.proxy.stop()
    trial.start(buffer={"max": "1MB"}, ballast=BALLAST)
    until(lambda: trial.status()["dropped_total"], "dropped records", within_s=DELIVERY_S)
    trial.plant.is_silent = True  # otherwise dropping would continue between the checks
    last = {device: trial.read(device) for device in DEVICES}
    trial.proxy.start()
    for device in DEVICES:
        trial.await_counts(device, range(last[device] - 20, last[device] + 1))
    missing = [set(range(1, last[device] + 1)).difference(trial.rig.received(device)) for device in DEVICES]
    with data_check():
        assert all(counts == set(range(1, len(counts) + 1)) for counts in missing), missing
        assert 0 < sum(map(len, missing)) <= trial.status()["dropped_total"]
        assert sum(map(len, missing)) <= trial.account()["dropped_by"]["buffer_full"]
    assert [loss["reason"] for loss in trial.gateway.get("/v1/losses").json["losses"]] == ["buffer_full"]
    trial.check_received()


def blocking_buffer(trial: Trial) -> None:
    """With `full: block`, reading pauses and resumes, and nothing is dropped."""
    trial.proxy.stop()
    trial.start(buffer={"max": "1MB", "full": "block"}, ballast=BALLAST)
    until(lambda: trial.gateway.get("/healthz").code == 503, "a full buffer", within_s=DELIVERY_S)
    trial.proxy.start()
    trial.await_scans(5)
    trial.plant.is_silent = True  # so that a rig need not decode the ballast as fast as it arrives
    for device in DEVICES:
        trial.await_counts(device, range(1, trial.read(device) + 1))
    assert trial.status()["dropped_total"] == 0
    trial.check_received()


LAWS: dict[str, Callable[[Trial], None]] = {
    law.__name__: law
    for law in (
        delivery, outage, refusal, hang, lost_response, partial_acceptance, kill, restart, full_buffer,
        blocking_buffer, accounting,
    )
}  # fmt: skip
# The other laws depend mostly on the engine that the batching uplinks share. CI checks them with HTTP.
SINK_LAWS = ("delivery", "refusal", "hang", "lost_response", "partial_acceptance")


def laws_of(kind: str) -> list[str]:
    """Return the laws that the `conformance` section of an uplink's `quality.yaml` does not exempt."""
    entries = yaml.safe_load((ROOT / "gateway/uplink" / kind / "quality.yaml").read_text()).get("conformance")
    exempt = {name for name, entry in (entries or {}).items() if entry["status"] == "exempt"}
    assert exempt <= LAWS.keys(), f"{kind}: found {exempt - LAWS.keys()}, expected one of {', '.join(LAWS)}"
    return [name for name in LAWS if name not in exempt]


def check_law(name: str, rig: Rig, folder: Path) -> None:
    """Check one law, and then that the gateway stops cleanly and has logged no traceback."""
    background = Background()
    try:
        trial = Trial(rig, folder, background)
        try:
            LAWS[name](trial)
            if trial.gateway.process is not None and name != "full_buffer":
                with data_check():
                    assert trial.account()["dropped"] == 0
            assert trial.gateway.process is None or trial.gateway.stop()[0] == 0
        finally:
            trial.gateway.kill()
    finally:
        background.close()
    no_tracebacks([trial.gateway])
