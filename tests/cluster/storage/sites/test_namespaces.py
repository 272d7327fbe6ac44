"""Three real clusters in separate network namespaces, with delayed links and continuous client writes.

North has three members with the embedded store, south stores its keys in etcd, and west is the witness. First
the gateway that is north's agent is drained, then north is lost.
"""

from __future__ import annotations

import json
import math
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from tests.clients.programs import CLIENTS
from tests.cluster.networks import SUBNET, Network, network
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.sites import invariants
from tests.cluster.storage.sites.invariants import (
    History,
    Result,
    Secret,
    Stored,
    Transition,
    Write,
    matching_rule,
)
from tests.cluster.storage.sites.linearizability import Porcupine
from tests.cluster.storage.sites.load import APPLICATION, REGISTER
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.cluster.storage.sites.wan_link import WanLink
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, Background, until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(1200)]
NUMBERS = {"north": 1, "south": 2, "west": 3}
DELAY_S = 0.04
RPO_S, RTO_S = 5, 45
BOTH = ["north", "south"]
RULES = [
    {"match": "notes/*", "at": BOTH, "rpo": f"{RPO_S}s"},
    {"match": "released/*", "at": BOTH, "all_or_none": True},
    {"match": "pictures/*", "at": ["north"]},
    {
        "match": "orders/*", "at": BOTH, "lead": "north", "take_over": "automatic", "witness": "west",
        "send": "wait", "alone": "continue", "rto": f"{RTO_S}s",
    },
]  # fmt: skip
LIST = """
import json, sys, edge_gateway as eg
with eg.Client(sys.argv[1], application=sys.argv[2], secret=sys.argv[3]) as client:
    print(json.dumps({entry.key: entry.text for entry in client.list()}))
"""
PICTURE = "a picture that stays at north"
RESULTS = {"done": Result.CONFIRMED, "unknown": Result.UNKNOWN}


class LoadClient:
    """A `load.py` process in the network namespace of a site."""

    def __init__(self, name: str, site: RealSite, number: int, before: tuple[str, ...], folder: Path) -> None:
        """Start the load generator against member `number`."""
        storage = site.storages[number]
        secret = re.search(r"secret: (\S+)", storage.app("add", APPLICATION, "--may", "read,write *"))[1]
        self._python = [*before, sys.executable]
        self._call = [storage.address, APPLICATION, secret]
        self._options = {"cwd": ROOT, "env": {**os.environ, "PYTHONPATH": f"{ROOT}:{CLIENTS / 'python'}"}}
        self.site = name
        self._file = folder / f"{name}.jsonl"
        with self._file.open("wb") as file:
            command = [*self._python, "-m", "tests.cluster.storage.sites.load", name, secret, storage.address]
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, **self._options)

    def writes(self, prefix: str = "", *, after_ns: int = 0) -> list[dict[str, Any]]:
        """Return the writes that have completed."""
        records = map(json.loads, self._file.read_text().split("\n")[:-1])
        return [
            record for record in records if record["key"].startswith(prefix) and record["begin"] > after_ns
        ]

    def done(self, prefix: str, *, after_ns: int = 0) -> list[dict[str, Any]]:
        return [record for record in self.writes(prefix, after_ns=after_ns) if record["outcome"] == "done"]

    def await_orders(self, count: int, *, within_s: float = 90) -> None:
        """Wait for `count` more confirmed orders."""
        now_ns = time.monotonic_ns()
        until(
            lambda: len(self.done("orders/", after_ns=now_ns)) >= count,
            lambda: f"{count} orders: {self.writes()[-3:]}",
            within_s=within_s,
        )

    def values(self) -> dict[str, str]:
        """Return all keys and values of its site."""
        return json.loads(subprocess.check_output([*self._python, "-c", LIST, *self._call], **self._options))

    def end(self) -> None:
        """Stop the load generator once its calls in flight have completed."""
        self._process.communicate(timeout=scaled_timeout(120))

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()


def check_invariants(
    sites: RealSites, programs: Sequence[LoadClient], before: dict[str, str], final: dict[str, str]
) -> None:
    """Check the run as south saw it; north stays lost. `before` holds south's keys just before the loss."""
    history = History(sites.rules, secrets={Secret(PICTURE.encode(), frozenset({"north"}))})
    for program in programs:
        for record in program.writes():
            key = record["key"].encode()
            write = Write(
                program.site,
                key,
                record["value"].encode(),
                matching_rule(sites.rules, key),
                began_s=record["begin"] / 1e9,
                ended_s=record.get("end", math.inf) / 1e9,
                result=RESULTS.get(record["outcome"], Result.REFUSED),
            )
            if record.get("expected"):
                write.parent = history.find_write(key, record["expected"].encode())
            history.writes.append(write)
    now_s = time.monotonic()
    for old, new in (({}, before), (before, final)):
        for name in old.keys() | new.keys():
            if old.get(name) != new.get(name):
                values = [snapshot[name].encode() if name in snapshot else None for snapshot in (old, new)]
                history.transitions.append(Transition("south", name.encode(), *values, now_s))
    history.final["south"] = {key.encode(): Stored(value.encode()) for key, value in final.items()}
    for name in ("south", "west"):
        files = sites[name].members.gateways[1].state.rglob("*")
        history.disks[name] = [path.read_bytes() for path in files if path.is_file()]
    history.disks["south"] += [value.encode() for value in final.values()]  # its keys are in etcd
    invariants.check(history)


@pytest.fixture
def networks() -> Iterator[tuple[Network, Background]]:
    with network(NUMBERS.values()) as namespaces, closing(Background()) as switch:
        namespaces.enter(switch)
        yield namespaces, switch


@pytest.mark.long  # the linearizability checker needs Go
def test_a_gateway_is_drained_and_a_site_is_lost_under_load(networks, tmp_path: Path) -> None:
    namespaces, switch = networks
    porcupine, lines = Porcupine(tmp_path), dict[WanLink, set[str]]()
    before = {name: namespaces.command_prefix(number) for name, number in NUMBERS.items()}

    def link_address(source: str, target: str, port: int) -> str:
        line = WanLink(
            port, switch, delay_s=DELAY_S, host=namespaces.host(NUMBERS[target]), listen=f"{SUBNET}.254"
        )
        lines[line] = {source, target}
        return line.address

    with ExitStack() as stack:
        etcd = stack.enter_context(EtcdMembers(tmp_path, before=before["south"], max_txn_ops=1024))
        on_etcd = {"engine": "etcd", "etcd": {"addresses": list(etcd.settings().addresses)}}
        sites = RealSites(
            tmp_path,
            list(NUMBERS),
            count={"north": 3, "south": 1, "west": 1},
            rules=RULES,
            ways=link_address,
            hosts={name: namespaces.host(number) for name, number in NUMBERS.items()},
            before=before,
            storage={"south": on_etcd},
        )
        stack.push(sites)
        sites.start()
        north, south = sites["north"], sites["south"]
        until(
            lambda: len(re.findall(r"connected for", north.cluster("sites"))) == 2,
            "the links",
            within_s=90,
        )
        until(lambda: re.search(r"orders/\* +north", south.cluster("leads")), "that south knows who leads")
        speaker = int(re.search(r"represented by member (\d)", north.cluster("sites"))[1])
        at_north = stack.enter_context(
            closing(LoadClient("north", north, speaker, before["north"], tmp_path))
        )
        at_south = stack.enter_context(closing(LoadClient("south", south, 1, before["south"], tmp_path)))
        programs = at_north, at_south
        for program in programs:
            program.await_orders(10)
        for key, value in (("released/bread", "1"), ("pictures/1", PICTURE)):
            assert "put is done" in north.cluster("put", key, value)

        north.cluster("drain", number=speaker)
        other = speaker % 3 + 1
        until(
            lambda: re.search(rf"represented by member [^{speaker}]", north.cluster("sites", number=other)),
            "an heir",
        )
        for program in programs:
            program.await_orders(20)
        failed = [record for program in programs for record in program.writes() if "error" in record]
        assert not failed, "a call failed while a gateway was drained"

        before_loss = at_south.values()
        lost_ns = time.monotonic_ns()
        for line, ends in lines.items():
            if "north" in ends:
                line.cut()
        north.stop()
        at_north.close()
        stopped_ns = time.monotonic_ns()
        at_south.await_orders(5, within_s=3 * RTO_S)
        at_south.end()
        final = at_south.values()

    check_invariants(sites, programs, before_loss, final)
    surviving = final.keys()
    recovery_s = (at_south.done("orders/", after_ns=stopped_ns)[0]["end"] - lost_ns) / 1e9
    lost_ends_ns = [record["end"] for record in at_north.done("notes/") if record["key"] not in surviving]
    lacking_s = (lost_ns - min([lost_ns, *lost_ends_ns])) / 1e9
    print(f"recovery time {recovery_s:.1f} s, recovery point {lacking_s:.2f} s, {len(surviving)} keys")
    assert recovery_s <= RTO_S
    assert lacking_s <= RPO_S
    assert {"released/bread", "pictures/1"} & surviving == {"released/bread"}
    orders = [record for program in programs for record in program.done("orders/")]
    assert {record["key"] for record in orders} <= surviving, "a confirmed order is lost"
    assert not [record for record in at_south.writes("notes/") if "error" in record], (
        "south did not work alone"
    )
    history = [
        record
        for program in programs
        for record in program.writes(REGISTER)
        if record["outcome"] in {"done", "unknown"}
    ]
    # The write that was in flight when north's client was killed may have been applied.
    last = at_north.writes("notes/")[-1]
    history.append({"value": f"north {last['key'].rpartition('/')[2]}", "begin": last["begin"]})
    assert len(history) > 10
    assert porcupine.is_linearizable(history)
