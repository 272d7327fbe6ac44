"""Overrides, totals, windows, alarms and stored values of a whole gateway, when names and units change."""

import asyncio
import json

import pytest

from gateway.change.packed import unpack
from gateway.config.load import load
from gateway.core.alarms import Alarms
from gateway.core.changes.change_plan import Change
from gateway.features.alarms.removal import consequences
from gateway.fleet.locations import Locations
from gateway.pipeline.plan.changes.change_facts import describe
from gateway.pipeline.plan.changes.holds import Holds
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.change_owners import owners
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

A = {"at": "hr:0", "type": "uint16", "unit": "W", "write": {}, "alarm": {"high": 4000}}
B = A | {"at": "hr:1"}
IN_KW = A | {"unit": "kW", "scale": 0.001}


class Plc(asyncio.Protocol):
    """Responds to reads with 5000 times the unit number in every register."""

    def connection_made(self, transport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        size = 2 * data[11]
        self.transport.write(
            data[:4] + bytes([0, 3 + size, data[6], 3, size]) + (5000 * data[6]).to_bytes(2) * data[11]
        )


def device(*, uid=None, host="127.0.0.1:5020", **tags):
    return {"host": host, "unit": 1, "tags": tags} | ({"uid": uid} if uid else {})


def calculated(source):
    return {
        "total": {"expr": f"prev + {source} * dt / 3600", "start": 0, "unit": "Wh"},
        "count": {"expr": f"count({source})", "every": "month", "so_far": True},
        "peak": {"expr": f"max({source} * 1)", "every": "month", "so_far": True},
        "odd": {"expr": f"outlier({source})"},
    }


class ReconfiguredGateway:
    """Applies each configuration either by a reload or while the gateway is stopped."""

    def __init__(self, folder, how) -> None:
        self.machine, self.how = Machine(1, folder), how
        self.sections = {}

    @property
    def core(self):
        return self.machine.gateway._core

    def write(self, **devices) -> None:
        site = {"version": 1, "gateway": {"name": "gw"}, "devices": devices, **self.sections}
        if any("link" in entry for entry in devices.values()):
            site["links"] = {"memory": {"driver": "memory"}}
        self.machine.configure(json.dumps(site))

    async def use(self, seconds=12, **devices) -> None:
        self.write(**devices)
        if self.machine.is_running and self.how == "restart":
            assert await self.machine.stop() == 0
        assert not await (self.machine.reload() if self.machine.is_running else self.machine.start())
        await asyncio.sleep(seconds)

    async def plan(self, **devices):
        self.write(**devices)
        gateway = self.machine.gateway
        change = Change(
            unpack(describe(gateway.compiled)),
            unpack(describe(compile_site(load(self.machine.config, kinds())))),
        )
        plan = [item for _, owner in owners(self.core, gateway._ports, Holds()) for item in owner(change)]
        return {item.subject: item.items for item in (*plan, *await consequences(gateway._ports, change))}

    async def override(self, name, action) -> None:
        assert (await self.machine.request("PUT", f"/v1/interventions/{name}?do={action}")).status == 200

    async def release(self, name) -> int:
        return (await self.machine.request("DELETE", f"/v1/interventions/{name}")).status

    async def silence(self, name) -> None:
        alarms = self.machine.gateway._ports.service(Alarms)
        assert not await self.machine.call(lambda: alarms.acknowledge(f"{name}:high", by="anna"))
        assert not await self.machine.call(lambda: alarms.take_out_of_service(f"{name}:high", by="anna"))

    def alarm(self, name):
        state = self.machine.gateway._ports.service(Alarms).find(f"{name}:high")
        assert state.is_active
        return state.is_acknowledged, state.is_out_of_service

    def value(self, name):
        return self.core.read(*name.split("/")).value

    def held(self):
        names = [point.name for layout in self.machine.gateway.compiled.layouts for point in layout.points]
        return set(filter(self.core.overrides.rejection_reason, names))


def scenario(*ways):
    def decorate(story):
        @pytest.mark.parametrize("how", ways or ("reload", "restart"))
        def test(tmp_path, how):
            async def main():
                plant = ReconfiguredGateway(tmp_path, how)
                await asyncio.get_running_loop().create_server(Plc, HOST, 5020)
                try:
                    await story(plant)
                finally:
                    assert await plant.machine.stop() == 0

            run(main())

        return test

    return decorate


@scenario()
async def test_overrides_and_alarms_follow_a_swap_with_uids(plant):
    await plant.use(d=device(a=A, b=B))
    await plant.override("d/a", "inhibit")
    await plant.override("d/a", "substitute&value=4500")
    await plant.silence("d/a")
    await plant.use(d=device(b=A | {"uid": "a"}, a=B | {"uid": "b"}))
    assert (plant.held(), plant.value("d/b"), plant.value("d/a")) == ({"d/b"}, 4500, 5000)
    assert (plant.alarm("d/b"), plant.alarm("d/a")) == ((True, True), (False, False))
    assert await plant.release("d/b") == 200
    await plant.use(d=device(a=A, b=B))
    assert (plant.held(), plant.alarm("d/a"), plant.alarm("d/b")) == (set(), (True, True), (False, False))


@scenario()
async def test_swap_by_hand_holds_both_outputs_and_silences_nothing(plant):
    await plant.use(d=device(a=A, b=B))
    await plant.override("d/a", "inhibit")
    await plant.silence("d/a")
    await plant.use(d=device(b=A, a=B))
    assert plant.held() == {"d/a", "d/b"}
    assert plant.alarm("d/a") == plant.alarm("d/b") == (False, False)
    await plant.use(d=device(a=A, b=B))
    assert plant.held() == {"d/a"}


@scenario()
async def test_block_holds_after_a_new_host_and_a_rename_by_hand(plant):
    await plant.use(d=device(a=A, b=B, host="127.0.0.1:5021"))
    await plant.override("d/a", "block")
    await plant.use(d=device(a=A, b=B))
    await plant.use(e=device(x=A, b=B))
    assert (plant.held(), plant.value("e/x")) == ({"e/x"}, None)
    assert await plant.release("e/x") == 200
    assert (plant.held(), plant.value("e/x")) == (set(), 5000)


@scenario("reload")
async def test_inhibit_of_a_bit_holds_for_its_register_but_not_for_other_bits(plant):
    bit = {"at": "hr:0", "bit": 0, "write": {}}
    await plant.use(d=device(word=A, x=bit, y=bit | {"bit": 1}) | {"bit_write": "mask"})
    await plant.override("d/x", "inhibit")
    assert plant.held() == {"d/x", "d/word"}
    assert await plant.release("d/word") == 409


@scenario()
async def test_calculations_continue_after_renames(plant):
    await plant.use(60, d=device(a=A, **calculated("a")))
    for name, entry in (
        ("e", device(uid="d", x=A | {"uid": "a"}, **calculated("x"))),
        ("e", device(uid="d", by_hand=A, **calculated("by_hand"))),
        ("d", device(a=A, **calculated("a"))),
    ):
        assert not {"totals", "open windows", "detectors"} & set(await plant.plan(**{name: entry}))
        await plant.use(**{name: entry})
    assert 120 < plant.value("d/total") < 140
    assert 85 < plant.value("d/count") < 105


@scenario()
async def test_state_without_an_owner_is_found_again(plant):
    tags = {"a": A, **calculated("a")}
    await plant.use(60, d=device(**tags))
    await plant.silence("d/a")
    await plant.use(60, e=device(**tags))
    assert plant.core.ownerless.identities("totals and detectors") == {"d/total", "d/odd"}
    assert plant.core.ownerless.identities("open windows") == {"d/count", "d/peak"}
    assert plant.core.ownerless.identities("alarm states") == {"d/a"}
    assert plant.alarm("e/a") == (False, False)
    await plant.use(e=device(uid="d", **tags))
    assert 175 < plant.value("e/total") < 190, "includes what was counted in between"
    assert plant.value("e/count") > 60
    assert plant.alarm("e/a") == (False, True)


@scenario()
async def test_state_outlasts_a_configuration_without_calculations_and_alarms(plant):
    await plant.use(60, d=device(a=A, **calculated("a")))
    await plant.silence("d/a")
    await plant.use(70, d=device(other={"at": "hr:9", "type": "uint16"}))
    await plant.use(d=device(a=A, **calculated("a")))
    assert plant.value("d/total") > 90
    assert plant.value("d/count") > 60
    assert plant.alarm("d/a") == (True, True)


@scenario("reload")
async def test_changed_window_is_kept_only_on_probation(plant):
    original, changed = device(a=A, b=B, **calculated("a")), device(a=A, b=B, **calculated("b"))
    await plant.use(60, d=original)
    plant.core.probation.begin()
    await plant.use(0, d=changed)
    await plant.use(d=original)
    plant.core.probation.end()
    assert min(plant.value("d/total"), plant.value("d/count")) > 60
    await plant.use(d=changed)
    await plant.use(d=original)
    assert plant.value("d/count") < 20 < 60 < plant.value("d/total")


@scenario()
async def test_units_are_not_mixed(plant):
    tags = calculated("a")
    await plant.use(60, d=device(a=A, b=B, **tags))
    await plant.override("d/b", "substitute&value=2000")
    tags["total"]["unit"] = "kWh"
    await plant.use(d=device(a=IN_KW, b=IN_KW | {"at": "hr:1"}, **tags))
    assert (plant.value("d/peak"), plant.value("d/b")) == (5, 2)
    assert plant.value("d/total") == pytest.approx(0.1, rel=0.1)


@scenario()
async def test_stored_value_follows_its_identity_and_keeps_its_unit(plant):
    tag = {"type": "float", "unit": "W", "write": {}}
    await plant.use(1, d={"link": "memory", "tags": {"a": tag}})
    await plant.machine.call(lambda: plant.core.commands.command("d", "a", 7.0, issuer="test"))
    assert (await plant.plan(d={"link": "memory", "tags": {"b": tag}}))["stored values"] == (
        "d/a: loses its tag",
    )
    for keys, expected in (({}, None), ({"uid": "a"}, 7), ({"uid": "a", "unit": "kW"}, None)):
        await plant.use(1, d={"link": "memory", "tags": {"b": tag | keys}})
        assert plant.value("d/b") == expected


@scenario("reload")
async def test_plan_names_limits_totals_overrides_and_alarms(plant):
    await plant.use(d=device(a=A, **calculated("a")))
    await plant.override("d/a", "inhibit")
    assert not await plant.plan(d=device(a=A, **calculated("a")))
    plan = await plant.plan(d=device(a=IN_KW, **calculated("a")))
    assert plan["limits"] == ("d/a: alarm high 4000 W becomes 4000 kW",)
    assert plan["totals"] == ("d/total: an input changes from W to kW",)
    assert (plan["open windows"], plan["detectors"]) == (("d/peak",), ("d/odd",))
    plan = await plant.plan(e=device(a=A, **calculated("a")))
    assert plan["overrides"] == ("d/a (inhibited): holds for e/a, which has its address",)
    assert (plan["totals"], plan["alarms"]) == (("d/total",), ("d/a:high (active, unacknowledged)",))


@scenario()
async def test_history_refills_a_window_in_the_new_unit(plant):
    plant.sections = {"journal": {"history": {"keep": "1d"}}}
    area = {"expr": "total(a)", "every": "month", "so_far": True}
    await plant.use(60, d=device(a=A, area=area))
    in_watts = plant.value("d/area")
    await plant.use(30, d=device(a=IN_KW, area=area))
    assert plant.value("d/area") == pytest.approx(1.5 * in_watts / 1000, rel=0.15)


@scenario("restart")
async def test_unreadable_overrides_hold_everything_until_all_are_released(plant):
    await plant.use(d=device(a=A))
    (plant.machine.state / "interventions").write_text("damaged")
    await plant.use(d=device(a=A))
    assert plant.held() == {"d/a"}
    assert "gateway release --all" in plant.core.overrides.health().warnings[0]
    assert await plant.release("*/*") == 200
    assert not plant.held()
    assert not plant.core.overrides.health().warnings


@scenario("restart")
async def test_release_is_not_recommended_for_overrides_of_a_newer_format(plant):
    await plant.use(1, d=device(a=A))
    await plant.override("d/a", "inhibit")
    (plant.machine.state / "interventions.format").write_text("9\n")
    await plant.use(1, d=device(a=A))
    overrides = plant.core.overrides
    for text in (overrides.health().warnings[0], overrides.rejection_reason("d/a")):
        assert "start that release again" in text
        assert "release --all" not in text
    assert await plant.release("*/*") == 503
    assert plant.held() == {"d/a"}


@scenario()
async def test_values_of_an_alarm_are_converted_to_a_new_unit(plant):
    for tag, expected in (
        (A, (5000, None, "W")),
        (IN_KW | {"alarm": {"high": 4}}, (5, None, "kW")),
        (IN_KW, (5, 5, "kW")),
        (A | {"alarm": {"high": 6000}}, (5000, 5000, "W")),
        (IN_KW | {"unit": "bar"}, (None, None, "bar")),
    ):
        await plant.use(3, d=device(a=tag))
        state = plant.machine.gateway._ports.service(Alarms).find("d/a:high")
        assert (state.value, state.onset_value, state.unit) == expected
        assert not state.is_acknowledged


@scenario("reload")
async def test_previous_value_does_not_span_two_field_points_or_scales(plant):
    totals = {
        "direct": {"expr": "prev + a - prev(a)", "start": 100},
        "indirect": {"expr": "prev + twice - prev(twice)", "start": 100},
        "scanned": {"expr": "prev + twice - prev(twice)", "start": 100, "scan": "fast"},
        "steps": {"expr": "prev + step", "start": 100},
    }
    plant.sections = {"scan": {"normal": "1s", "fast": "100ms"}}
    step = {"at": "hr:1", "type": "uint16", "expr": "value - prev"}
    for unit, scale, factor in ((1, 2, 2), (2, 2, 2), (2, 3, 2), (2, 3, 4)):
        inputs = {
            "a": A | {"scale": scale},
            "step": step | {"scale": scale},
            "twice": {"expr": f"a * {factor}"},
        }
        await plant.use(5, d=device(**inputs, **totals) | {"unit": unit})
        assert plant.value("d/a") == 5000 * unit * scale
        assert {name: plant.value(f"d/{name}") for name in totals} == dict.fromkeys(totals, 100)


@scenario("reload")
async def test_previous_value_outlasts_a_rename(plant):
    total = {"expr": "prev + twice - prev(twice)", "start": 100}
    await plant.use(3, d=device(a=A, twice={"expr": "a * 2"}, total=total))
    await plant.override("d/a", "substitute&value=4990")
    await asyncio.sleep(2)
    assert plant.value("d/total") == 80
    await plant.override("d/a", "block")
    await plant.use(3, e=device(uid="d", x=A | {"uid": "a"}, twice={"expr": "x * 2"}, total=total))
    assert await plant.release("e/x") == 200
    await asyncio.sleep(3)
    assert plant.value("e/total") == 100


@scenario()
async def test_state_without_an_owner_is_discarded_after_thirty_days(plant):
    tags = {"a": A, "b": B, **calculated("a")}
    await plant.use(60, d=device(**tags))
    await plant.override("d/b", "substitute&value=7")
    await plant.use(e=device(**tags))
    with pytest.MonkeyPatch.context() as patch:
        register = plant.core.ownerless
        later_s = register._now_s() + 30 * 86_400
        patch.setattr(register, "_now_s", lambda: later_s)
        await asyncio.sleep(12)
        assert not register.has_findings
    await plant.use(d=device(**tags))
    assert plant.value("d/total") < 20
    assert plant.value("d/count") < 15
    assert plant.value("d/b") == 5000


@scenario("reload")
async def test_a_counter_reset_without_an_owner_is_kept_for_thirty_days(plant):
    async def expose(clear):
        plant.sections = {
            "links": {"scada": {"driver": "dnp3", "role": "outstation", "listen": "127.0.0.1:20000"}},
            "expose": [{"link": "scada", "points": {"d/a": {"at": "ctr:0", **clear}}}],
        }
        await plant.use(d=device(a=A))

    async def freeze_and_clear():
        (name,) = plant.core.hub.derived.counters.counts
        frozen = await plant.machine.call(lambda: plant.core.server_events.freeze([name], clear=True))
        return frozen[name].value

    await expose({"clear": "accept"})
    assert await freeze_and_clear() == 5000
    for days, count in ((29, 0), (30, 5000)):
        await expose({})
        plant.machine.clock.boot_ns -= days * 86_400 * 10**9
        await asyncio.sleep(12)
        await expose({"clear": "accept"})
        assert await freeze_and_clear() == count


@scenario("reload")
async def test_an_unreadable_installer_record_counts_as_probation_and_is_logged_once(plant):
    await plant.use(d=device(a=A))
    record = Locations.from_state_dir(plant.machine.state).installer_status
    record.parent.mkdir(parents=True, exist_ok=True)
    record.write_text("{")
    await plant.use(d=device(a=A, b=B))
    probation = plant.machine.gateway._probation.probation
    assert probation.is_active
    messages = [entry.getMessage() for entry in plant.machine.logs]
    assert messages.count("cannot read whether an update is on probation") == 1
    record.unlink()
    await asyncio.sleep(3)
    assert not probation.is_active
