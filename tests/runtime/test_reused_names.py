"""A name that is given to another field point by hand does not silently take stored state along."""

import asyncio
import json

import pytest

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from tests.runtime.history_plant import A, B, device, play, text

pytestmark = pytest.mark.slow

TOTAL = {"expr": "prev + a * dt", "start": 0}
WINDOW = {"expr": "max(a)", "every": "month", "so_far": True}
OUTPUT = A | {"write": {}}


def pump(number, uid=None, **tags):
    return device(uid, **{"a": A} | tags) | {"host": f"127.0.0.1:{5019 + number}"}


async def rejection(plant, *history, **devices):
    plant.configure(text(*history, **devices))
    return " ".join(await plant.reload())


async def warnings(plant):
    return " ".join((await plant.request("GET", "/healthz")).json()["warnings"])


async def override(plant, name, action):
    assert (await plant.request("PUT", f"/v1/interventions/{name}?do={action}")).status == 200


def value(plant, name):
    return plant.gateway._core.read(*name.split("/")).value


@pytest.mark.parametrize("state", ["history", "total", "window", "substitute"])
def test_a_swap_or_shift_needs_uids(tmp_path, state):
    history = {"keep": "1d"} if state == "history" else None
    tags = {"total": {"e": TOTAL}, "window": {"e": WINDOW}}.get(state, {})
    one, two, three = (pump(number, **tags) for number in (1, 2, 3))

    async def story(plant):
        await plant.use(history, p1=one, p2=two)
        if state == "substitute":
            await override(plant, "p1/a", "substitute&value=9")
        for devices, lines in (
            ({"p2": one, "p1": two}, ["p1: add `uid: p2`", "p2: add `uid: p1`"]),
            ({"p1": two}, ["p1: add `uid: p2`"]),
            ({"p0": one, "p1": three, "p2": two}, ["p0: add `uid: p1`", "p1: add `uid: p1-new`"]),
        ):
            reason = await rejection(plant, history, **devices)
            assert all(line in reason for line in lines), reason
        await plant.use(history, p2=one | {"uid": "p1"}, p1=two | {"uid": "p2"})
        assert not await warnings(plant)

    play(tmp_path, story, restarts=False)


def test_a_shift_or_swap_in_several_steps_needs_uids(tmp_path):
    async def story(plant):
        await plant.use(p1=pump(1), p2=pump(2))
        await plant.use(p2=pump(2))
        await plant.use(p2=pump(2))
        assert "p1: add `uid: p2`" in await rejection(plant, p1=pump(2))
        await plant.use(spare=pump(1), p2=pump(2))
        assert "p1: add `uid: p1-new`" in await rejection(plant, spare=pump(1), p1=pump(3))
        assert not await rejection(plant, p1=pump(1), p2=pump(2))

    play(tmp_path, story)


def test_a_register_map_that_is_off_by_one_can_be_corrected(tmp_path):
    async def story(plant):
        await plant.use(d=device(a=A, b=B))
        assert not await rejection(plant, d=device(a=B, b=B | {"at": "hr:2"}))
        assert not await warnings(plant)

    play(tmp_path, story, restarts=False)


def test_swapped_addresses_can_be_corrected(tmp_path):
    async def story(plant):
        await plant.use(d=device(a=A, b=B))
        assert "d/a: add `uid: b`" in await rejection(plant, d=device(a=B, b=A))
        await plant.use(d=device(a=B | {"uid": "a"}, b=A | {"uid": "b"}))
        await plant.use(d=device(a=B, b=A))
        await plant.use(d=device(a=A | {"at": "hr:2"}, b=A))
        assert {row[1] for row in await plant.values("d/a")} == {1000, 2000, 3000}
        assert not await warnings(plant)

    play(tmp_path, story, restarts=False)


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    "answer",
    [device(a=A, b=B), *(device(a=B | {"uid": a}, b=A | {"uid": b}) for a, b in ("ab", "ba"))],
    ids=["undone", "corrected", "renamed"],
)
def test_a_start_warns_until_the_swap_is_explained(tmp_path, answer, restarts):
    async def story(plant):
        await plant.use(d=device(a=A, b=B))
        await plant.use(d=device(a=B, b=A))
        plant.restarts = False
        await plant.use(d=device(a=B, b=A), other=pump(2))
        plant.restarts = True
        await plant.use(d=device(a=B, b=A), other=pump(2))
        assert "d/a: add `uid: b`" in await warnings(plant)
        plant.restarts = restarts
        await plant.use(d=answer)
        assert not await warnings(plant)

    play(tmp_path, story)


@pytest.mark.diagonal
@pytest.mark.parametrize("way_out", ["uid", "release"])
@pytest.mark.parametrize(("name", "tag"), [("e", "a"), ("d", "x")])
def test_an_inhibit_of_an_earlier_release_survives_a_rename_by_hand(tmp_path, name, tag, way_out):
    def is_held(plant, target):
        return bool(plant.gateway._core.overrides.rejection_reason(target))

    async def story(plant):
        other = pump(2, y=B | {"write": {}})
        await plant.use(d=device(a=OUTPUT), other=other)
        await plant.stop()
        released = [{"tag": "d/a", "kind": "inhibited", "by": "anna", "since_ns": 1}]
        AtomicFile(RealFileSystem(), plant.state / "interventions").write(json.dumps(released).encode())
        for _ in range(2):
            await plant.use(other=other, **{name: device(**{tag: OUTPUT})})
            assert (is_held(plant, f"{name}/{tag}"), is_held(plant, "other/y")) == (True, False)
            assert "gateway release d/a" in await warnings(plant)
        if way_out == "uid":
            await plant.use(other=other, **{name: device("d", **{tag: OUTPUT | {"uid": "a"}})})
        else:
            assert (await plant.request("DELETE", "/v1/interventions/d/a")).status == 200
            await asyncio.sleep(2)
        assert (is_held(plant, f"{name}/{tag}"), is_held(plant, "other/y")) == (way_out == "uid", False)
        assert not await warnings(plant)

    play(tmp_path, story)


def test_the_block_of_a_removed_calculated_tag_holds_no_output(tmp_path):
    async def story(plant):
        await plant.use(d=device(a=OUTPUT, twice={"expr": "2 * a"}))
        await override(plant, "d/twice", "block")
        await plant.use(d=device(a=OUTPUT))
        assert not plant.gateway._core.overrides.rejection_reason("d/a")

    play(tmp_path, story)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_total_returns_with_its_expression(tmp_path, restarts):
    async def story(plant):
        await plant.use(None, d=pump(1, e=TOTAL))
        await asyncio.sleep(50)
        for factor in (2, 3):
            await plant.use(None, d=pump(1, e=TOTAL | {"expr": f"prev + a * dt / {factor}"}))
            assert value(plant, "d/e") < 6000
        await plant.use(None, d=pump(1, e=TOTAL))
        assert value(plant, "d/e") == pytest.approx(70_000, rel=0.05)

    play(tmp_path, story, restarts=restarts)


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("answer", ["undone", "renamed", "corrected"])
def test_a_start_with_swapped_devices_sets_their_state_aside(tmp_path, answer, restarts):
    one, two = pump(1, e=TOTAL, m=WINDOW), pump(2, a=B, e=TOTAL, m=WINDOW)

    async def story(plant):
        await plant.use(p1=one, p2=two)
        await override(plant, "p2/a", "substitute&value=2000")
        await asyncio.sleep(90)
        await plant.use(p2=one, p1=two)
        plant.restarts = restarts
        await plant.use(p2=one, p1=two, other=pump(3))
        assert (value(plant, "p2/a"), value(plant, "p2/m")) == (1000, 1000)
        assert value(plant, "p2/e") == pytest.approx(20_000, abs=3000)
        assert await plant.values("p2/a") == {("p2/a", 1000, "W")}
        if answer == "corrected":
            await plant.use(p2=one | {"uid": "p2"}, p1=two | {"uid": "p1"})
            assert value(plant, "p1/e") == pytest.approx(100_000 + 60_000, abs=7000)  # a start costs a scan
            return
        name, other = ("p1", "p2") if answer == "undone" else ("p2", "p1")
        uids = [{"uid": uid} if answer == "renamed" else {} for uid in ("p1", "p2")]
        await plant.use(**{name: one | uids[0], other: two | uids[1]})
        assert value(plant, f"{name}/e") == pytest.approx(130_000, abs=5000)
        assert await plant.values(f"{name}/a") == {(f"{name}/a", 1000, "W")}
        assert await plant.seconds(f"{name}/a") > 120

    play(tmp_path, story)


def test_a_start_with_swapped_tags_sets_their_state_aside(tmp_path):
    async def story(plant):
        await plant.use(d=device(a=B, b=A, e=TOTAL, m=WINDOW))
        await plant.use(d=device(a=A, b=B, e=TOTAL, m=WINDOW))
        assert (value(plant, "d/e"), value(plant, "d/m")) == (pytest.approx(10_000, abs=2000), 1000)
        assert await plant.values("d/a") == {("d/a", 1000, "W")}
        plant.restarts = False
        await plant.use(d=device(a=A | {"uid": "b"}, b=B | {"uid": "a"}))
        assert await plant.values("d/a") == {("d/a", 1000, "W")}
        assert await plant.seconds("d/a") > 25

    play(tmp_path, story)


def test_an_inhibit_holds_for_both_readings_of_a_swap(tmp_path):
    one, two = pump(1, a=OUTPUT), pump(2, a=OUTPUT)

    async def story(plant):
        await plant.use(p1=one, p2=two)
        await override(plant, "p1/a", "inhibit")
        await plant.use(p2=one, p1=two)
        is_held = plant.gateway._core.overrides.rejection_reason
        assert all(map(is_held, ("p1/a", "p2/a")))
        assert (await plant.request("DELETE", "/v1/interventions/p1/a")).status == 200
        assert not any(map(is_held, ("p1/a", "p2/a")))

    play(tmp_path, story)


@pytest.mark.parametrize(
    ("link", "name", "tag"), [("kept", "e", "a"), ("kept", "d", "x"), ("kept", "e", "x"), ("new", "e", "x")]
)
def test_the_inhibit_of_a_memory_tag_survives_a_rename_by_hand(tmp_path, link, name, tag):
    def stored(link, name, tag):
        def entry(*tags):
            return {"link": link, "tags": {tag: {"type": "int", "write": {}} for tag in tags}}

        site = text(None, other=entry("a"), plc=device(a=OUTPUT), **{name: entry(tag, "b")})
        return json.dumps(json.loads(site) | {"links": {link: {"driver": "memory"}}})

    async def story(plant):
        plant.configure(stored("kept", "d", "a"))
        await plant.start()
        await override(plant, "d/a", "inhibit")
        plant.configure(stored(link, name, tag))
        assert not await plant.reload()
        for _ in range(2):
            reason = plant.gateway._core.overrides.rejection_reason
            assert "the former d/a" in reason(f"{name}/{tag}")
            assert not any(map(reason, ["other/a", "plc/a", "d/b"]))
            assert "commands to new tags of the link kept are rejected" in await warnings(plant)
            await plant.stop()
            await plant.start()
        assert (await plant.request("DELETE", "/v1/interventions/d/a")).status == 200
        assert not plant.gateway._core.overrides.rejection_reason(f"{name}/{tag}")

    play(tmp_path, story)


def test_a_rename_does_not_explain_a_swap(tmp_path):
    async def story(plant):
        await plant.use(d=device(a=A, b=B))
        await plant.use(d=device(a=B, b=A))
        plant.restarts = False
        await plant.use(d=device(x=B | {"uid": "a"}, b=A))
        assert await plant.values("d/x") == {("d/x", 2000, "W")}
        assert "d/x: add `uid: b`" in await warnings(plant)
        await plant.use(d=device(x=B | {"uid": "b"}, b=A | {"uid": "a"}))
        assert await plant.values("d/x") == {("d/x", 2000, "W")}
        assert await plant.seconds("d/x") > 35
        assert not await warnings(plant)

    play(tmp_path, story)
