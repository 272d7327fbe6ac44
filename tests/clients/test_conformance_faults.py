"""Leases and timeouts of each SDK while gateways are frozen: clients/conformance/faults.json."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import edge_gateway as eg
import pytest

from tests.clients.failing_site import FailingCluster
from tests.clients.faults import run_faults
from tests.clients.programs import run
from tests.clients.sdk_rig import CONFORMANCE, LANGUAGES, credentials, etcd_section, nats_section, runner
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.storage_process import Storage

pytestmark = [pytest.mark.kills, pytest.mark.timeout(1800)]


@pytest.mark.parametrize("language", LANGUAGES)
def test_an_sdk_keeps_its_leases_and_timeouts(storage: Storage, language: str, tmp_path: Path) -> None:
    run_faults(storage, runner(language, tmp_path))


@pytest.fixture(
    scope="module",
    params=[
        "own",
        pytest.param("etcd", marks=pytest.mark.interop),
        pytest.param("nats", marks=[pytest.mark.interop, pytest.mark.long]),
    ],
)
def site(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[FailingCluster]:
    folder = tmp_path_factory.mktemp(request.param)
    with ExitStack() as stack:
        section: dict[str, Any] = {}
        if request.param == "etcd":
            section = etcd_section(stack.enter_context(EtcdMembers(folder, 1)))
        elif request.param == "nats":
            section = nats_section(stack.enter_context(NatsServers(folder, 1)))
        site = FailingCluster(folder / "site", **section)
        stack.callback(site.stop)
        yield site


@pytest.mark.parametrize("frozen", [pytest.param("follower", marks=pytest.mark.long), "leader"])
def test_short_leases_keep_their_keys_while_a_gateway_is_frozen(site: FailingCluster, frozen: str) -> None:
    leader = site.members.leader()
    number = leader if frozen == "leader" else leader % 3 + 1
    name, secret = site.platforms[1].credentials()
    addresses = site.addresses[number - 1 :] + site.addresses[: number - 1]
    with eg.Client(*addresses, application=name, secret=secret) as client, ExitStack() as stack:
        leases = {f"here/{seconds}": stack.enter_context(client.lease(seconds)) for seconds in (3, 5)}
        for key, lease in leases.items():
            client.write(key, "", lease=lease.id)
        site.send_signal(number, how=signal.SIGSTOP)
        try:
            time.sleep(12)
            assert [entry.key for entry in client.list("here/")] == [*leases]
            for lease in leases.values():
                lease.check()
        finally:
            site.send_signal(number, how=signal.SIGCONT)


def test_javascript_preserves_the_lease_ids_of_each_engine(site: FailingCluster, tmp_path: Path) -> None:
    options = [*credentials(site.platforms[1]), "--list", CONFORMANCE / "cases.json"]
    run(*runner("javascript", tmp_path), *options, *site.addresses)
