"""The overview, `gateway status`, `watch`, the review of a change and the alarms agree in every state."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable
from typing import NamedTuple
from unittest import mock

import msgspec
import pytest
import yaml

from gateway.change.baseline import Baseline
from gateway.change.evaluation import ChangeEvaluation
from gateway.change.snapshot import Probing
from gateway.cli.status import render, summarise_status
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.health.accounting import DropReason, ReceiverKind
from gateway.pipeline.flow.values.overrides import OUT_OF_SERVICE
from gateway.runtime.snapshots import Snapshots
from gateway.terminal.table import TableView
from tests.console.console_in_memory import Gateway, console, send_request
from tests.console.status_samples import MACHINE
from tests.runtime.virtual_site import VirtualSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

NOT_IMPLEMENTED = 0xFFFF
MORE_DEVICES = """\
  hall: {tags: {both: {expr: 'd1/count + d2/count'}, twice: {expr: '2 * both'}}}
  d3: {link: plc, unit: 3, tags: {power: {at: "hr:9", type: uint16, scan: slow, invalid: sunspec}}}
alarms: {own: true}
uplinks:"""


def make_site(folder):
    site = VirtualSite(folder, units=3, scan="5s")
    edit(site, "  d3: {link: plc, unit: 3, use: meter}\nuplinks:", MORE_DEVICES)
    edit(site, "    report:", "    match: [d1/*, d2/*]\n    report:")
    return site


def edit(site, old, new):
    file = site.config / "gateway.yaml"
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def disable(site):
    edit(site, "unit: 2,", "unit: 2, enabled: false,")


def reopen_slowly(site):
    disable(site)
    site.plant.network.is_reachable = False


def unplug(network):
    network.is_listening = False
    network.wire.close()


class State(NamedTuple):
    enter: Callable[[VirtualSite], object]
    verdict: str
    cause: str = ""
    page: str = ""
    neutral: dict[str, int] | None = None
    after_s: float = 70
    has_alarm: bool = True  # if the verdict is a fault


STATES = {
    "healthy": State(lambda _: None, "ok"),
    "disabled": State(disable, "ok", neutral={"disabled": 4}),
    "blocked": State(
        lambda site: site.gateway.hub.override({"d1/count": OUT_OF_SERVICE}), "ok", neutral={"blocked": 3}
    ),
    "starting": State(reopen_slowly, "starting", "link plc is reconnecting", "links/plc", after_s=0.5),
    "device dead": State(lambda site: site.plant.silent.add(2), "fault", "d2 does not respond", "devices/d2"),
    "link dead": State(lambda site: unplug(site.plant.network), "fault", "link plc is down", "links/plc"),
    "uplink down": State(
        lambda site: unplug(site.subscriber.network),
        "fault",
        "uplink broker is down",
        "uplinks/broker",
        after_s=320,
    ),
    "disk full": State(
        lambda site: setattr(site.disk, "is_full", True), "fault", "the journal is down", "#findings"
    ),
    "value lost": State(
        lambda site: site.plant.registers[3].update({9: NOT_IMPLEMENTED}),
        "fault",
        "d3/power has no good value",
        "tags/d3/power",
        has_alarm=False,
    ),
}


async def overview_headline(folder, status):
    responses = {"/status": status, "/machine": MACHINE, "/alarms/list": {"alarms": [], "count": 0}}
    app = console(folder)
    Gateway(lambda request: (200, responses.get(request.path))).connect_console(app)
    page = await send_request(app, "GET", "/", authorization="Bearer of-vera")
    return re.search(r"<h1.*</h1>", page.body.decode(), re.DOTALL)[0]


def test_an_uplink_that_has_just_been_cut_is_reconnecting(tmp_path):
    async def observe():
        site = make_site(tmp_path)
        async with site.running() as gateway:
            await asyncio.sleep(11)
            unplug(site.subscriber.network)
            await asyncio.sleep(5)
            return gateway.status.status()

    status = run(observe())
    assert status.attention.verdict == "starting"
    assert [item.state for item in status.components if item.id == "uplink/broker"] == ["starting"]
    assert "Uplink broker is reconnecting." in asyncio.run(overview_headline(tmp_path, status))
    text = "\n".join(map(str, render(summarise_status(status))))
    assert text.startswith("gw is reconnecting")
    assert "is starting" not in text


def test_another_fault_does_not_hide_an_uplink_that_has_just_been_cut(tmp_path):
    async def observe():
        site = make_site(tmp_path)
        async with site.running() as gateway:
            await asyncio.sleep(11)
            site.plant.registers[3].update({9: NOT_IMPLEMENTED})
            unplug(site.subscriber.network)
            await asyncio.sleep(15)
            return gateway.status.status()

    status = run(observe())
    assert status.attention.verdict == "fault"
    assert "Uplink broker is reconnecting." in asyncio.run(overview_headline(tmp_path, status))


def test_a_link_that_has_never_worked_is_starting(tmp_path):
    async def observe():
        site = make_site(tmp_path)
        site.plant.network.is_reachable = False
        async with site.running() as gateway:
            await asyncio.sleep(0.5)
            return gateway.status.status()

    first, second, *_ = map(str, render(summarise_status(run(observe()))))
    assert first.startswith("gw is starting")
    assert second.strip() == "link plc is starting"


@pytest.mark.parametrize("name", STATES)
def test_every_view_has_the_same_verdict(tmp_path, name):
    state = STATES[name]

    async def observe():
        site = make_site(tmp_path)
        async with site.running() as gateway:
            await asyncio.sleep(11)
            snapshots = Snapshots(gateway._ports, is_settled=lambda: True, run_in_thread=gateway._loading.run)
            before = Baseline.from_snapshot(await snapshots.capture(Probing.NONE))
            evaluation = ChangeEvaluation(before, healthy_s=0, unhealthy_max_s=600, now_s=0)
            state.enter(site)
            assert not await gateway._reloader.reload()
            await asyncio.sleep(state.after_s)
            review = evaluation.evaluate(state.after_s, await snapshots.capture(Probing.NONE))
            result = gateway.status.status(), gateway.status.points(0)(), review
            site.disk.is_full = False
            await asyncio.sleep(5)
        return result

    status, points, review = run(observe())
    attention, is_fault = status.attention, state.verdict == "fault"
    assert (attention.verdict, attention.headline.partition(";")[0]) == (state.verdict, state.cause)
    assert is_fault or not attention.faulty_tags
    assert "hall" not in attention.headline  # its tags only follow their inputs
    assert state.verdict != "ok" or attention.neutral_tags == (state.neutral or {})

    headline = asyncio.run(overview_headline(tmp_path, status)).lower()
    assert ("headline bad" in headline) == is_fault
    assert (f'<a href="{state.page}">{state.cause}.' if state.cause else "everything works") in headline

    first, second, *_ = map(str, render(summarise_status(status)))
    assert {"gw is ok": "ok", "gw is reconnecting": "starting"}.get(
        first.split("  ")[0], "fault"
    ) == state.verdict
    assert state.cause in second

    table = TableView()
    table.update(points=points, status=status, now_ns=0)
    header, banner, *_ = table.render(width=200, height=40).renderables
    assert (banner.plain.strip(), "red" in banner.style) == (attention.headline, is_fault)
    assert is_fault or not any("red" in span.style for span in header.spans)
    assert is_fault or all(point.quality == "good" or point.neutral for point in points.points)

    assert bool(review.reasons) == is_fault, review
    assert ("link plc is starting" in str(review.awaited)) == (state.verdict == "starting")

    assert bool(msgspec.to_builtins(status.services)["alarms"]["active"]) == (is_fault and state.has_alarm)


@pytest.mark.parametrize(
    ("markers", "neutral"), [("sunspec", {"not_implemented": 1}), ("[65535]", {}), ("[sunspec, 9]", {})]
)
def test_only_the_marker_of_sunspec_is_neutral(tmp_path, markers, neutral):
    async def main():
        site = make_site(tmp_path)
        edit(site, "sunspec", markers)
        site.plant.registers[3][9] = NOT_IMPLEMENTED
        async with site.running() as gateway:
            await asyncio.sleep(11)
            status = gateway.status.status()
            assert (status.attention.neutral_tags, status.points.bad) == (neutral, 1)
            assert status.attention.verdict == ("ok" if neutral else "fault")

    run(main())


@pytest.mark.parametrize(
    ("keys", "neutral"),
    [("unmeasured: true", {"not_measured_now": 1}), ("unmeasured: true, expr: value / 2", {})],
)
def test_a_value_that_is_not_measured_now_is_bad_but_neutral(tmp_path, keys, neutral):
    async def main():
        site = make_site(tmp_path)
        edit(site, "sunspec", f"[65535], {keys}")
        async with site.running() as gateway:
            await asyncio.sleep(11)
            assert gateway.status.status().points.bad == 0
            site.plant.registers[3][9] = NOT_IMPLEMENTED
            await asyncio.sleep(11)
            status = gateway.status.status()
            assert (status.attention.neutral_tags, status.points.bad) == (neutral, 1)
            assert status.attention.verdict == ("ok" if neutral else "fault")
            unplug(site.plant.network)
            await asyncio.sleep(60)
            assert gateway.status.status().attention.neutral_tags == {}

    run(main())


SLOW_MAP = """\
map:
  driver: modbus
  maker: Acme
  model: Slow
  sources: [{title: List, address: "https://acme.example"}]
  checked: one source
  settings: {unit: 3}
  link_settings: {timeout: 10ms, gap: 50ms, no_such_key: 1}
template: {tags: {power: {at: "hr:9", type: uint16}}}
"""


def test_a_device_that_fails_is_told_which_settings_differ_from_its_map(tmp_path):
    async def main():
        site = make_site(tmp_path)
        respond = site.plant.respond
        site.plant.respond = lambda unit, pdu: b"\x83\x0b" if unit == 9 else respond(unit, pdu)  # no response
        (site.config / "maps").mkdir()
        (site.config / "maps/acme.yaml").write_text(SLOW_MAP)
        edit(
            site,
            "  hall:",
            "  d4: {link: plc, unit: 9, use: acme}\n  d5: {link: plc, unit: 1, use: acme}\n  hall:",
        )
        async with site.running() as gateway:
            await asyncio.sleep(60)
            (link,) = gateway.status.status().links
            reasons = {device.name: device.reason for device in link.devices}
            assert reasons["d4"].endswith(
                "the usual ones of acme: unit is 9 instead of 3, the link's gap is 0s instead of 50ms"
            )
            assert reasons["d5"] == ""
            assert "unit is 9 instead of 3" in health_of(gateway)

    run(main())


def health_of(gateway):
    return str(gateway.status.status().health)


def test_a_link_whose_only_device_fails_is_told_which_settings_differ(tmp_path):
    async def main():
        site = make_site(tmp_path)
        site.plant.respond = lambda unit, pdu: b"\x83\x0b"  # no response
        (site.config / "maps").mkdir()
        (site.config / "maps/acme.yaml").write_text(SLOW_MAP)
        path = site.config / "gateway.yaml"
        config = yaml.safe_load(path.read_text())
        config = {key: config[key] for key in ("version", "gateway", "links")}
        path.write_text(json.dumps(config | {"devices": {"d4": {"link": "plc", "unit": 9, "use": "acme"}}}))
        async with site.running() as gateway:
            await asyncio.sleep(60)
            (link,) = gateway.status.status().links
            assert (link.state, link.reason.count("unit is 9 instead of 3")) == ("down", 1)
            assert "unit is 9 instead of 3" in health_of(gateway)

    run(main())


@pytest.mark.parametrize(
    ("after_s", "quality", "native", "verdict"),
    [
        (11, q.BAD | q.NOT_YET_READ, None, "ok"),
        (41, q.BAD | q.NOT_YET_READ, None, "fault"),  # overdue
        (11, q.BAD | q.NOT_YET_READ, 0x02, "fault"),  # DNP3's RESTART
        (11, q.BAD | q.BLOCKED, None, "fault"),
        (11, q.DISABLED, None, "fault"),
        (11, q.UNCERTAIN | q.SUBSTITUTED, None, "fault"),
        (11, q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED, None, "ok"),
    ],
)
def test_a_quality_that_comes_from_the_device(tmp_path, after_s, quality, native, verdict):
    async def main():
        site = make_site(tmp_path)
        async with site.running() as gateway:
            await asyncio.sleep(after_s)
            layout, _ = gateway.hub.image.place("d3", "power")
            times = {"received_ns": site.clock.wall_ns(), "monotonic_ns": site.clock.monotonic_ns()}
            values = (None if q.is_bad(quality) else 1,)
            gateway.hub.put(Batch(layout=layout, values=values, quality=quality, native=native, **times))
            assert gateway.status.status().attention.verdict == verdict

    run(main())


def test_a_span_without_values_is_no_fault_once_the_device_is_back(tmp_path):
    async def main():
        site = make_site(tmp_path)
        edit(site, "'d1/count + d2/count'", "mean(d2/count), every: 5m")
        site.plant.silent.add(2)
        async with site.running() as gateway:
            await asyncio.sleep(620 - site.clock.wall_ns() / 1e9 % 300)
            assert gateway.status.status().attention.verdict == "fault"
            site.plant.silent.clear()
            await asyncio.sleep(200)
            status = gateway.status.status()
            assert (status.points.bad, status.attention.headline) == (2, "")
            assert status.attention.neutral_tags == {"not_read_yet": 2}

    run(main())


def test_a_calculation_that_fails_by_itself_is_a_cause(tmp_path):
    async def main():
        site = make_site(tmp_path)
        edit(site, "2 * both", "1 / (both - both)")
        async with site.running() as gateway:
            await asyncio.sleep(11)
            assert gateway.status.status().attention.headline == "hall/twice has no good value"

    run(main())


def test_a_snapshot_judges_components_and_tags_by_one_sample(tmp_path):
    async def main():
        async with make_site(tmp_path).running() as gateway:
            await asyncio.sleep(11)

            async def run_now(work):
                return work()

            snapshots = Snapshots(gateway._ports, is_settled=lambda: True, run_in_thread=run_now)
            model = gateway.status.model
            with mock.patch.object(model, "report", wraps=model.report) as report:
                await snapshots.capture(Probing.NONE)
            assert report.call_count == 1

    run(main())


def test_an_acknowledged_loss_leaves_the_headline_even_on_a_full_disk(tmp_path):
    async def main():
        site = make_site(tmp_path)
        async with site.running() as gateway:

            def texts():
                causes = gateway.status.status().attention.causes
                return [cause.text for cause in causes if cause.name == "losses"]

            await asyncio.sleep(1)
            gateway._losses.add(ReceiverKind.RULE, "broker", DropReason.DAMAGED, 1)
            await asyncio.sleep(5)
            site.disk.is_full = True
            seen = [texts()]
            await gateway._losses.acknowledge(by="ann")
            await asyncio.sleep(5)
            seen.append(texts())
            site.disk.is_full = False
            await asyncio.sleep(5)
            assert [*seen, texts()] == [["data was lost"], ["the list of data losses cannot be saved"], []]

    run(main())
