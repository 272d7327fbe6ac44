"""Limits, slow transfers, streams and ended leases in Go and Rust, on real services in this process."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, Final

import pytest
from edge_gateway.generated.storage_service_pb2 import RevokeLeasesRequest

from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from tests.clients.programs import go_program, run, rust_program
from tests.clients.sdk_rig import ResponseDropper, make_client
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members
from tests.support.dead_port import dead_port
from tests.support.timeouts import slowness, within

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

GO: Final = """
package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	eg "edgegateway"
)

func must[Answer any](answer Answer, err error) Answer {
	if err != nil {
		panic(err)
	}
	return answer
}

func refused[Answer any](_ Answer, err error) { fmt.Println(err.(*eg.Error).Field) }

func main() {
	ctx := context.Background()
	client := must(eg.NewClient(eg.Options{Timeout: must(time.ParseDuration(os.Args[3] + "s"))}, os.Args[2]))
	switch os.Args[1] {
	case "refused":
		large := eg.Write{Key: "a", Value: make([]byte, 5_000_000)}
		refused(client.WriteMany(ctx, eg.Write{Key: "b"}, large))
		refused(client.Transact(ctx, nil, nil, []eg.Operation{eg.Delete("b"), large}))
		refused(client.Write(ctx, eg.Write{Key: "a", Labels: eg.Labels{"n": string(large.Value)}}))
	case "labels":
		labels, keys := eg.Labels{}, []string{}
		for number := range 60 {
			labels[fmt.Sprint("n", number)] = strings.Repeat("x", 1000)
		}
		var writes sync.WaitGroup
		for number := range 100 {
			key := fmt.Sprint(number)
			keys = append(keys, key)
			writes.Go(func() { must(client.Write(ctx, eg.Write{Key: key, Labels: labels})) })
		}
		writes.Wait()
		for _, entry := range must(client.ReadMany(ctx, keys)) {
			fmt.Println(entry.Key)
		}
	case "transfer":
		var copied bytes.Buffer
		must(client.Upload(ctx, eg.Object{Key: "o"}, bytes.NewReader(make([]byte, 7<<20))))
		must(client.Download(ctx, "o", &copied))
		fmt.Println(copied.Len())
	case "watch":
		_, err := must(client.WatchFrom(ctx, 1, "a/")).Next()
		fmt.Println(err)
	case "list":
		listing := must(client.ListAll(ctx, "a/"))
		fmt.Println(must(must(client.WatchFrom(ctx, listing.Revision+1, "a/")).Next()).Key)
	case "lease":
		lease := must(client.Lease(ctx, 20*time.Second))
		must(client.Write(ctx, eg.Write{Key: "lock", Lease: lease.ID}))
		<-lease.Lost()
		fmt.Println(lease.Check())
	}
}
"""

RUST: Final = """
use std::time::Duration;

use edge_gateway::*;
use tokio_stream::{Stream, StreamExt};

fn is_stream<S: Stream<Item = Result<Item>> + Send + Sync + Unpin, Item>() {}

#[tokio::main]
async fn main() -> Result<()> {
    is_stream::<Pages<Tag>, Tag>();
    is_stream::<Subscription, TagUpdate>();
    is_stream::<Readings, Reading>();
    is_stream::<Watch, Change>();
    let words: Vec<String> = std::env::args().collect();
    let timeout = Duration::from_secs_f64(words[3].parse().unwrap());
    let client = Client::new([&words[2]], Options { timeout, ..Default::default() })?;
    match words[1].as_str() {
        "refused" => {
            let large = Write::new("a", vec![0; 5_000_000]);
            let error = client.write_many(vec![Write::new("b", ""), large.clone()]).await.unwrap_err();
            println!("{}", error.field);
            let otherwise = vec![Operation::Delete("b".into()), Operation::Write(large)];
            println!("{}", client.transact(vec![], vec![], otherwise).await.unwrap_err().field);
            let write = Write::new("a", "").label("n", "x".repeat(5_000_000));
            println!("{}", client.write(write).await.unwrap_err().field);
            assert_eq!(client.list("").fold(0, |errors, _| errors + 1).await, 1);
        }
        "labels" => {
            let keys: Vec<_> = (0..100).map(|number| number.to_string()).collect();
            let mut writes = tokio::task::JoinSet::new();
            for key in &keys {
                let label = |write: Write, number| write.label(format!("n{number}"), "x".repeat(1000));
                let (client, write) = (client.clone(), (0..60).fold(Write::new(key, ""), label));
                writes.spawn(async move { client.write(write).await.unwrap() });
            }
            writes.join_all().await;
            for entry in client.read_many(&keys.iter().map(String::as_str).collect::<Vec<_>>()).await? {
                println!("{}", entry.unwrap().key);
            }
        }
        "transfer" => {
            let mut copied = Vec::new();
            client.upload(Object::new("o"), vec![0; 7 << 20].as_slice()).await?;
            client.download("o", &mut copied).await?;
            println!("{}", copied.len());
        }
        "watch" => println!("{}", client.watch_from(1, &["a/"]).await?.next().await.unwrap_err()),
        "list" => {
            let watch = client.watch_from(client.list_all("a/").await?.revision + 1, &["a/"]).await?;
            println!("{}", watch.take(1).collect::<Result<Vec<_>>>().await?[0].key);
        }
        _ => {
            let lease = client.lease(Duration::from_secs(20)).await?;
            client.write(Write::new("lock", "").lease(lease.id)).await?;
            println!("{}", lease.lost().await);
        }
    }
    Ok(())
}
"""


@pytest.fixture(scope="module", params=["go", "rust"])
def program(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("compiled")
    return go_program(GO, folder) if request.param == "go" else rust_program(RUST, folder)


async def output(program: Path, case: str, port: int, timeout_s: float = 60) -> list[str]:
    return (await asyncio.to_thread(run, program, case, f"127.0.0.1:{port}", str(timeout_s))).splitlines()


@in_loop
async def test_oversized_requests_are_rejected_without_a_gateway(program: Path) -> None:
    fields = await output(program, "refused", dead_port(), 0.2)
    assert fields == ["writes[1].value", "otherwise[1].write.value", "request"]


@in_loop
async def test_large_labels_are_split_over_several_requests(program: Path, tmp_path: Path) -> None:
    async with members(tmp_path) as (member,):
        assert await output(program, "labels", member.port) == [str(number) for number in range(100)]


@in_loop
async def test_a_transfer_that_makes_progress_outlasts_the_timeout(program: Path, tmp_path: Path) -> None:
    timeout_s = 2 * slowness()

    async def slowly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Pass 1 MiB in a fifth of the timeout."""
        try:
            while data := await reader.read(1 << 16):
                await asyncio.sleep(len(data) / (1 << 20) * timeout_s / 5)
                writer.write(data)
        finally:
            writer.close()

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        responses, requests = await asyncio.open_connection("127.0.0.1", member.port)
        await asyncio.gather(slowly(reader, requests), slowly(responses, writer), return_exceptions=True)

    async with members(tmp_path) as (member,), await asyncio.start_server(relay, "127.0.0.1") as line:
        port = line.sockets[0].getsockname()[1]
        assert await output(program, "transfer", port, timeout_s) == [str(7 << 20)]


@in_loop
async def test_a_watch_that_only_opens_times_out(
    program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def without_store(*_: object, **__: object) -> Any:
        raise Failure(REASON_UNAVAILABLE, "this member has had no contact with the store")

    async with members(tmp_path) as (member,):
        monkeypatch.setattr(member.copy, "subscribe", without_store)
        (error,) = await output(program, "watch", member.port, slowness())
    assert error.startswith("no gateway responded within")


@in_loop
async def test_a_watch_after_a_list_reports_what_changed_between_pages(
    program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Stalling(ResponseDropper):
        """Fails the second page until the test has written."""

        is_written = False

        def readmit(self, method: str, request: Any, application: object, response: Any) -> float:
            if method.endswith("/List") and request.page_token and not self.is_written:
                stalled.set()
                raise Failure(REASON_UNAVAILABLE, "not yet")
            return 0.0

    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.PAGE_BYTES", 0)
    stalled, stalling = asyncio.Event(), Stalling()
    async with members(tmp_path, judge=stalling) as (member,), make_client(member) as client:
        for key in ("a/1", "a/2"):
            await client.write(key, "old")
        running = asyncio.create_task(output(program, "list", member.port))
        await within(30, stalled.wait())
        await client.write("a/1", "new")
        stalling.is_written = True
        assert await running == ["a/1"]


@in_loop
async def test_holder_is_notified_when_its_lease_is_revoked(program: Path, tmp_path: Path) -> None:
    async with members(tmp_path) as (member,), make_client(member) as client, client.watch("lock") as changes:
        running = asyncio.create_task(output(program, "lease", member.port))
        entry = (await within(30, anext(changes))).entry
        assert entry is not None
        await client.calls.read("StorageService/RevokeLeases", RevokeLeasesRequest(leases=[entry.lease]))
        assert await running == [f"lease {entry.lease} has ended: it expired or was revoked"]
