"""A configuration that is edited on one gateway of a pair."""

from __future__ import annotations

import asyncio
import copy
import re
import struct
from contextlib import closing

import msgspec
import pytest

from gateway.api.ports import Configuration
from gateway.change.baseline import Baseline
from gateway.change.evaluation import ChangeEvaluation, Outcome
from gateway.change.snapshot import SNAPSHOT_PATH, GatewaySnapshot
from gateway.core.alarms import Alarms
from gateway.features.redundancy.configuration.local_keys import split, with_local_keys
from tests.features.redundancy.rig import SITE, PairRig
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


def with_limit(number):
    config = copy.deepcopy(SITE)
    config["devices"]["plc"]["tags"]["setpoint"]["write"]["max"] = number
    return config


def limits(rig):
    return [rig[member].gateway.site.devices["plc"].tags["setpoint"].model.write.max for member in (1, 2)]


async def edit(rig, member, config):
    await rig.until(lambda: not rig.ports(member).host(Configuration).is_changing())
    rig.configure(member, config)
    return await rig[member].reload()


def difference(rig, member):
    return "".join(text for text in rig.service(member).status().problems if "configuration" in text)


@pytest.mark.simulation
def test_a_gateway_that_has_missed_a_change_raises_an_alarm(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(7)
            await rig[2].stop()
            assert await edit(rig, 1, with_limit(5000)) == ()
            await asyncio.sleep(7)
            assert not difference(rig, 1)
            await rig[1].kill()
            await rig[2].start()
            await rig.until(lambda: "outdated" in difference(rig, 2), 15)
            alarms = rig.ports(2).service(Alarms)
            await rig.until(lambda: any("pair configuration" in state.name for state in alarms.current()), 90)
            await rig[1].start()
            await rig.until(lambda: limits(rig) == [5000, 5000] and not difference(rig, 2))

    run(main())


@pytest.mark.simulation
def test_a_change_is_applied_to_the_standby_first(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            reloading = asyncio.create_task(edit(rig, 1, with_limit(100)))
            await rig.until(lambda: limits(rig) == [60000, 100], 5)
            assert (await reloading, limits(rig)) == ((), [100, 100])
            assert (rig[2].gateway.site.name, rig[2].gateway.site.http.port) == ("north-2", 8082)

            await asyncio.sleep(3)
            harmful = with_limit(1)
            harmful["links"]["plc"]["host"] = "127.0.0.1:5999"
            (error,) = await edit(rig, 1, harmful)
            assert error.startswith("gateway 2 rejects the configuration: it was rolled back")
            assert limits(rig) == [100, 100]

            login = with_limit(200)
            login["uplinks"]["cloud"] |= {"username": "north", "password_file": "credential:broker"}
            secrets = [rig[member].state / "credentials" / "broker" for member in (1, 2)]
            secrets[0].parent.mkdir(exist_ok=True)
            secrets[0].write_text("first-secret")
            assert (await edit(rig, 1, login), limits(rig)) == ((), [200, 200])
            assert (secrets[1].read_text(), secrets[1].stat().st_mode & 0o777) == ("first-secret", 0o600)
            assert not any(
                b"first-secret" in path.read_bytes() for path in rig[3].state.rglob("*") if path.is_file()
            )

            transaction = rig.ports(1).host(Configuration).transaction()
            text = (rig[1].config / "gateway.yaml").read_bytes().replace(b": 200", b": 300")
            options = {"by": "anna", "why": "", "confirm_s": 5, "secrets": {str(secrets[0]): b"second"}}
            await rig[1].call(lambda: transaction.begin({"gateway.yaml": text}, **options))
            assert (limits(rig), secrets[1].read_text()) == ([300, 300], "second")
            await rig.until(lambda: limits(rig) == [200, 200])  # it was not confirmed
            assert secrets[1].read_text() == "first-secret"
            assert not difference(rig, 1) + difference(rig, 2)

    run(main())


@pytest.mark.simulation
def test_a_missed_edit_is_copied_but_conflicting_edits_raise_an_alarm(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(4)
            assert await edit(rig, 2, with_limit(50)) == ()
            await rig.until(lambda: limits(rig) == [50, 50], 10)
            await asyncio.sleep(4)
            await rig[2].kill()
            assert await edit(rig, 1, with_limit(100)) == ()
            await rig[2].start()
            await rig.until(lambda: limits(rig) == [100, 100], 15)
            await asyncio.sleep(4)

            await rig[2].kill()
            assert await edit(rig, 1, with_limit(111)) == ()
            rig.configure(2, with_limit(222))
            await rig[2].start()
            alarms = rig.ports(1).service(Alarms)
            await rig.until(lambda: any("pair configuration" in state.name for state in alarms.current()))
            assert limits(rig) == [111, 222]
            assert "differs from that of gateway 1 in devices of gateway.yaml" in difference(rig, 2)

            response = await rig[2].request("POST", "/v1/redundancy/sync")
            assert (response.status, limits(rig)) == (200, [222, 222]), response
            await rig.until(lambda: not difference(rig, 1) + difference(rig, 2), 10)

    run(main())


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_local_keys_stay_wherever_they_are_written(newline):
    own = {
        "gateway.yaml": b"gateway: {name: b}\nhttp: {listen: 'b:1'}\ncluster: {member: 2}\n"
        b"links: {bus: {port: /dev/b}, old: {listen: 'b:2'}, scada: {driver: modbus}}\n"
    }
    incoming = {
        "gateway.yaml": b"\xef\xbb\xbf# North\ngateway: {name: a, site: north}\njournal:\n  directory: /a\n"
        b"redundancy: {local: [links.*.port]}\ncluster:\n  member: 1\n".replace(b"\n", newline),
        "links.yaml": b"links: {bus: {port: /dev/a}, new: {listen: ':3'}, "
        b"scada: {driver: modbus, listen: 'a:4'}}",
    }
    files = with_local_keys(incoming, own)
    assert files["gateway.yaml"].startswith(b"# North" + newline)
    assert split(files).shared == split(incoming).shared
    assert split(files).local == {
        ("gateway", "name"): "b",
        ("http", "listen"): "b:1",
        ("cluster",): {"member": 2},
        ("links", "bus", "port"): "/dev/b",
        ("links", "new", "listen"): ":3",
    }


@pytest.mark.simulation
def test_a_standby_that_has_just_delivered_values_accepts_a_change(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(5)
            await rig.switch()
            assert (await edit(rig, 2, with_limit(100)), limits(rig)) == ((), [100, 100])

    run(main())


@pytest.mark.simulation
def test_an_update_is_kept_although_its_restart_moves_the_role(tmp_path):
    async def snapshot(rig):
        response = await rig[1].request("GET", SNAPSHOT_PATH)
        return msgspec.json.decode(response.body, type=GatewaySnapshot)

    async def main():
        async with PairRig(tmp_path, site) as rig:
            await asyncio.sleep(5)
            before = Baseline.from_snapshot(await snapshot(rig))
            assert before.good
            await rig[1].kill()
            await rig.until_active(2)
            await rig[1].start()
            await asyncio.sleep(8)
            verdict = ChangeEvaluation(before, healthy_s=0, unhealthy_max_s=90, now_s=0).evaluate(
                1, await snapshot(rig)
            )
            assert verdict.outcome is Outcome.KEEP, verdict

    site = copy.deepcopy(SITE)
    site["links"]["plc"]["shared"] = False
    site["uplinks"]["node"] = site["uplinks"]["cloud"] | {"kind": "sparkplug", "group": "plant"}
    site["publish"].append({"uplink": "node", "match": "plc/*"})
    run(main())


@pytest.mark.simulation
def test_a_partner_that_dies_during_its_trial_gets_the_next_edit(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(4)
            await edit(rig, 2, with_limit(90))
            await rig.until(lambda: limits(rig) == [90, 90])
            await rig[1].kill()
            await edit(rig, 2, with_limit(70))
            await rig[1].start()
            await rig.until(lambda: limits(rig) == [70, 70], 15)

    run(main())


@pytest.mark.simulation
def test_unapplied_edits_of_the_standby_are_accepted_only_if_they_are_the_same(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(4)
            rig.configure(2, with_limit(100))
            file = rig[2].config / "gateway.yaml"
            file.write_text(file.read_text() + "# edited here too\n")
            assert (await edit(rig, 1, with_limit(100)), limits(rig)) == ((), [100, 100])
            assert file.read_text().endswith("# edited here too\n")

            await asyncio.sleep(3)
            (rig[1].config / "scan.yaml").write_text("scan: {fast: 300ms}\n")
            assert await edit(rig, 1, with_limit(100) | {"include": ["scan.yaml"]}) == ()
            assert (rig[2].config / "scan.yaml").read_text() == "scan: {fast: 300ms}\n"

            await asyncio.sleep(3)
            rig.configure(2, with_limit(222))
            assert (await edit(rig, 1, with_limit(50)), limits(rig)) == ((), [50, 100])
            await rig.until(lambda: "gateway.yaml has edits there that are not applied" in difference(rig, 1))
            assert ": 222" in file.read_text()

    run(main())


@pytest.mark.simulation
def test_a_changed_redundancy_section_needs_a_restart_until_it_is_changed_back(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            for section in ({"switch_after": "7s"}, {}):
                assert await edit(rig, 1, SITE | {"redundancy": section}) == ()
                warnings = (await rig[1].request("GET", "/healthz")).json()["warnings"]
                assert any("restart" in text and "redundancy" in text for text in warnings) is bool(section)
                assert rig.active() == 1

    run(main())


async def begin_change(rig, limit, *, confirm_s=30):
    """Apply a change on gateway 1 as the console does, and return its transaction."""
    configuration = rig.ports(1).host(Configuration)
    await rig.until(lambda: not configuration.is_changing())
    text = re.sub(rb'"max": \d+', b'"max": %d' % limit, (rig[1].config / "gateway.yaml").read_bytes())
    transaction = configuration.transaction()
    await rig[1].call(
        lambda: transaction.begin({"gateway.yaml": text}, by="anna", why="", confirm_s=confirm_s)
    )
    assert limits(rig) == [limit, limit]
    return transaction


def limit_of(rig, member):
    return rig[member].gateway.site.devices["plc"].tags["setpoint"].model.write.max


@pytest.mark.simulation
def test_the_partner_rolls_back_if_the_active_gateway_dies_before_the_confirmation(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(4)
            await begin_change(rig, 100, confirm_s=10)
            await rig[1].kill()
            await rig.until(lambda: limit_of(rig, 2) == 60000, 45)
            await asyncio.sleep(4)
            assert not difference(rig, 2)
            await rig[1].start()
            await asyncio.sleep(8)
            assert (limits(rig), difference(rig, 1) + difference(rig, 2)) == ([60000, 60000], "")

    run(main())


@pytest.mark.simulation
def test_the_partner_follows_each_confirmation_and_rollback(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(4)
            for limit in (100, 200):  # the second follows at once
                transaction = await begin_change(rig, limit)
                await rig[1].call(lambda transaction=transaction: transaction.confirm("anna"))
            transaction = await begin_change(rig, 300)
            await rig[1].call(lambda: transaction.roll_back("anna"))
            await rig.until(lambda: limits(rig) == [200, 200], 2)

            transaction = await begin_change(rig, 400, confirm_s=5)
            await asyncio.sleep(3)  # a member that goes offline before the health verdict fails the change
            rig.isolate(2)  # it misses the confirmation, and gets the change again
            await rig[1].call(lambda: transaction.confirm("anna"))
            await rig.until(lambda: limits(rig) == [400, 200], 45)
            rig.heal()
            await rig.until(lambda: limits(rig) == [400, 400], 30)
            await asyncio.sleep(5)

            transaction = await begin_change(rig, 500, confirm_s=5)
            await rig[1].call(lambda: transaction.confirm("anna"))
            await rig.until(lambda: not transaction.is_open, 10)  # the verdict needs a delivered value
            await rig.until(lambda: not rig.ports(2).host(Configuration).is_changing(), 2)
            assert (limits(rig), difference(rig, 1) + difference(rig, 2)) == ([500, 500], "")

    run(main())


@pytest.mark.simulation
def test_both_gateways_keep_a_caller_withdrawn_and_recover_unselected_values(tmp_path):
    def site(*callers, match="plc/*"):
        return lambda member: (
            SITE
            | {
                "http": {
                    "listen": f"127.0.0.1:{8080 + member}",
                    "commands": {
                        name: {"token_file": f"credential:{name}", "match": "plc/*"} for name in callers
                    },
                },
                "publish": [{"uplink": "cloud", "match": match, "topic": "{tag}"}],
            }
        )

    async def main():
        async with PairRig(tmp_path) as rig:
            await asyncio.sleep(4)
            (rig[1].state / "credentials").mkdir(exist_ok=True)
            for name in ("mes", "hmi"):
                (rig[1].state / "credentials" / name).write_text(name + "0123456789abcdef" * 4)
            assert await edit(rig, 1, site("mes", "hmi")) == ()
            await asyncio.sleep(5)
            file = rig[1].config / "gateway.yaml"
            before = file.read_bytes()
            rig.configure(1, site("hmi", match="plc/setpoint"))
            after = file.read_bytes()
            file.write_bytes(before)
            transaction, first = rig.ports(1).host(Configuration).transaction(), rig.registers[0]
            await rig[1].call(lambda: transaction.begin({"gateway.yaml": after}, by="anna", why=""))
            await asyncio.sleep(8)
            await rig[1].call(lambda: transaction.roll_back("anna"))
            last = rig.registers[0]
            await asyncio.sleep(10)
            for member in (1, 2):
                running = rig[member].gateway.site
                text = (rig[member].config / "gateway.yaml").read_text()
                assert ("credential:mes" in text, "credential:hmi" in text) == (False, True)
                assert running.publish[0].model.match == ("plc/*",)
                assert not difference(rig, member)
                assert "access stays withdrawn for http.commands.mes" in (
                    rig.ports(member).host(Configuration).transaction().last_rollback().why
                )
            counts = {
                msgspec.json.decode(item.payload)["v"] for item in rig.messages if item.topic == "count"
            }
            assert last - first >= 3
            assert counts >= set(range(first, last + 1))

    run(main())


@pytest.mark.simulation
def test_both_gateways_restore_an_address_whose_lockout_failed_the_change(tmp_path):
    """The standby has no clients, so only the active gateway sees the lockout."""

    def site(member):
        server = {"driver": "modbus", "role": "server", "listen": f"127.0.0.1:{5500 + member}"}
        points = {"plc/count": {"at": "hr:0", "type": "uint16"}}
        return SITE | {
            "links": SITE["links"] | {"scada": server | {"allow": ["127.0.0.1"]}},
            "expose": [{"link": "scada", "unit": 1, "points": points}],
        }

    async def main():
        async with PairRig(tmp_path, site) as rig:
            await asyncio.sleep(4)
            reader, writer = await asyncio.open_connection("127.0.0.1", 5501)
            with closing(writer):
                writer.write(struct.pack(">HHHBBHH", 1, 0, 6, 1, 3, 0, 1))
                await reader.readexactly(11)
                files = [rig[member].config / "gateway.yaml" for member in (1, 2)]
                text = files[0].read_bytes().replace(b'["127.0.0.1"]', b'["127.0.0.9"]')
                transaction = rig.ports(1).host(Configuration).transaction()
                await rig[1].call(
                    lambda: transaction.begin({"gateway.yaml": text}, by="anna", why="", confirm_s=10)
                )
                assert "127.0.0.9" in files[1].read_text()
                await asyncio.sleep(25)
            assert "locks out" in transaction.last_rollback().why
            assert ["127.0.0.9" in file.read_text() for file in files] == [False, False]
            assert not difference(rig, 1) + difference(rig, 2)

    run(main())
