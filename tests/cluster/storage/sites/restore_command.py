"""Pass a simulated store through the code of `gateway cluster restore`."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.embedded.initialise import _restore
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.snapshots import Snapshots, decode_snapshot, encode_snapshot
from tests.disk.faulty import FaultyFileSystem


def restore_with_command(state: bytes) -> bytes:
    """Return the state with which a member starts after a snapshot of `state` was restored."""
    snapshots = Snapshots(Path("/snapshots"), FaultyFileSystem())
    snapshots.open()
    with TemporaryDirectory() as directory:
        file = Path(directory, "snapshot")
        file.write_bytes(
            encode_snapshot(Snapshot(Store.decode(state).applied_index, 1, Members((1,))), state)
        )
        _restore(file, snapshots, (1, 2, 3))  # a sole member's revisions would be random
    return decode_snapshot(snapshots.newest(GROUP))[1]
