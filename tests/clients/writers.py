"""A program for each compiled SDK.

It writes each key from its input, and prints what its watch then receives.

The arguments are the address, authority, application and secret. Unused ones are empty.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.clients.programs import go_program, rust_program

GO = """
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"edgegateway"
)

func write(client *edgegateway.Client, watch **edgegateway.Watch, key string) (heard string, err error) {
	ctx := context.Background()
	if *watch == nil {
		if *watch, err = client.Watch(ctx, "recipes/"); err != nil {
			return "", err
		}
	}
	if _, err := client.Write(ctx, edgegateway.Write{Key: key}); err != nil {
		return "", err
	}
	change, err := (*watch).Next()
	return change.Key, err
}

func main() {
	options := edgegateway.Options{Authority: os.Args[2], Timeout: time.Second}
	options.Application, options.Secret = os.Args[3], os.Args[4]
	client, err := edgegateway.NewClient(options, os.Args[1])
	if err != nil {
		panic(err)
	}
	var watch *edgegateway.Watch
	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		heard, err := write(client, &watch, keys.Text())
		var failed *edgegateway.Error
		if errors.As(err, &failed) {
			heard = fmt.Sprintf("%s: %s", failed.Kind, failed)
		}
		fmt.Println(heard)
	}
}
"""

RUST = """
use std::time::Duration;

use edge_gateway::{Client, Options, Result, Watch, Write};

async fn write(client: &Client, watch: &mut Option<Watch>, key: &str) -> Result<String> {
    if watch.is_none() {
        *watch = Some(client.watch(&["recipes/"]).await?);
    }
    client.write(Write::new(key, "")).await?;
    Ok(watch.as_mut().unwrap().next().await?.key)
}

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [address, authority, application, secret] = words.try_into().unwrap();
    let authority = (!authority.is_empty()).then(|| authority.into());
    let timeout = Duration::from_secs(1);
    let client = Client::new([address], Options { application, secret, authority, timeout })?;
    let mut watch = None;
    for key in std::io::stdin().lines() {
        match write(&client, &mut watch, &key?).await {
            Ok(heard) => println!("{heard}"),
            Err(error) => println!("{:?}: {error}", error.kind),
        }
    }
    Ok(())
}
"""


class Writer:
    """A running instance of the program."""

    def __init__(self, language: str, folder: Path) -> None:
        folder.mkdir()
        self._program = go_program(GO, folder) if language == "go" else rust_program(RUST, folder)
        self._process: asyncio.subprocess.Process | None = None

    async def start(
        self, address: str, *, authority: Path | str = "", who: tuple[str, str] = ("", "")
    ) -> None:
        """Start the program, after stopping any previous instance."""
        await self.stop()
        pipe = asyncio.subprocess.PIPE
        arguments = [address, str(authority), *who]
        self._process = await asyncio.create_subprocess_exec(
            self._program, *arguments, stdin=pipe, stdout=pipe
        )

    async def write(self, key: str) -> str:
        """Write a key. Return the key that the watch received, or the error's kind and text."""
        assert self._process is not None
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{key}\n".encode())
        return (await self._process.stdout.readline()).decode().strip()

    async def stop(self) -> None:
        """Close the program's input and wait for it to exit."""
        if self._process is not None:
            await self._process.communicate(b"")
