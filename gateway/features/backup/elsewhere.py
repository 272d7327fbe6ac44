"""Names the data of programs that no backup of this gateway can contain, because it is on other machines."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.config.parsing.tree import Mapping, Node, Scalar, is_null, walk

_ENGINES = {"etcd": "etcd", "nats": "NATS"}
_DEFAULT_COPIES = 2


def stored_elsewhere(root: Mapping | None, *, with_objects: bool) -> Iterator[str]:
    """Yield a description of each omission, with its remedy. `root` is the configuration."""
    if root is None or _node(root, "storage") is None:
        return
    for key, name in _ENGINES.items():
        if _node(root, "storage", key) is not None:
            yield f"the keys and applications of programs, and the list of objects: back up {name} separately"
    if _node(root, "storage", "s3") is not None:
        yield "the content of objects: back up the S3 bucket separately"
    elif with_objects and isinstance(members := _node(root, "cluster", "members"), Mapping):
        stated = _node(root, "storage", "copies")
        copies = stated.value if isinstance(stated, Scalar) else None
        if len(members.items) > (copies if isinstance(copies, int) else _DEFAULT_COPIES):
            yield "object chunks that only other members have: back up every member that has `storage`"


def _node(root: Mapping, *path: str) -> Node | None:
    nodes = list(walk(root, path))
    return nodes[-1] if len(nodes) == len(path) and not is_null(nodes[-1]) else None
