"""A member accepts its own tokens while its copy of the store is behind."""

import msgspec
import pytest

from gateway.cluster.storage.applications.directory import Directory
from gateway.cluster.storage.applications.signing import PREFIX, PublishedKey
from gateway.core.encoding.jwt import base64url

KEY, VALUE = PREFIX + b"own", msgspec.json.encode(PublishedKey(base64url(bytes(32)), 1000))


@pytest.mark.parametrize("shown", ["never", "before", "after"])
def test_a_copy_removes_the_key_only_if_it_has_shown_it(shown):
    directory = Directory()
    if shown == "before":
        directory.apply_change(KEY, VALUE)
    directory.add_own_key(KEY, VALUE)
    if shown == "after":
        directory.apply_change(KEY, VALUE)
    directory.replace(PREFIX, {})
    assert (directory.key("own", 0) is not None) is (shown == "never")
    assert directory.key("own", 1000) is None
