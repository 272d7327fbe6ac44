"""The Rust SDK: golden bytes and lost responses."""

from __future__ import annotations

import asyncio
import json
import random
from pathlib import Path

import pytest

from tests.clients.programs import cargo, run, rust_program
from tests.clients.sdk_rig import MIB, ResponseDropper
from tests.clients.writers import Writer
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

PROGRAM = """
use edge_gateway::{Client, Condition, Object, Operation, Options, Result, Write};

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let (source, copy) = (&words[0], format!("{}.copy", words[0]));
    let client = Client::new(words[1..].to_vec(), Options::default())?;
    let mut changes = client.watch(&[""]).await?;
    client.write(Write::new("a", "1").if_revision(0)).await?;
    let conditions = vec![Condition::Value("a".into(), "1".into())];
    let then = [Write::new("a", "2"), Write::new("b", "")].map(Operation::Write);
    let held = client.transact(conditions, then.into(), vec![]).await?;
    client.upload_file(Object::new("o").if_revision(0), source).await?;
    client.download_file("o", &copy).await?;
    let is_same = std::fs::read(source)? == std::fs::read(&copy)?;
    let was_there = client.delete("a").await?;
    let mut heard = Vec::new();
    for _ in 0..5 {
        heard.push(changes.next().await?.key);
    }
    println!(r#"{{"held": {held}, "is_same": {is_same}, "was_there": {was_there}, "heard": {heard:?}}}"#);
    Ok(())
}
"""


def test_sdk_reads_and_writes_the_golden_bytes() -> None:
    cargo("test", "--lib")


@in_loop
async def test_each_write_is_applied_once_and_streams_resume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.PART_BYTES", 0)
    dropper, source = ResponseDropper(), tmp_path / "source"
    await asyncio.to_thread(source.write_bytes, random.Random(7).randbytes(3 * MIB + 3))
    program = await asyncio.to_thread(rust_program, PROGRAM, tmp_path)
    async with members(tmp_path, 2, judge=dropper) as gateways:
        dropper.lose = {"Write": {1}, "Transact": {1}, "Commit": {1}, "Delete": {1}}
        dropper.lose |= {
            "PutChunks": {2, 4},
            "Download": {3},
            "Watch": {2, 6},
        }  # one of them between two parts
        arguments = [str(source), *(f"127.0.0.1:{member.port}" for member in gateways)]
        assert json.loads(await asyncio.to_thread(run, program, *arguments)) == {
            "held": True, "is_same": True, "was_there": True, "heard": ["a", "a", "b", "o", "a"]
        }  # fmt: skip
        assert dropper.responses["PutChunks"] == 4 + 2
        assert dropper.responses["Write"] == 2


@in_loop
async def test_write_that_was_never_sent_fails_as_unavailable(tmp_path: Path) -> None:
    writer = await asyncio.to_thread(Writer, "rust", tmp_path / "rust")
    async with members(tmp_path) as (member,):
        await writer.start(f"127.0.0.1:{member.port}")
        assert await writer.write("recipes/1") == "recipes/1"
        await member.stop()
        for _ in range(3):
            assert (await writer.write("recipes/2")).startswith("Unavailable: no gateway responded")
    await writer.stop()
