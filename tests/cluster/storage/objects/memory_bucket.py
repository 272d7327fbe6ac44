"""An S3 bucket in memory."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.api.management.wire import S3Settings

S3 = S3Settings(url="http://127.0.0.1:1", bucket="gateways", region="", access_key="", secret="")


class MemoryBucket:
    """Stands in for `S3Bucket`, whose requests `engines/test_s3_chunks.py` tries on real stores."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.put, self.get = self.objects.__setitem__, self.objects.get

    def copy(self, source: str, name: str) -> bool:
        if source in self.objects:
            self.objects[name] = self.objects[source]
        return source in self.objects

    def remove(self, name: str) -> None:
        self.objects.pop(name, None)

    def names(self, prefix: str, *, after: str = "") -> Iterator[str]:
        return (name for name in sorted(self.objects) if name.startswith(prefix) and name > after)

    def close(self) -> None:
        """Do nothing: there are no connections."""
