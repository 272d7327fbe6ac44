"""The cases of `objects/test_ownership.py` in a real S3 store."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import S3Settings
from gateway.cluster.storage.objects import object_storage
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from tests.cluster.storage.engines.s3_store import seaweedfs
from tests.cluster.storage.objects import test_ownership as cases

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(180)]
CASES = {
    "empty store": cases.test_an_empty_store_deletes_nothing_and_its_restore_ends_the_warning,
    "emptied store": cases.test_a_store_that_is_emptied_while_running_deletes_nothing,
    "older store": cases.test_an_older_store_deletes_nothing_until_it_is_confirmed,
    "earlier release": cases.test_chunks_of_an_earlier_release_are_adopted_only_by_their_own_store,
    "same name": cases.test_two_clusters_with_one_name_keep_each_other_s_objects,
    "restored copy": partial(
        cases.test_a_restored_copy_deletes_nothing_although_the_original_is_off, kind="same member"
    ),
    "clone": cases.test_a_cloned_machine_and_its_original_stop_each_other,
    "restarts": cases.test_restarts_and_new_members_raise_no_warning,
}


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Settings]:
    with seaweedfs(tmp_path_factory.mktemp("s3")) as settings:
        yield settings


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_chunks_are_deleted_only_by_their_owner(
    case: Callable[[cases.Place], None], store: S3Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The members' clocks are moved, and S3 rejects a signature with the wrong time.
    monkeypatch.setattr(object_storage, "S3Bucket", lambda *_: S3Bucket(store, SystemClock()))
    with closing(S3Bucket(store, SystemClock())) as bucket:
        for name in list(bucket.names("plant/")):
            bucket.remove(name)
        case(cases.Place(tmp_path, bucket))  # type: ignore[arg-type]  # it has the same methods
