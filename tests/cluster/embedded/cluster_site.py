"""The configuration of a gateway that becomes a cluster member."""

from __future__ import annotations

from pathlib import Path

from gateway.cluster.config import ClusterSection
from gateway.config.load import load
from gateway.config.site import Site
from gateway.pipeline.plan.kinds import kinds

THREE = '{1: "127.0.0.1:7401", 2: "127.0.0.1:7402", 3: "127.0.0.1:7403"}'


def site(folder: Path, *, member: int = 1, name: str = "plant", members: str = THREE) -> Path:
    folder.mkdir(exist_ok=True)
    (folder / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw}\n"
        f"cluster: {{name: {name}, member: {member}, members: {members}}}\n"
    )
    return folder


def load_section(config: Path) -> tuple[Site, ClusterSection]:
    loaded = load(config, kinds())
    section = loaded.section(ClusterSection)
    assert section is not None
    return loaded, section
