"""How a gateway becomes a member, what is refused then, and what people may ask of one that runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.supervisor import Supervisor
from gateway.cluster.api import ClusterRequest, Interest, interest_of, request_of, routes
from gateway.cluster.embedded.begin import begin
from gateway.cluster.embedded.service import EmbeddedMember
from gateway.cluster.plan import cluster_lines
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.views.source import ClusterView
from tests.api.v1_rig import ask, ports_with, router_of
from tests.cluster.embedded.cluster_site import section_of, site
from tests.virtual_time import run


def view_of(config: Path, state: Path) -> ClusterView:
    """As a gateway that starts there sees it."""

    async def look() -> ClusterView:
        found, section = section_of(config)
        member = EmbeddedMember(
            home=found.directory,
            state=state,
            filesystem=RealFileSystem(),
            clock=SystemClock(),
            supervisor=Supervisor(),
        )
        member.prepare(section)
        return member.view()

    return run(look())


def tree(folder: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


def test_a_member_is_born_once(tmp_path: Path) -> None:
    config = site(tmp_path / "site")
    said = begin(config, tmp_path, is_joining=False)
    assert said == "member 1 of plant begins with members 1, 2, 3"
    before = tree(tmp_path)
    with pytest.raises(GatewayError, match="a member of a cluster is there already: nothing is changed"):
        begin(config, tmp_path, is_joining=True)
    assert tree(tmp_path) == before


def test_two_members_are_never_called_safe(tmp_path: Path) -> None:
    config = site(tmp_path / "site", members='{1: "127.0.0.1:7401", 2: "127.0.0.1:7402"}')
    assert begin(config, tmp_path, is_joining=False).endswith("; no member may fail: that takes three")
    first, *others = cluster_lines(section_of(config)[1])
    assert first == "cluster plant: member 1 of 2, none may fail: that takes three"
    assert any("anybody who reaches its port" in line for line in others)
    assert any("2 members survive no more than 1" in line for line in others)


@pytest.mark.parametrize(
    ("member", "name", "found"),
    [
        (2, "plant", "found member 1 of plant, the configuration says member 2 of plant"),
        (1, "other", "found member 1 of plant, the configuration says member 1 of other"),
    ],
)
def test_the_log_of_another_member_is_not_touched(tmp_path: Path, member: int, name: str, found: str) -> None:
    begin(site(tmp_path / "site"), tmp_path / "state", is_joining=False)
    before = tree(tmp_path / "state")
    view = view_of(site(tmp_path / "changed", member=member, name=name), tmp_path / "state")
    assert view.state == "stopped"
    assert found in view.reason
    assert tree(tmp_path / "state") == before


def test_a_gateway_without_a_member_says_how_to_begin(tmp_path: Path) -> None:
    view = view_of(site(tmp_path / "site"), tmp_path)
    assert view.state == "stopped"
    assert "`gateway cluster init DIR` on each gateway begins one" in view.reason


def test_a_site_without_the_section_is_told_what_to_write(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw}\n")
    with pytest.raises(ConfigError, match="no section `cluster`, expected cluster:"):
        begin(tmp_path, tmp_path / "state", is_joining=False)


def test_a_spoiled_snapshot_begins_nothing(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"no snapshot")
    with pytest.raises(GatewayError, match="its checksum does not match"):
        begin(site(tmp_path / "site"), tmp_path / "state", is_joining=False, snapshot=tmp_path / "file")
    assert tree(tmp_path / "state") == {}


# What people ask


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
def test_requests_are_understood(method: str, path: str, query: str, expected: ClusterRequest) -> None:
    assert request_of(method, path, query) == expected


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
def test_other_wishes_are_refused(method: str, path: str, query: str, found: str) -> None:
    with pytest.raises(ValueError, match=found):
        request_of(method, path, query)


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
def test_who_does_not_say_what_to_watch_is_told_how(method: str, query: str, found: str) -> None:
    with pytest.raises(ValueError, match=found):
        interest_of(method, query)


class Shut:
    """A source that nobody may ask."""

    def serves(self, _path: str) -> bool:
        return True

    def large_values(self) -> None:
        return None

    def file_requests(self) -> Shut:
        return self

    def view(self) -> ClusterView:
        return ClusterView(name="plant", member=1, state="follower")

    def execute(self, request: ClusterRequest, **_: object) -> None:
        raise AssertionError(f"{request} was let through")

    def follow(self, interest: Interest, **_: object) -> None:
        raise AssertionError(f"{interest} was let through")


def test_the_store_is_not_on_the_network() -> None:
    router = router_of(routes(ports_with(Shut())))
    assert ask(router, "GET", "/v1/cluster").code == 200
    for method, path in (
        ("GET", "/v1/cluster/keys/a"),
        ("GET", "/v1/cluster/changes"),
        ("PUT", "/v1/cluster"),
        ("GET", "/v1/cluster/files/a"),
        ("PUT", "/v1/cluster/files/a"),
    ):
        assert ask(router, method, f"{path}?do=snapshot&key=a").code == 403
