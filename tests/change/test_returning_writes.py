"""A `write` that a rollback or a restore brings back is inhibited."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from gateway.api.ports import Configuration
from gateway.features.backup.restore import Check, restore
from gateway.features.backup.save import save
from gateway.features.backup.scope import Scope
from tests.change.write_rig import A, B, play, plc, text

pytestmark = pytest.mark.slow


def read_only(port):
    device = plc(port)
    del device["tags"]["sp"]["write"]
    return device


WRITABLE = text({"a": plc(A), "b": plc(B)})
READ_ONLY = text({"a": read_only(A), "b": plc(B)})
REMOVED = text({"b": plc(B)})


async def inhibited(site):
    listed = (await site.request("GET", "/v1/interventions")).json()["interventions"]
    return [item["tag"] for item in listed if item["kind"] == "inhibited"]


async def write(site):
    return await site.call(lambda: site.gateway.dispatcher.command("a", "sp", 5, issuer="test"))


async def begin_change(site, source):
    transaction = site.gateway._ports.host(Configuration).transaction
    files = {"gateway.yaml": source.encode()}
    await site.call(lambda: transaction().begin(files, by="anna", why="", confirm_s=30))
    await asyncio.sleep(3)


def is_named(site):
    return any(
        "inhibited" in (line := getattr(log, "consequence", "")) and "a/sp" in line for log in site.logs
    )


@pytest.mark.parametrize("changed", [READ_ONLY, REMOVED], ids=["read-only", "removed"])
@pytest.mark.parametrize("how", ["timeout", "power cut"])
def test_the_rollback_of_an_unconfirmed_change(tmp_path, changed, how):
    async def story(site):
        await site.begin(WRITABLE)
        await begin_change(site, changed)
        if how == "power cut":
            await site.power_cut()
            site.boot()
            await site.start()
        await asyncio.sleep(45)
        assert (await inhibited(site), is_named(site)) == (["a/sp"], True)
        await site.change(WRITABLE, "restart")
        assert "a/sp is inhibited by gateway" in (await write(site)).reason
        reading = site.gateway._core.read("a", "sp")
        assert (site.written, reading.value, reading.quality) == ([], 7, 0)
        await site.request("DELETE", "/v1/interventions/a/sp")
        await site.change(WRITABLE, "restart")
        await write(site)
        assert site.written == [(A, 5)]

    play(tmp_path, story)


def test_a_rollback_that_keeps_access_withdrawn(tmp_path):
    def served(device, *allow):
        server = {"driver": "modbus", "role": "server", "listen": "127.0.0.1:1502", "allow": allow}
        expose = [{"link": "scada", "unit": 1, "points": {"a/sp": {"at": "hr:0", "type": "uint16"}}}]
        return text({"a": device}, links={"scada": server}, expose=expose)

    async def story(site):
        await site.begin(served(plc(A), "127.0.0.1", "127.0.0.2"))
        await begin_change(site, served(read_only(A), "127.0.0.1"))
        await asyncio.sleep(45)
        assert "127.0.0.2" not in (site.config / "gateway.yaml").read_text()
        assert await inhibited(site) == ["a/sp"]

    play(tmp_path, story)


async def roll_back(site, source):
    await begin_change(site, source)
    await asyncio.sleep(45)


def test_an_inhibit_that_would_expire_is_replaced(tmp_path):
    async def story(site):
        await site.begin(WRITABLE)
        await site.request("PUT", "/v1/interventions/a/sp?do=inhibit&for=2m")
        await roll_back(site, READ_ONLY)
        await asyncio.sleep(120)
        assert await inhibited(site) == ["a/sp"]

    play(tmp_path, story)


def test_the_write_of_a_served_tag(tmp_path):
    def served(**keys):
        server = {"driver": "modbus", "role": "server", "listen": "127.0.0.1:1502"}
        expose = [{"link": "scada", "unit": 1, "points": {"a/sp": {"at": "hr:0", "type": "uint16", **keys}}}]
        return text({"a": plc(A)}, links={"scada": server}, expose=expose)

    async def story(site):
        await site.begin(served(write=True))
        await roll_back(site, served())
        assert await inhibited(site) == ["a/sp"]

    play(tmp_path, story)


def test_ordinary_edits_and_the_rollback_of_a_rename_inhibit_nothing(tmp_path):
    async def story(site):
        await site.begin(READ_ONLY)
        await begin_change(site, WRITABLE)
        await asyncio.sleep(45)
        await site.change(WRITABLE)  # the second attempt
        await begin_change(site, text({"c": plc(A), "b": plc(B)}))
        await asyncio.sleep(45)
        await site.change(READ_ONLY)
        await site.change(WRITABLE)
        await site.change(REMOVED)
        await site.change(WRITABLE, "restart")
        assert await inhibited(site) == []

    play(tmp_path, story)


def test_a_device_that_a_rollback_enables_again_is_not_inhibited(tmp_path):
    async def story(site):
        await site.begin(WRITABLE)
        await roll_back(site, text({"a": plc(A) | {"enabled": False}, "b": plc(B)}))
        await write(site)
        assert (await inhibited(site), site.written) == ([], [(A, 5)])

    play(tmp_path, story)


@pytest.mark.parametrize(
    "sections",
    [
        {"bridge": [{"from": "b/sp", "to": "a/sp"}]},
        {
            "records": [
                {"name": "cycle", "trigger": "b/sp", "on": "change", "match": "b/sp", "acknowledge": "a/sp"}
            ],
            "publish": [{"match": "cycle/*", "uplink": "u", "topic": "{device}"}],
        },
    ],
    ids=["bridge", "handshake"],
)
def test_bridges_and_handshakes_resume(tmp_path, sections):
    async def story(site):
        source = text({"a": plc(A), "b": plc(B)}, **sections)
        await site.begin(source)
        await begin_change(site, READ_ONLY)
        site.registers[B] = 11
        await asyncio.sleep(45)
        assert (await inhibited(site), site.registers[A]) == ([], 11)

    play(tmp_path, story)


@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize("machine", ["same", "new", "used spare"])
def test_a_restore(tmp_path, machine, scope):
    async def story(site):
        await site.begin(WRITABLE)
        await site.stop()
        save(tmp_path / "backup", config=site.config, state=site.state, with_secrets=True, version="1")
        if machine == "same":
            (site.state / "outline").unlink()  # as after an upgrade: the backup's version is unknown
        else:
            shutil.rmtree(site.state)
        if machine != "new":
            site.configure(READ_ONLY if machine == "same" else text({"other": plc(B)}))
            await site.start()
            await asyncio.sleep(5)
            await site.stop()
        result = restore(tmp_path / "backup", config=site.config, state=site.state, force=True, scope=scope)
        await site.start()
        assert await inhibited(site) == ["a/sp"] * (machine == "same")
        assert any("a/sp" in warning for warning in result.warnings) == (machine == "same")

    play(tmp_path, story)


def test_a_restore_names_the_tags_of_a_backup_that_does_not_describe_its_writes(tmp_path, monkeypatch):
    async def story(site):
        with monkeypatch.context() as patch:  # as 0.6.0
            patch.setattr("gateway.pipeline.plan.changes.change_facts.write_facts", lambda _site: None)
            await site.begin(text({"a": plc(A), "b": plc(B)}, bridge=[{"from": "a/sp", "to": "b/sp"}]))
            await site.stop()
        save(tmp_path / "backup", config=site.config, state=site.state, with_secrets=True, version="1")
        site.configure(text({"a": read_only(A), "b": read_only(B)}))
        await site.start()
        await asyncio.sleep(5)
        await site.stop()
        result = restore(
            tmp_path / "backup", config=site.config, state=site.state, force=True, check=Check.STARTS
        )
        await site.start()
        assert await inhibited(site) == ["a/sp"]
        assert any("back: a/sp. " in warning for warning in result.warnings)

    play(tmp_path, story)


def _pair(first, second):
    tags = {"sp": plc(A, at=first)["tags"]["sp"], "other": plc(A, at=second)["tags"]["sp"]}
    return {"a": plc(A) | {"tags": tags}}


@pytest.mark.parametrize(
    ("saved", "corrected", "expected"),
    [
        ({"a": plc(A)}, {"a": plc(A, at="hr:1")}, ["a/sp"]),
        ({"a": plc(A)}, {"a": plc(A) | {"unit": 2}}, ["a/sp"]),
        ({"a": plc(A)}, {"a": plc(B)}, ["a/sp"]),
        (_pair("hr:0", "hr:1"), _pair("hr:1", "hr:0"), ["a/other", "a/sp"]),
        ({"a": plc(A)}, {"c": plc(A)}, []),
    ],
    ids=["register", "unit", "host", "swapped", "renamed"],
)
def test_a_restore_that_brings_back_an_earlier_address(tmp_path, saved, corrected, expected):
    async def story(site):
        await site.begin(text(saved))
        await site.stop()
        save(tmp_path / "backup", config=site.config, state=site.state, with_secrets=True, version="1")
        site.configure(text(corrected))
        await site.start()
        await asyncio.sleep(5)
        assert await inhibited(site) == []
        await site.stop()
        result = restore(tmp_path / "backup", config=site.config, state=site.state, force=True)
        await site.start()
        await asyncio.sleep(5)
        await write(site)
        assert (sorted(await inhibited(site)), site.written) == (expected, [] if expected else [(A, 5)])
        assert any("a/sp" in warning for warning in result.warnings) == bool(expected)

    play(tmp_path, story)
