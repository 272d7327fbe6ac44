"""Real S3 stores on loopback: SeaweedFS and Garage."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import S3Settings
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.core.errors import GatewayError
from gateway.features.demo.ports import free_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

HOST: Final = "127.0.0.1"
PORTS: Final = (
    "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc",
    "s3.port.grpc",
)  # fmt: skip


@contextmanager
def seaweedfs(folder: Path) -> Iterator[S3Settings]:
    """Run SeaweedFS with one access key and one bucket."""
    program, port = require("seaweedfs"), free_port()
    settings = S3Settings(f"http://{HOST}:{port}", "plant", "us-east-1", "gateway", "s3cret/with+signs=")
    keys = [{"accessKey": settings.access_key, "secretKey": settings.secret}]
    config = {"identities": [{"name": "gateway", "credentials": keys, "actions": ["Admin"]}]}
    (folder / "s3.json").write_text(json.dumps(config))
    options = {
        "dir": folder, "ip": HOST, "ip.bind": HOST, "s3.port": port, "s3.port.iceberg": 0,
        "s3.config": folder / "s3.json", "master.volumeSizeLimitMB": 64,
        **{name: free_port() for name in PORTS},
    }  # fmt: skip
    command = [program, "server", "-filer", "-s3", *(f"-{name}={value}" for name, value in options.items())]

    def initialise(bucket: S3Bucket) -> None:
        bucket.put("", b"")  # creates the bucket
        bucket.put("begin", bytes(1 << 20))  # creating the first volume takes a while
        bucket.put("warm/up", b"1")  # a new server can stall its next write for 15 s

    with _running(command, folder):
        _await(settings, initialise, folder)
        yield settings


@contextmanager
def garage(folder: Path) -> Iterator[S3Settings]:
    """Run Garage with one access key and one bucket."""
    program, port = require("garage"), free_port()
    settings = S3Settings(f"http://{HOST}:{port}", "plant", "garage", f"GK{'1a' * 12}", "2b" * 32)
    rpc = f"{HOST}:{free_port()}"
    options: dict[str, Any] = {
        "metadata_dir": str(folder / "meta"), "data_dir": str(folder / "data"), "db_engine": "sqlite",
        "replication_factor": 1, "rpc_bind_addr": rpc, "rpc_public_addr": rpc, "rpc_secret": "3c" * 32,
    }  # fmt: skip
    lines = [f"{name} = {json.dumps(value)}" for name, value in options.items()]
    lines += ["[s3_api]", f's3_region = "{settings.region}"', f'api_bind_addr = "{HOST}:{port}"']
    (folder / "garage.toml").write_text("\n".join(lines))
    default = {
        "GARAGE_DEFAULT_ACCESS_KEY": settings.access_key,
        "GARAGE_DEFAULT_SECRET_KEY": settings.secret,
        "GARAGE_DEFAULT_BUCKET": settings.bucket,
    }
    command = [program, "-c", folder / "garage.toml", "server", "--single-node", "--default-bucket"]
    with _running(command, folder, default):
        _await(settings, lambda bucket: bucket.put("begin", b"1"), folder)
        yield settings


@contextmanager
def _running(
    command: Sequence[object], folder: Path, more: Mapping[str, str] | None = None
) -> Iterator[None]:
    with (folder / "store.log").open("wb") as log:
        process = subprocess.Popen(
            [*map(str, command)], stdout=log, stderr=log, cwd=folder, env={**os.environ, **(more or {})}
        )
    try:
        yield
    finally:
        process.kill()
        process.wait(scaled_timeout(10))


def _await(settings: S3Settings, initialise: Any, folder: Path) -> None:
    """Wait until the store accepts writes."""
    bucket = S3Bucket(settings, SystemClock())

    def is_ready() -> bool:
        try:
            initialise(bucket)
        except GatewayError:
            return False
        return True

    until(is_ready, lambda: (folder / "store.log").read_text()[-2000:], within_s=60)
    bucket.close()


def storage_section(store: S3Settings, secret: Path) -> dict[str, Any]:
    """Return the `storage` configuration for an S3 store, and write its secret to the file `secret`."""
    secret.touch(0o600)
    secret.write_text(f"{store.secret}\n")
    location = {"url": store.url, "bucket": store.bucket, "region": store.region}
    return {"objects": "s3", "s3": {**location, "access_key": store.access_key, "secret_file": str(secret)}}
