"""Every example in docs/gateways/cluster.md is run."""

from __future__ import annotations

import asyncio
import re
import textwrap
from pathlib import Path
from typing import Any

from gateway.cluster.config import ClusterSection
from gateway.cluster.incoming import client_name_of
from gateway.cluster.settings.cache import CacheSection
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.cluster.credentials import Certificates, certificates, make_client, running_member

__all__ = ["certificates"]
TEXT = (Path(__file__).parents[2] / "docs/gateways/cluster.md").read_text()
SITE = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 10.0.0.1}}
devices: {pump: {link: plc, unit: 1, tags: {sp: {at: "hr:0", type: int16, write: {}}}}}
uplinks: {broker: {kind: mqtt, url: "mqtt://10.0.0.2"}}
"""


def blocks(language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", TEXT, re.DOTALL)


def test_example_configurations_load(tmp_path: Path) -> None:
    _tutorial, first, commands, cache, pbft = blocks("yaml")  # test_tutorials.py runs the tutorial
    names = (
        "ca.pem",
        "member-1.pem",
        "member-1.key",
        "own.secret",
        "members.public",
        "station-4.pem",
        "station-4.key",
    )
    for name in names:
        (tmp_path / name).write_text("x")
        (tmp_path / name).chmod(0o600)
    (tmp_path / "gateway.yaml").write_text(SITE + first + commands)
    site = load(tmp_path, kinds())
    assert site.section(ClusterSection) is not None
    assert site.commands[0].model.when == "leading"
    four = first.replace("{1: ", '{4: "10.0.0.14:7400", 1: ')
    (tmp_path / "gateway.yaml").write_text(SITE + four + pbft)
    changed = load(tmp_path, kinds()).section(ClusterSection)
    assert changed is not None
    assert changed.algorithm == "pbft"
    (tmp_path / "gateway.yaml").write_text(SITE + cache)
    outside = load(tmp_path, kinds()).section(CacheSection)
    assert outside is not None
    assert (outside.max_bytes, outside.write) == (2 * 10**9, "back")
    [of_member] = re.findall(r"needs no addresses or certificates: `(.*?)`", TEXT)
    (tmp_path / "gateway.yaml").write_text(SITE + first + of_member)
    inside = load(tmp_path, kinds()).section(CacheSection)
    assert inside is not None
    assert (inside.cluster, sorted(inside.members), inside.cert) == ("plant-north", [1, 2, 3], "member-1.pem")


def test_example_programs_run(tmp_path: Path, certificates: Certificates) -> None:
    program, watching, leasing = blocks("python")
    files = certificates.files(client_name_of("plant"))
    expected = {b"recipe/2": b"b"}
    namespace: dict[str, Any] = {
        "ca": files.ca,
        "cert": files.cert,
        "key": files.key_file,
        "expected": expected,
    }

    def define(head: str, text: str) -> Any:
        exec(f"async def {head}:\n" + textwrap.indent(text, "    "), namespace)
        return namespace[head.partition("(")[0]]

    async def go() -> None:
        async with running_member(tmp_path, certificates) as member:
            bound = member.incoming.listener.bound
            assert bound is not None
            text = program.replace('"10.0.0.11", 7400', f'"{bound[0]}", {bound[1]}')
            text = text.replace("plant-north", "plant")
            revision, item = await define("run()", text + "    return revision, held")()
            assert item.value == b"42"
            assert revision == item.revision

            async with make_client(member, certificates, patience_s=20.0) as client:
                await client.put(b"recipe/1", b"a")
                follow = define("follow(client)", watching + "    if copy == expected:\n        return copy")
                following = asyncio.ensure_future(follow(client))
                await client.put(b"recipe/2", b"b")
                await client.delete(b"recipe/1")
                assert await following == expected
                await define("lease(client)", leasing + "    assert await client.get(b'shift/line-1')")(
                    client
                )
                assert await client.get(b"shift/line-1") is None

    asyncio.run(go())
