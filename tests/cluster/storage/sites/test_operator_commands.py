"""Effects and output of `gateway cluster` for conflicts, and for paused or restored copies."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
from contextlib import contextmanager, nullcontext
from functools import partial
from types import SimpleNamespace
from urllib.parse import unquote

import msgspec
import pytest
from click.testing import CliRunner

from gateway.api.management.wire import WireRequest
from gateway.cluster.api import MOVED, PAUSED_COPY, ClusterRequest
from gateway.cluster.cli import storage_requests, store
from gateway.cluster.cli.group import cluster
from gateway.cluster.embedded.requests import ClusterRequests
from gateway.cluster.keyvalue.paused_rules import PausedKeys
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.rule_guards import RuleGuards
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.generated.object_service_pb2 import ListVersionsRequest
from gateway.cluster.storage.objects.object_service import ObjectService
from gateway.cluster.storage.objects.operator_reads import handle_read
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.sites.agreement.routing_engine import AgentRoutingEngine
from gateway.cluster.storage.sites.changes.conflicts import PreferYours
from gateway.cluster.wire.commands import Put, Transaction
from gateway.core.errors import GatewayError
from gateway.terminal.control_client import ControlRequestError
from tests.cluster.cache.simulated_line import SimulatedMember
from tests.cluster.storage.sites.monitored_sites import TWO, MonitoredPlant
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.restore_command import restore_with_command
from tests.support.virtual_time import VirtualLoop

RULES = [
    {"match": "a/*", "at": TWO},
    {"match": "paused/*", "at": TWO, "policies": ["predictive"], "rpo": "3m"},
]
GUARDS = RuleGuards([SiteRule.model_validate(rule) for rule in RULES], "south")


class Terminal:
    """An operator at south. The commands reach the real request handlers, without the control socket."""

    def __init__(self, runner, state):
        self.plant, self.run, self.state = MonitoredPlant(RULES), runner.run, state
        self.south = self.plant["south"]
        self.has_moved = False  # whether programs use etcd or NATS

    def wait(self, seconds=20):
        self.run(asyncio.sleep(seconds))

    def write(self, site, values):
        puts = tuple(Put(key.encode(), value.encode()) for key, value in values.items())
        self.run(self.plant[site].engine.change(Transaction((), puts)))

    def values(self):
        return [
            {key.decode(): value.decode() for key, value in user_keys(self.plant[site]).items()}
            for site in TWO
        ]

    def type(self, line):
        """Run a command of `gateway cluster`, and return its output and its error."""
        result = CliRunner().invoke(cluster, [*shlex.split(line), "--state", str(self.state)])
        assert result.exception is None or isinstance(result.exception, GatewayError), result.exception
        return result.output + str(result.exception or "")

    async def warnings(self, site):
        return self.plant.warnings(site)

    def copies(self):
        copies = DroppedCopies(self.south.engine, self.south.copy)
        copies.paused.when_restored = GUARDS.when_restored
        return copies

    def objects(self):
        copy, clock = self.south.copy, self.south.clock
        needs = SimpleNamespace(wait_until_announced=partial(asyncio.sleep, 0), holding=nullcontext)
        unused = dict.fromkeys(("replicas", "commits", "signer", "hashes", "sessions", "files"))
        retention = Retention(copy, clock=clock)
        return ObjectService(
            copy, retention=retention, needs=needs, clock=clock, evicted=self.copies(), **unused
        )

    def call_platform(self, method, path, _state, fields, timeout_s):
        path, body = path.removeprefix("/v1"), fields.get("body", "").encode()
        if path.startswith("/sites/objects/"):
            request = WireRequest(1, method, path, body=body)
            return self.run(handle_read(request, self.south.copy, self.objects())).body
        response = self.run(self.plant.request("south", path.removeprefix("/sites/"), method, body))
        if response.fault:
            raise ControlRequestError(response.code, response.fault)
        return response.body

    def call_member(self, _method, path, _state, fields):
        if self.has_moved:
            raise ControlRequestError(MOVED, "the store has moved")
        key, views = unquote(path.partition("/keys/")[2]), []
        request = ClusterRequest(action="get" if key else "list", key=key or fields["prefix"])
        member, service = SimulatedMember(self.south.engine.store), SimpleNamespace(wake=lambda: None)

        async def execute():
            requests = ClusterRequests(service, member, self.south.clock, GUARDS)
            requests.execute(request, done=views.append, refused=lambda *error: pytest.fail(str(error)))

        self.run(execute())
        return msgspec.json.encode(views[0])

    @contextmanager
    def separated(self):
        self.plant.cut(*TWO)
        yield
        self.plant.heal()
        self.wait(60)

    def restore_south(self):
        backup = restore_with_command(self.south.engine.store.encode())
        self.run(self.south.crash())
        self.south.engine.store = Store.decode(backup)
        self.run(self.south.start())
        self.wait()


@pytest.fixture
def terminal(tmp_path, monkeypatch):
    async def create():
        terminal = Terminal(runner, tmp_path)
        await terminal.plant.__aenter__()
        return terminal

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        terminal = runner.run(create())
        monkeypatch.setattr(storage_requests, "call", terminal.call_platform)
        monkeypatch.setattr(store, "call", terminal.call_member)
        terminal.wait(5)
        yield terminal
        runner.run(terminal.plant.__aexit__(None, None, None))


@pytest.mark.parametrize("winner", TWO)
def test_resolve_decides_no_key_that_was_not_named(terminal, winner):
    before = [{"a/1": "north", "a/new key": "north"}, {"a/1": "south"}]
    with terminal.separated():
        for site, values in zip(TWO, before, strict=True):
            terminal.write(site, values)
    refusal = terminal.type(f"resolve a/1 {winner}")
    terminal.wait()
    assert terminal.values() == before
    assert ("a/new key (deleted)" in refusal) is (winner == "south")
    [command] = re.findall(r"Nothing was changed.*`gateway cluster (.*)`", refusal)
    assert command == f"resolve a/1 'a/new key' {winner}"
    value = "north" if winner == "north" else "(removed)"
    assert terminal.type(command).splitlines() == [
        f"a/1: the value of {winner} now applies to all sites",
        f"a/new key was written together with it, and is now: {value}",
    ]
    terminal.wait()
    assert terminal.values() == [before[TWO.index(winner)]] * 2


def test_the_winning_site_also_decides_only_the_named_keys(terminal):
    with terminal.separated():
        terminal.write("north", {"a/1": "north", "a/2": "north"})
        terminal.write("south", {"a/1": "south", "a/2": "south"})
    request = PreferYours(b"a/1", terminal.plant["north"].parts[0].stream.agent_origin)
    with pytest.raises(GatewayError, match="written together with it: a/2"):
        terminal.run(terminal.south.request("north", request))
    assert [values["a/2"] for values in terminal.values()] == TWO


def test_resolve_decides_unrelated_keys_in_turn_and_reports_an_unknown_one(terminal):
    with terminal.separated():
        for site, key in ((site, key) for site in TWO for key in ("a/1", "a/2")):
            terminal.write(site, {key: site})
    assert terminal.type("resolve a/1 a/2 a/typo north").splitlines() == [
        "a/1: the value of north now applies to all sites",
        "a/2: the value of north now applies to all sites",
        "a/typo: this key has no conflict",
    ]
    assert terminal.values() == [{"a/1": "north", "a/2": "north"}] * 2


@pytest.mark.parametrize("is_known", [False, True], ids=["missing", "outdated"])
def test_a_plain_write_to_a_paused_copy_is_listed_as_a_conflict_with_both_values(terminal, is_known):
    if is_known:
        terminal.write("north", {"paused/1": "old"})
        terminal.run(terminal.plant["north"].parts[0].stream.send_requested("south", [b"paused/1"]))
    terminal.write("north", {"paused/1": "held back"})
    terminal.wait()
    assert terminal.values()[1] == ({"paused/1": "old"} if is_known else {})
    engine = AgentRoutingEngine(terminal.south.engine, terminal.south.copy, copies=terminal.copies())
    terminal.run(engine.change(Put(b"paused/1", b"plain")))
    terminal.wait()
    assert terminal.type("get paused/1") == f"{PAUSED_COPY}\nplain\n"
    assert PausedKeys(terminal.plant["north"].copy.get).rules().covering(b"paused/1")
    terminal.wait(180)  # the policy must send within the `rpo`
    assert terminal.values() == [{"paused/1": "held back"}, {"paused/1": "plain"}]
    for site in TWO:
        [conflict] = json.loads(terminal.run(terminal.plant.request(site, "conflicts")).body)
        assert {choice["value"] for choice in conflict["choices"]} == {"held back", "plain"}
        assert "gateway cluster conflicts" in str(terminal.run(terminal.warnings(site)))


@pytest.mark.parametrize(
    ("command", "has_moved"),
    [("get a/1", False), ("get a/*", False), ("get a/1", True), ("objects a/*", False)],
)
def test_commands_mark_the_shared_keys_of_a_restored_site(terminal, command, has_moved):
    terminal.write("south", {"a/1": "saved", "local/1": "saved"})
    terminal.wait()
    terminal.has_moved = has_moved
    with terminal.separated():
        terminal.restore_south()
        marked = terminal.type(command)
        assert PAUSED_COPY in marked
        assert PAUSED_COPY not in terminal.type(command.replace("a/", "local/"))
    assert terminal.type(command) == marked.partition("\n")[2]


def test_json_and_versions_mark_the_shared_keys_of_a_restored_site(terminal):
    def marks(key):
        [version] = terminal.run(terminal.objects().ListVersions(ListVersionsRequest(key=key), None)).entries
        return version.may_be_stale, json.loads(terminal.type(f"get {key} --json")).get("may_be_stale", False)

    terminal.write("south", {"a/1": "saved", "local/1": "saved"})
    terminal.wait()
    with terminal.separated():
        terminal.restore_south()
        assert (marks("a/1"), marks("local/1")) == ((True, True), (False, False))
        with pytest.raises(NoAnswer, match="this site was restored"):
            marks("a/missing")
    assert marks("a/1") == (False, False)
