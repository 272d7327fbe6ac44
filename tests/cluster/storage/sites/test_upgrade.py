"""Two real sites with state from an earlier release are upgraded one at a time while they keep writing."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from pathlib import Path

import pytest

from script.releases import PREVIOUS_RELEASE, Release
from tests.cluster.storage.sites import invariants
from tests.cluster.storage.sites.invariants import Result, Secret
from tests.cluster.storage.sites.real_recording import RealRecorder, dead_lettered_at
from tests.cluster.storage.sites.site_processes import RealSites
from tests.kit.simulate.simulator import gateway
from tests.support.release import STEP, release_prefix, unpack_release
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(900)]
BOTH = ["north", "south"]
RULES = [
    {"match": "plain/*", "at": BOTH},
    {"match": "wait/*", "at": BOTH, "send": "wait"},
    {"match": "released/*", "at": BOTH, "all_or_none": True},
    {"match": "led/*", "at": BOTH, "lead": "north"},
    {"match": "moved/*", "at": BOTH, "lead": "north"},  # south takes it over before the upgrade
    {"match": "kept/*", "at": BOTH, "keep": "3650d"},
    {"match": "home/*", "at": ["north"]},
]
UNLED = ("plain", "wait", "released")
LEADERS = {"led": "north", "moved": "south"}
SECRET = "only for north"


class Upgrade:
    """The steps of the test."""

    def __init__(self, sites: RealSites, folder: Path) -> None:
        self.sites = sites
        self.recorder = RealRecorder(sites)
        self.recorder.history.secrets.add(Secret(SECRET.encode(), frozenset(["north"])))
        self._folder = folder

    def put(self, site: str, key: str, value: str) -> None:
        output = self.sites[site].cluster("put", key, value)
        assert "is done" in output, f"{key} at {site}: {output}"

    def delete(self, site: str, key: str) -> None:
        output = self.sites[site].cluster("delete", key)
        assert "is done" in output, f"{key} at {site}: {output}"

    def put_file(self, site: str, key: str) -> None:
        path = self._folder / "file.bin"
        path.write_bytes(b"\xff\x00" + key.encode() * 20_000)
        output = self.sites[site].cluster("put", key, "--file", str(path))
        assert "is done" in output, f"{key} at {site}: {output}"

    def upload(self, site: str, key: str) -> None:
        write = self.recorder.upload(site, key, key.encode() * 100_000)
        assert write.result is Result.CONFIRMED, write

    def await_links(self) -> None:
        for site in self.sites.sites.values():
            until(
                lambda site=site: re.search(r"(?<!not) (reached|connected) for", site.cluster("sites")),
                "the link",
            )

    def await_same_keys(self, prefixes: Iterable[str]) -> None:
        key_prefixes = tuple(f"{prefix}/".encode() for prefix in prefixes)

        def differences() -> set[object]:
            time.sleep(0.2)  # each poll opens two sessions
            north, south = (set(self.recorder.read(name, is_checked=False).items()) for name in BOTH)
            return {item for item in north ^ south if item[0].startswith(key_prefixes)}

        until(lambda: not differences(), lambda: f"the same keys: {differences()}", within_s=60)
        self.recorder.observe()

    def write_with_the_release(self) -> None:
        for prefix in (*UNLED, *LEADERS):
            for name in ("stays", "changes", "goes", "goes-later", "gone"):
                self.put("north", f"{prefix}/{name}", "first")
            self.put("south", f"{prefix}/of-south", "first")
            self.delete("north", f"{prefix}/gone")
        self.put("north", "kept/1", "first")
        self.put("north", "home/1", SECRET)
        # the release does not replicate the content of files or of led objects
        for prefix in ("plain", "led"):
            self.put_file("north", f"{prefix}/old-file")
            self.upload("north", f"{prefix}/old-object")
        self.await_same_keys((*UNLED, *LEADERS, "kept"))

    def depose_north(self) -> None:
        north, south = self.sites["north"], self.sites["south"]
        south.storages[1].kill()
        self.put("north", "moved/unsent", "only the old leader had this")
        self.put("north", "moved/stays", "and this")
        north.storages[1].kill()
        south.start_storage()
        until(lambda: "south leads" in south.cluster("take-over", "moved/*", "--yes"), "the take-over")
        self.put("south", "moved/after", "first")
        north.start_storage()
        self.await_links()
        self.await_same_keys(LEADERS)
        assert dead_lettered_at(north).keys() == {"moved/unsent", "moved/stays"}

    def upgrade(self, name: str) -> None:
        """Upgrade a site while the other site changes a key."""
        self.sites[name].shut_down()
        self.put(next(other for other in BOTH if other != name), f"plain/while-{name}-is-down", "x")
        self.sites[name].restart(before=())

    def names_the_step(self, name: str) -> bool:
        return STEP in " ".join(self.sites[name].cluster("sites").split())

    def write_while_refused(self, new: str, old: str) -> None:
        gateway = self.sites[new].members.gateways[1]
        until(lambda: STEP in " ".join(gateway.status()["health"]["warnings"]), "the warning", within_s=60)
        until(lambda: STEP in self.sites[new].storages[1].log, "the line in the log")
        until(lambda: self.names_the_step(old), "the refusal at the old site", within_s=60)
        self.put(new, "plain/changes", "by the new version")
        self.put(old, "plain/of-south", "by the old version")
        self.delete(new, "plain/goes")
        self.delete(old, "plain/goes-later")
        for prefix, leader in LEADERS.items():
            self.put(leader, f"{prefix}/changes", "while versions were mixed")
            self.put(leader, f"{prefix}/mixed", "first")
            self.delete(leader, f"{prefix}/goes")
        for name in BOTH:
            self.upload(name, f"plain/object-of-{name}")
        self.put_file(new, "plain/mixed-file")
        assert self.recorder.read(old, is_checked=False)[b"plain/changes"].value == b"first"
        self.recorder.observe()
        self.recorder.history.set_aside |= {key.encode() for key in dead_lettered_at(self.sites["north"])}
        assert list(invariants.only_deletions_delete(self.recorder.history)) == []

    def write_after_the_upgrade(self) -> None:
        self.await_same_keys((*UNLED, *LEADERS))
        for prefix in (*UNLED, *LEADERS):
            for name in BOTH:
                self.put(name, f"{prefix}/changes", f"by {name} after the upgrade")
                self.await_same_keys([prefix])
            self.delete("south", f"{prefix}/of-south")
        for prefix in ("plain", "wait", *LEADERS):
            self.put_file(LEADERS.get(prefix, "south"), f"{prefix}/new-file")
            self.upload(LEADERS.get(prefix, "north"), f"{prefix}/new-object")
        for name in BOTH:
            assert "kept until" in self.sites[name].cluster("put", "kept/1", f"by {name}")


# Each site leads one rule, so one leader is upgraded before its copy, and one after it.
@pytest.mark.long  # runs the programs of 0.5.0
def test_a_site_that_is_too_old_is_refused_until_its_upgrade_and_nothing_is_lost(tmp_path: Path) -> None:
    order = BOTH
    release = release_prefix(unpack_release(tmp_path / "release", Release.V0_2_0_FIRST))
    with RealSites(tmp_path, rules=RULES, before=dict.fromkeys(BOTH, release)) as sites:
        steps = Upgrade(sites, tmp_path)
        steps.await_links()
        steps.write_with_the_release()
        steps.depose_north()
        steps.upgrade(order[0])
        steps.write_while_refused(*order)
        steps.upgrade(order[1])
        steps.await_links()
        assert not any(map(steps.names_the_step, BOTH))
        steps.write_after_the_upgrade()

        steps.recorder.check()
        listed = dead_lettered_at(sites["north"]) | dead_lettered_at(sites["south"])
        for prefix, leader in LEADERS.items():
            if leader == order[1]:  # the release does not record deletions, so the copy sets the key aside
                listed.pop(f"{prefix}/goes", None)
        assert listed == {"moved/unsent": "only the old leader had this", "moved/stays": "and this"}
        for site in sites.sites.values():
            assert "no conflicts" in site.cluster("conflicts")
            done = gateway("cluster", "verify", "--state", str(site.members.gateways[1].state))
            assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("order", [BOTH[::-1], pytest.param(BOTH, marks=pytest.mark.long)], ids="-".join)
def test_sites_are_upgraded_one_at_a_time_and_rolled_back(order: list[str], tmp_path: Path) -> None:
    release = release_prefix(unpack_release(tmp_path / "release", PREVIOUS_RELEASE))
    rules = [*RULES, {"match": "sum/*", "at": BOTH, "both_changed": "sum"}]
    with RealSites(tmp_path, rules=rules, before=dict.fromkeys(BOTH, release)) as sites:
        steps, count = Upgrade(sites, tmp_path), 0
        for restarted, prefix in (("", ()), (order[0], ()), (order[1], ()), (order[0], release)):
            if restarted:
                sites[restarted].shut_down()
                sites[restarted].restart(before=prefix)
            steps.await_links()
            for name in BOTH:
                count += 1
                kinds = (*UNLED, "led", "sum")
                for kind in kinds:
                    steps.put(name, f"{kind}/count", str(count))
                steps.await_same_keys(kinds)
                assert {stored.value for stored in steps.recorder.read(name).values()} == {b"%d" % count}
        steps.recorder.check()
        for site in sites.sites.values():
            assert "no conflicts" in site.cluster("conflicts")
