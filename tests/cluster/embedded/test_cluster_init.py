"""Initialising a gateway as a cluster member, and parsing management requests to a running member."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.supervisor import Supervisor
from gateway.cluster.api import (
    ClusterRequest,
    WatchRequest,
    parse_cluster_request,
    parse_watch_request,
    routes,
)
from gateway.cluster.embedded.initialise import initialise_member
from gateway.cluster.embedded.service import EmbeddedMember
from gateway.cluster.plan import cluster_lines
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.views.source import ClusterView
from tests.api.v1_rig import make_ports, make_router, send_sync
from tests.cluster.embedded.cluster_site import load_section, site
from tests.support.virtual_time import run


def view_of(config: Path, state: Path) -> ClusterView:
    """Return the cluster view of a gateway started with this configuration and state directory."""

    async def load_view() -> ClusterView:
        loaded, section = load_section(config)
        member = EmbeddedMember(
            config_dir=loaded.directory,
            state=state,
            filesystem=RealFileSystem(),
            clock=SystemClock(),
            supervisor=Supervisor(),
        )
        member.prepare(section)
        return member.view()

    return run(load_view())


def tree(folder: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


def test_member_is_initialised_only_once(tmp_path: Path) -> None:
    config = site(tmp_path / "site")
    message = initialise_member(config, tmp_path, is_joining=False)
    assert message == "member 1 of plant is initialised (members: 1, 2, 3)"
    before = tree(tmp_path)
    with pytest.raises(GatewayError, match="a cluster member already exists, nothing was changed"):
        initialise_member(config, tmp_path, is_joining=True)
    assert tree(tmp_path) == before


def test_two_member_cluster_warns_that_it_is_not_fault_tolerant(tmp_path: Path) -> None:
    config = site(tmp_path / "site", members='{1: "127.0.0.1:7401", 2: "127.0.0.1:7402"}')
    assert initialise_member(config, tmp_path, is_joining=False).endswith(
        "; no failure is tolerated: fault tolerance needs three members"
    )
    first, *others = cluster_lines(load_section(config)[1])
    assert first == "cluster plant: member 1 of 2, none may fail: fault tolerance needs three members"
    assert any("anyone who can reach the port" in line for line in others)
    assert any("2 members tolerate no more failures than 1" in line for line in others)


@pytest.mark.parametrize(
    ("member", "name", "found"),
    [
        (2, "plant", "found member 1 of plant, but the configuration specifies member 2 of plant"),
        (1, "other", "found member 1 of plant, but the configuration specifies member 1 of other"),
    ],
)
def test_log_of_another_member_is_not_modified(tmp_path: Path, member: int, name: str, found: str) -> None:
    initialise_member(site(tmp_path / "site"), tmp_path / "state", is_joining=False)
    before = tree(tmp_path / "state")
    view = view_of(site(tmp_path / "changed", member=member, name=name), tmp_path / "state")
    assert view.state == "stopped"
    assert found in view.reason
    assert tree(tmp_path / "state") == before


def test_uninitialised_gateway_explains_how_to_create_a_cluster(tmp_path: Path) -> None:
    view = view_of(site(tmp_path / "site"), tmp_path)
    assert view.state == "stopped"
    assert "`gateway cluster init DIR` on each gateway to create a cluster" in view.reason


def test_missing_cluster_section_error_shows_the_expected_keys(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw}\n")
    with pytest.raises(ConfigError, match="no `cluster` section, expected cluster:"):
        initialise_member(tmp_path, tmp_path / "state", is_joining=False)


def test_corrupt_snapshot_initialises_nothing(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"no snapshot")
    with pytest.raises(GatewayError, match="checksum mismatch"):
        initialise_member(
            site(tmp_path / "site"), tmp_path / "state", is_joining=False, snapshot=tmp_path / "file"
        )
    assert tree(tmp_path / "state") == {}


# Management requests


@pytest.mark.parametrize(
    ("method", "path", "query", "expected"),
    [
        ("GET", "/v1/cluster/keys/a%2Fb", "", ClusterRequest(action="get", key="a/b")),
        ("GET", "/v1/cluster/keys", "prefix=", ClusterRequest(action="list")),
        ("GET", "/v1/cluster/keys", "prefix=a%2F", ClusterRequest(action="list", key="a/")),
        ("PUT", "/v1/cluster/keys/a", "value=1%202", ClusterRequest(action="put", key="a", value="1 2")),
        ("DELETE", "/v1/cluster/keys/a", "", ClusterRequest(action="delete", key="a")),
        ("PUT", "/v1/cluster", "do=transfer&member=2", ClusterRequest(action="transfer", member=2)),
        ("PUT", "/v1/cluster", "do=snapshot", ClusterRequest(action="snapshot")),
    ],
)
def test_valid_requests_are_parsed(method: str, path: str, query: str, expected: ClusterRequest) -> None:
    assert parse_cluster_request(method, path, query) == expected


@pytest.mark.parametrize(
    ("method", "path", "query", "found"),
    [
        ("PUT", "/v1/cluster/keys/", "value=1", "found no key"),
        ("GET", "/v1/cluster/keys", "", "expected GET with prefix=…"),
        ("PUT", "/v1/cluster/keys/a", "", "found no value"),
        ("POST", "/v1/cluster/keys/a", "", "found POST, expected GET, PUT or DELETE"),
        ("PUT", "/v1/cluster", "do=explode", "found 'explode'"),
        ("PUT", "/v1/cluster", "do=transfer", "member: found '0'"),
        ("PUT", "/v1/cluster", "do=remove&member=-1", "member: found '-1'"),
    ],
)
def test_invalid_requests_are_rejected(method: str, path: str, query: str, found: str) -> None:
    with pytest.raises(ValueError, match=found):
        parse_cluster_request(method, path, query)


@pytest.mark.parametrize(
    ("method", "query", "found"),
    [
        ("GET", "", "expected GET with key=… or prefix=…"),
        ("GET", "key=", "expected GET with key=…"),
        ("GET", "key=a&prefix=b", "expected GET with key=…"),
        ("PUT", "key=a", "expected GET"),
        ("GET", "key=a&after=-1", "after: found '-1', expected a revision"),
    ],
)
def test_invalid_watch_request_is_rejected_with_a_hint(method: str, query: str, found: str) -> None:
    with pytest.raises(ValueError, match=found):
        parse_watch_request(method, query)


class ForbiddenSource:
    """A source that fails the test if any request reaches it."""

    def serves(self, _path: str) -> bool:
        return True

    def large_values(self) -> None:
        return None

    def programs_store(self) -> None:
        return None

    def file_requests(self) -> ForbiddenSource:
        return self

    def view(self) -> ClusterView:
        return ClusterView(name="plant", member=1, state="follower")

    def execute(self, request: ClusterRequest, **_: object) -> None:
        raise AssertionError(f"{request} was let through")

    def follow(self, interest: WatchRequest, **_: object) -> None:
        raise AssertionError(f"{interest} was let through")


def test_store_routes_are_forbidden_over_the_network() -> None:
    router = make_router(routes(make_ports(ForbiddenSource())))
    assert send_sync(router, "GET", "/v1/cluster").code == 200
    for method, path in (
        ("GET", "/v1/cluster/keys/a"),
        ("GET", "/v1/cluster/changes"),
        ("PUT", "/v1/cluster"),
        ("GET", "/v1/cluster/files/a"),
        ("PUT", "/v1/cluster/files/a"),
    ):
        assert send_sync(router, method, f"{path}?do=snapshot&key=a").code == 403
