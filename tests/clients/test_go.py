"""The Go SDK: golden bytes, stubs, and lost responses."""

from __future__ import annotations

import asyncio
import json
import random
import sys
from pathlib import Path

import pytest

from tests.clients.programs import CLIENTS, build, go_program, run
from tests.clients.sdk_rig import MIB, ResponseDropper
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members
from tests.system.waiting import ROOT

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

PROGRAM = """
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"time"

	eg "edgegateway"
)

func must[Answer any](answer Answer, err error) Answer {
	if err != nil {
		panic(err)
	}
	return answer
}

func main() {
	ctx, source := context.Background(), os.Args[1]
	client := must(eg.NewClient(eg.Options{}, os.Args[2:]...))
	defer client.Close()
	changes := must(client.Watch(ctx))
	must(client.Write(ctx, eg.Write{Key: "a", Value: []byte("1"), IfRevision: eg.Revision(0)}))
	then := []eg.Operation{eg.Write{Key: "a", Value: []byte("2")}, eg.Write{Key: "b"}}
	held := must(client.Transact(ctx, []eg.Condition{eg.HasValue("a", []byte("1"))}, then, nil))
	must(client.UploadFile(ctx, eg.Object{Key: "o", IfRevision: eg.Revision(0)}, source))
	must(client.DownloadFile(ctx, "o", source+".copy"))
	isSame := bytes.Equal(must(os.ReadFile(source)), must(os.ReadFile(source+".copy")))
	wasThere := must(client.Delete(ctx, "a"))
	var heard []string
	for range 5 {
		heard = append(heard, must(changes.Next()).Key)
	}
	changes.Close()
	_, closed := changes.Next()
	short, cancel := context.WithTimeout(ctx, time.Nanosecond)
	defer cancel()
	_, late := client.Read(short, "a")
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"held": held, "isSame": isSame, "wasThere": wasThere, "heard": heard,
		"closed": closed != nil, "late": late.(*eg.Error).Kind,
	})
}
"""


def test_sdk_reads_and_writes_the_golden_bytes() -> None:
    build("go", "vet", "./...", cwd=CLIENTS / "go")
    build("go", "test", "./...", cwd=CLIENTS / "go")


def test_generated_messages_match_the_schema() -> None:
    build(sys.executable, ROOT / "script/generate-stubs", "--check", "--compiled", cwd=ROOT)


@in_loop
async def test_each_write_is_applied_once_and_streams_resume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.PART_BYTES", 0)
    dropper, source = ResponseDropper(), tmp_path / "source"
    await asyncio.to_thread(source.write_bytes, random.Random(7).randbytes(3 * MIB + 3))
    program = await asyncio.to_thread(go_program, PROGRAM, tmp_path)
    async with members(tmp_path, 2, judge=dropper) as gateways:
        dropper.lose = {"Write": {1}, "Transact": {1}, "Commit": {1}, "Delete": {1}}
        dropper.lose |= {
            "PutChunks": {2, 4},
            "Download": {3},
            "Watch": {2, 6},
        }  # one of them between two parts
        arguments = [str(source), *(f"127.0.0.1:{member.port}" for member in gateways)]
        assert json.loads(await asyncio.to_thread(run, program, *arguments)) == {
            "held": True, "isSame": True, "wasThere": True, "heard": ["a", "a", "b", "o", "a"],
            "closed": True, "late": "unavailable",
        }  # fmt: skip
        assert dropper.responses["PutChunks"] == 4 + 2
        assert dropper.responses["Write"] == 2
