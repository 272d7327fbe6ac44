"""Detection of disks that are certainly unencrypted, using fake Linux /proc, /sys and /dev trees."""

from __future__ import annotations

import fcntl
from pathlib import Path
from typing import Any

import pytest

from gateway.disk.disk_encryption import unencrypted_device
from gateway.disk.memory_card import is_on_memory_card


class Machine:
    """A fake machine with disks and mounts."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.mounts: list[str] = []
        for directory in ("proc/self", "sys/dev/block", "sys/class/block", "dev/mapper", "data/state"):
            (root / directory).mkdir(parents=True)

    def disk(self, name: str, number: str, *, uuid: str = "", on: tuple[str, ...] = (), of: str = "") -> None:
        """Add a block device. `of` is the parent disk of a partition; `on` lists the underlying devices."""
        device = self.root / "sys/devices" / of / name
        (device / "slaves").mkdir(parents=True)
        if of:
            (device / "partition").write_text("1\n")
            (device / "slaves").rmdir()
        if uuid:
            (device / "dm").mkdir()
            (device / "dm/uuid").write_text(uuid + "\n")
        for below in on:
            (device / "slaves" / below).symlink_to((self.root / "sys/class/block" / below).resolve())
        (self.root / "sys/class/block" / name).symlink_to(device)
        (self.root / "sys/dev/block" / number).symlink_to(device)
        (self.root / "dev" / name).touch()

    def mount(self, number: str, mount_point: Path, source: str, kind: str = "ext4") -> None:
        escaped = str(mount_point).replace(" ", "\\040")
        self.mounts.append(f"36 25 {number} / {escaped} rw,noatime shared:1 - {kind} {source} rw")
        (self.root / "proc/self/mountinfo").write_text("\n".join(self.mounts) + "\n")

    def find_unencrypted(self, directory: Path | None = None) -> str:
        return unencrypted_device(directory or self.root / "data/state", root=self.root)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    fake = Machine(tmp_path / "my root")
    fake.disk("sda", "8:0")
    fake.disk("sda2", "8:2", of="sda")
    fake.disk("sdb", "8:16")
    fake.disk("dm-0", "254:0", uuid="CRYPT-LUKS2-0d1f-luks", on=("sda2",))
    fake.mount("8:2", Path("/"), "/dev/sda2")
    return fake


def test_unencrypted_partition_is_reported(machine: Machine) -> None:
    assert machine.find_unencrypted() == "/dev/sda2"
    assert machine.find_unencrypted(machine.root / "data/not/there/yet") == "/dev/sda2"
    machine.mount("8:16", machine.root / "data", "/dev/root")
    assert machine.find_unencrypted() == "/dev/sdb", "the deepest mount counts, and its real name"


def test_luks_is_detected_below_lvm_partitions_and_raid(machine: Machine) -> None:
    data = machine.root / "data"
    machine.mount("254:0", data, "/dev/mapper/luks")
    assert machine.find_unencrypted() == ""
    machine.disk("dm-1", "254:1", uuid="LVM-kQ3x", on=("dm-0",))
    machine.mount("254:1", data, "/dev/mapper/vg-data")
    assert machine.find_unencrypted() == ""
    machine.disk("dm-2", "254:2", uuid="part1-CRYPT-LUKS1-77aa", on=("dm-0",))
    machine.mount("254:2", data, "/dev/mapper/luks1")
    assert machine.find_unencrypted() == ""
    machine.disk("md0", "9:0", on=("dm-0",))
    machine.disk("md0p1", "259:0", of="md0")
    machine.mount("259:0", data, "/dev/md0p1")
    assert machine.find_unencrypted() == ""


def test_one_unencrypted_disk_among_several_is_reported(machine: Machine) -> None:
    machine.disk("dm-1", "254:1", uuid="LVM-kQ3x", on=("dm-0", "sdb"))
    (machine.root / "dev/mapper/vg-data").touch()
    machine.mount("254:1", machine.root / "data", "/dev/mapper/vg-data")
    assert machine.find_unencrypted() == "/dev/mapper/vg-data"


def test_btrfs_is_found_by_its_device(machine: Machine) -> None:
    (machine.root / "dev/mapper/luks").symlink_to(machine.root / "dev/dm-0")
    machine.mount("0:31", machine.root / "data", "/dev/mapper/luks", "btrfs")
    assert machine.find_unencrypted() == ""
    machine.mount("0:32", machine.root / "data", "/dev/sdb", "btrfs")
    assert machine.find_unencrypted() == "/dev/sdb"


@pytest.mark.parametrize(
    ("number", "source", "kind"),
    [
        ("0:40", "tank/data", "zfs"),
        ("0:41", "overlay", "overlay"),
        ("0:42", "nas:/x", "nfs"),
        ("7:0", "/dev/loop0", "ext4"),
        ("8:99", "/dev/sdz", "ext4"),
    ],
)
def test_storage_that_cannot_be_inspected_is_not_reported(
    machine: Machine, number: str, source: str, kind: str
) -> None:
    machine.mount(number, machine.root / "data", source, kind)
    assert machine.find_unencrypted() == ""


def test_nothing_is_reported_without_proc_and_sys(tmp_path: Path) -> None:
    assert unencrypted_device(tmp_path, root=tmp_path) == ""


def test_directory_encrypted_by_file_system_is_not_reported(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def flags(_descriptor: int, request: int, _data: bytes) -> Any:
        assert request & 0xFFFF == 0x6601  # FS_IOC_GETFLAGS: 'f', 1
        return (0x80800).to_bytes(4, "little") + bytes(4)

    monkeypatch.setattr(fcntl, "ioctl", flags)
    assert machine.find_unencrypted() == ""


@pytest.mark.parametrize(
    ("number", "is_card"), [("8:2", False), ("254:0", False), ("179:2", True), ("254:7", True)]
)
def test_memory_card_is_detected_also_below_encryption(
    machine: Machine, number: str, *, is_card: bool
) -> None:
    machine.disk("mmcblk0", "179:0")
    machine.disk("mmcblk0p2", "179:2", of="mmcblk0")
    machine.disk("dm-7", "254:7", uuid="CRYPT-LUKS2-card", on=("mmcblk0p2",))
    machine.mount(number, machine.root / "data", "/dev/root")
    assert is_on_memory_card(machine.root / "data/not/there/yet", root=machine.root) is is_card
