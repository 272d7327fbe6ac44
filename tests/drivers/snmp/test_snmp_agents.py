"""Small and faulty agents, fallback objects, walks and browsing, in virtual time."""

import asyncio
import contextlib
import random
from functools import partial

import pytest

from drivers.snmp.browse import SnmpBrowser
from drivers.snmp.walking import Walk
from drivers.snmp.wire import syntax
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.contracts.browse import BrowseQuery, BrowseTarget
from gateway.core.driver import LinkState
from gateway.core.encoding import ber
from gateway.core.errors import LinkError
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.http.http_rig import in_virtual_time, reasons
from tests.drivers.snmp.snmp_rig import (
    BASE,
    UPTIME,
    client_of,
    configuration,
    loop_clock,
    polling,
    save,
    serving_agent,
)
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

TEN = {f"{BASE}.{n}.0": 100 + n for n in range(10)}
TEN_TAGS = {"d": {"tags": {f"t{n}": {"at": oid} for n, oid in enumerate(TEN)}}}
NAMES = [ber.encode_oid(oid) for oid in TEN]
GOOD = [(value, q.GOOD) for value in TEN.values()]
QUALITIES = {"genErr": q.DEVICE_FAILURE, "noSuchName": q.NO_SUCH_ADDRESS, "silence": q.COMM_LOST}


def misbehave(agent, faults, size, beyond, names):
    """Replace `Agent.get`. `faults` are by object, and `beyond` applies to more than `size` objects."""
    fault = beyond if len(names) > size else next((faults[name] for name in names if name in faults), None)
    if fault == "silence":
        raise ValueError("the agent discards this request")
    if status := {"tooBig": 1, "noSuchName": 2, "genErr": 5}.get(fault):
        return status, [(name, b"\2\1\0") for name in names]  # placeholders that look like values
    return 0, [(name, agent.objects.get(name, b"\x80\0")) for name in names[:size]]


def last_ten(disk):
    return [disk.last(f"d/t{n}") for n in range(10)]


@seeds(8, of=25)
def test_every_object_that_can_be_read_alone_is_read_and_no_other(tmp_path, seed):
    rng = random.Random(seed)
    faults = {name: rng.choice(list(QUALITIES)) for name in rng.sample([*NAMES, UPTIME], rng.randint(0, 5))}
    size, beyond = rng.choice([1, 1, 3, 20]), rng.choice([*QUALITIES, "tooBig", "truncation"])
    link = {"max_objects": rng.choice([1, 4, 20]), "version": rng.choice([1, "2c"])}

    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS, **link) as (agent, disk, report):
            agent.get = partial(misbehave, agent, faults, size, beyond)
            await asyncio.sleep(120 if faults.get(UPTIME) == "silence" else 40)
            assert last_ten(disk) == [
                (None, q.BAD | QUALITIES[faults[name]]) if name in faults else good
                for name, good in zip(NAMES, GOOD, strict=True)
            ]
            assert report().state is LinkState.UP
            faults.clear()
            await asyncio.sleep(40)
            assert last_ten(disk) == GOOD
            for n in range(10):
                assert {value for value, _ in disk.history(f"d/t{n}")} <= {None, 100 + n}

    in_virtual_time(main)


def test_no_such_name_is_remembered_but_does_not_revive_a_dead_link(tmp_path):
    async def main():
        async with polling(tmp_path, dict(list(TEN.items())[1:]), TEN_TAGS, version=1) as (
            agent,
            disk,
            report,
        ):
            agent.requests.clear()
            await asyncio.sleep(5)
            assert last_ten(disk) == [(None, q.BAD | q.NO_SUCH_ADDRESS), *GOOD[1:]]
            assert len(agent.requests) == 5
            assert not any(UPTIME in request for request in agent.requests)
            agent.is_silent = True
            await asyncio.sleep(7)
            for _ in range(20):
                await asyncio.sleep(1)
                assert (report().state, set(last_ten(disk))) == (
                    LinkState.DOWN,
                    {(None, q.BAD | q.COMM_LOST)},
                )

    in_virtual_time(main)


def test_a_silent_object_takes_a_small_share_of_the_time(tmp_path):
    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS) as (agent, disk, report):
            agent.ignored = f"{BASE}.3.0"
            await asyncio.sleep(100)
            assert set(disk.history("d/t4")) == {GOOD[4]}
            assert len(disk.history("d/t4")) > 80
            assert reasons(report())["d"].startswith(f"t3 at {BASE}.3.0: the agent responds, but")

    in_virtual_time(main)


def test_a_short_outage_is_not_a_size_limit(tmp_path):
    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS) as (agent, disk, report):
            agent.is_silent = True
            await asyncio.sleep(3.5)
            agent.repair()
            await asyncio.sleep(5)
            assert (report().wire.timeouts, set(disk.history("d/t0"))) == (2, {GOOD[0]})
            assert all(name in agent.requests[-1] for name in NAMES)

    in_virtual_time(main)


@pytest.mark.parametrize(("version", "size"), [(1, 20), ("2c", 20), ("2c", 1)])
def test_if_mib_follows_a_32_bit_counter_across_its_wrap(tmp_path, version, size):
    narrow, wide = "1.3.6.1.2.1.2.2.1.10.7", "1.3.6.1.2.1.31.1.1.1.6.7"
    objects = {"1.3.6.1.2.1.2.2.1.2.7": ber.encode(ber.OCTETS, b"eth0")}

    async def main():
        devices = {"p": {"use": "if-mib", "index": 7}}
        async with polling(tmp_path, objects, devices, version=version) as (agent, disk, report):
            agent.objects_max = size
            for second in range(80):
                agent.put(narrow, ber.encode(syntax.COUNTER32, (1 + 1000 * (second - 75)) % 2**32))
                await asyncio.sleep(1)
            assert [value for value, _ in disk.history("p/in-rate")[-10:]] == pytest.approx([1000] * 10, 0.01)
            assert set(disk.history("p/name")) == {("eth0", q.GOOD)}
            assert report.driver.client.size == size
            if version != 1:  # the change of counter is no increase
                agent.put(wide, ber.encode(syntax.COUNTER64, 2**40))
                await asyncio.sleep(1)
                assert disk.last("p/in-rate") == (None, q.BAD | q.NOT_YET_READ)

    in_virtual_time(main)


def test_a_32_bit_fallback_that_could_wrap_between_scans_has_no_rate(tmp_path):
    tag = {"at": f"{BASE}.1.0", "type": "counter64", "rate": "30s", "fallback": f"{BASE}.2.0"}

    async def main():
        objects = {f"{BASE}.2.0": ber.encode(syntax.COUNTER32, 5)}
        async with polling(tmp_path, objects, {"d": {"tags": {"t": tag}}}, scan="1m") as (_, disk, report):
            await asyncio.sleep(250)
            assert set(disk.history("d/t")) == {(None, q.BAD | q.NOT_YET_READ)}
            assert "check the scan period" in reasons(report())["d"]

    in_virtual_time(main)


def test_a_site_may_point_a_tag_of_a_map_at_its_fallback(tmp_path):
    voltage, load = "1.3.6.1.2.1.33.1.3.3.1.3.0", "1.3.6.1.2.1.33.1.4.4.1.5.0"
    device = {"use": "ups-mib", "tags": {"input-voltage": {"at": voltage}, "output-load": {"at": load}}}

    async def main():
        async with polling(tmp_path, {voltage: 228}, {"d": device}) as (_, disk, _):
            assert disk.last("d/input-voltage") == (228, q.GOOD)
            assert disk.last("d/output-load") == (None, q.BAD | q.NO_SUCH_ADDRESS)

    in_virtual_time(main)


def test_a_size_limit_is_logged_and_expires(tmp_path, caplog):
    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS, scan="10m") as (agent, _, _):
            agent.objects_max = 5
            await asyncio.sleep(600)
            agent.repair()
            agent.requests.clear()
            await asyncio.sleep(600)
            assert len(agent.requests) == 3
            await asyncio.sleep(3600)
            assert all(name in agent.requests[-1] for name in NAMES)

    with caplog.at_level("INFO", "gateway.link"):
        in_virtual_time(main)
    assert [record.max_objects for record in caplog.records if "smaller" in record.message] == [4]


def test_a_named_read_requests_only_its_tag(tmp_path):
    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS, scan="1m") as (agent, disk, report):
            agent.put(f"{BASE}.4.0", 7)
            report.driver.read_named("d", ["t4"])
            await asyncio.sleep(1)
            assert disk.last("d/t4") == (7, q.GOOD)
            assert [name for name in NAMES if name in agent.requests[-1]] == [NAMES[4]]

    in_virtual_time(main)


def test_a_walk_falls_back_to_get_next_and_detects_a_loop():
    async def main():
        async with serving_agent(TEN) as (agent, port):
            with contextlib.closing(client_of(port, {})) as client:
                agent.edit = lambda response: response if len(response) < 80 else b""
                assert {oid: value async for oid, value, _ in Walk(client, BASE)} == TEN
                assert client.session.timeouts == 1
                agent.edit = lambda response: response.replace(NAMES[5], NAMES[2])
                walk = Walk(client, BASE)
                assert len(await walk.advance()) == 5
                with pytest.raises(LinkError, match=f"after {BASE}.4.0: .* again"):
                    await walk.advance()

    in_virtual_time(main)


def test_browsing_offers_tags_that_read_the_shown_values(tmp_path):
    objects = {
        f"{BASE}.0.0": 5,
        f"{BASE}.1.0": ber.encode(syntax.COUNTER64, 2**63),
        f"{BASE}.2.0": ber.encode(ber.OCTETS, bytes.fromhex("07c8051a0d1e0f002d0400")),
        f"{BASE}.3.0": ber.encode(ber.OCTETS, b"Rack A"),
        f"{BASE}.4.0": b"\2\0",
    }
    query = partial(BrowseQuery, parameters={"subtree": "1.3.6.1.4.1"})

    async def main():
        async with serving_agent(objects) as (agent, port):
            site = load(save(tmp_path, configuration(port, TEN_TAGS)), kinds())
            link, device = site.links["agent"], site.devices["d"]
            browser = SnmpBrowser(
                BrowseTarget(link=link, device=device, live=None, clock=loop_clock(), state=tmp_path)
            )
            *nodes, broken = (await browser.page(query())).nodes
            agent.put(f"{BASE}.3.0", ber.encode(ber.OCTETS, b"Rack B"))
            (rack,) = (await browser.page(query(text="rack"))).nodes
            await browser.close()
        assert (rack.candidates[0].value, rack.candidates[0].configured) == ("Rack B", "t3")
        assert broken.problem == "the agent returns an empty number"
        offers = [node.candidates[0] for node in nodes]
        assert [offer.value for offer in offers] == [5, 2**63, "1992-05-26T17:30:15Z", "Rack A"]
        assert [offer.keys.get("native") for offer in offers] == [None, True, True, None]
        tags = {offer.name: offer.keys for offer in offers}
        async with polling(tmp_path, objects, {"d": {"tags": tags}}) as (_, disk, _):
            assert [disk.last(f"d/{name}")[0] for name in tags] == [offer.value for offer in offers]

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("keys", "value"),
    [
        ({"unit": "volt"}, 228),
        ({"at": "1.3.6.1.2.1.33.1.3.3.1.3.1"}, 228),
        ({"at": "1.3.6.1.2.1.33.1.3.3.1.3.3"}, None),
        ({"at": "1.3.6.1.2.1.33.1.3.3.1.3.3", "fallback": f"{BASE}.0.0"}, 100),
    ],
)
def test_a_fallback_is_inherited_only_with_its_address(tmp_path, keys, value):
    devices = {"d": {"use": "ups-mib", "tags": {"input-voltage": keys}}, "e": {"use": "ups-mib"}}

    async def main():
        async with polling(tmp_path, TEN | {"1.3.6.1.2.1.33.1.3.3.1.3.0": 228}, devices) as (_, disk, _):
            assert [disk.last(f"{name}/input-voltage")[0] for name in devices] == [value, 228]

    in_virtual_time(main)


@pytest.mark.parametrize("size", [1, 20])
@pytest.mark.parametrize("speed", [10**8, 10**9, 10**10, 10**11])
def test_the_rate_of_a_32_bit_fallback_is_right_or_bad(tmp_path, speed, size):
    counter, traffic = "1.3.6.1.2.1.2.2.1.10.7", speed * 36 // 100
    objects = {"1.3.6.1.2.1.2.2.1.5.7": ber.encode(syntax.GAUGE32, min(speed, 2**32 - 1))}

    async def main():
        devices = {"p": {"use": "if-mib", "index": 7}}
        async with polling(tmp_path, objects, devices, scan="10s", max_objects=size) as (agent, disk, _):
            for scan in range(8):
                agent.put(counter, ber.encode(syntax.COUNTER32, (1 + scan * 10 * traffic // 8) % 2**32))
                await asyncio.sleep(10)
            right = pytest.approx(traffic / 8, 0.01), q.GOOD
            assert disk.last("p/in-rate") == (right if speed <= 10**9 else (None, q.BAD | q.CONFIG_FAULT))

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("speed", "scan_s", "is_known"),
    [(10**8, 60, True), (10**9, 10, True), (10**9, 60, False), (10**10, 10, False)],
)
def test_the_rate_of_a_32_bit_counter_of_octets_is_right_or_bad(tmp_path, speed, scan_s, is_known):
    counter, octets_per_s = "1.3.6.1.2.1.2.2.1.16.7", speed * 6 // 80
    objects = {"1.3.6.1.2.1.2.2.1.5.7": ber.encode(syntax.GAUGE32, min(speed, 2**32 - 1))}

    async def main():
        devices = {"p": {"tags": {"out": {"at": counter, "type": "counter32", "rate": "30s"}}}}
        async with polling(tmp_path, objects, devices, scan=f"{scan_s}s") as (agent, disk, _):
            for scan in range(8):
                agent.put(counter, ber.encode(syntax.COUNTER32, (1 + scan * scan_s * octets_per_s) % 2**32))
                await asyncio.sleep(scan_s)
            assert disk.last("p/out")[0] == (pytest.approx(octets_per_s, 0.01) if is_known else None)

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("kind", "raw", "entry"),
    [("float", b"N/A\0", "N/A"), ("float", b"-99.9", "-99.9"), ("int", -1, "-1"), ("string", b"N/A ", "N/A"),
     ("string", b"-1", -1)],
)  # fmt: skip
def test_invalid_applies_to_numbers_and_texts(tmp_path, kind, raw, entry):
    oid = f"{BASE}.0.0"
    devices = {"d": {"tags": {"t": {"at": oid, "type": kind, "invalid": [entry]}}}}

    async def main():
        objects = {oid: raw if isinstance(raw, int) else ber.encode(ber.OCTETS, raw)}
        async with polling(tmp_path, objects, devices) as (agent, disk, _):
            assert disk.last("d/t") == (None, q.BAD | q.INVALID)
            agent.put(oid, ber.encode(ber.OCTETS, b"5"))
            await asyncio.sleep(1)
            assert disk.last("d/t")[1] == q.GOOD

    in_virtual_time(main)


def test_a_walk_accepts_unsorted_rows_and_survives_a_faulty_get_bulk():
    def swap_rows(response):
        return NAMES[2].join(part.replace(NAMES[2], NAMES[5]) for part in response.split(NAMES[5]))

    def repeat_in_bulk(response):
        return response.replace(NAMES[1], NAMES[0]) if len(response) > 80 else response

    async def main():
        async with serving_agent(TEN) as (agent, port):
            with contextlib.closing(client_of(port, {})) as client:
                for agent.edit in (swap_rows, repeat_in_bulk):
                    assert sorted([oid async for oid, _, _ in Walk(client, BASE)]) == list(TEN)

    in_virtual_time(main)


@reaches("drivers.snmp.walking.OBJECTS_MAX")
def test_a_walk_is_limited(monkeypatch):
    async def main():
        async with serving_agent(TEN) as (_, port):
            with contextlib.closing(client_of(port, {})) as client:
                walk = Walk(client, BASE)
                assert len(await walk.advance()) == 4
                with pytest.raises(LinkError, match="more than 4 objects"):
                    await walk.advance()

    monkeypatch.setattr("drivers.snmp.walking.OBJECTS_MAX", 4)
    in_virtual_time(main)


def test_a_site_may_change_the_type_of_a_maps_tag(tmp_path):
    tags = {
        "input-frequency": {"expr": "value > 45", "result": "bool"},
        "output-frequency": {"type": "float"},
        "battery-temperature": {"type": "hex"},
    }
    site = load(save(tmp_path, configuration(161, {"d": {"use": "ups-mib", "tags": tags}})), kinds())
    assert [bool(site.devices["d"].tags[name].model.range) for name in tags] == [False, True, False]


@pytest.mark.parametrize(("low", "has_range"), [(200, True), (995, False), ({"limit": 2000}, False)])
def test_a_maps_range_does_not_invalidate_a_sites_alarm(tmp_path, low, has_range):
    tags = {"input-voltage": {"alarm": {"low": low, "deadband": 5}}}
    site = load(save(tmp_path, configuration(161, {"d": {"use": "ups-mib", "tags": tags}})), kinds())
    assert bool(site.devices["d"].tags["input-voltage"].model.range) == has_range
