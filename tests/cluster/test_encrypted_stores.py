"""Nothing that a node writes to an encrypted store is readable on the disk, which is an image in a file here."""

import os
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import LAUNCHER, NodeProcess
from tests.cluster.cut_cluster import free_ports, wait_until

DISK_BYTES = 256 << 20
PLAIN, ENCRYPTED = "a word that everybody may read", "the combination of the safe"


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """Mount a file system that can encrypt.  `disk.img` beside its directory has its bytes."""
    if os.name != "posix" or os.geteuid() != 0 or not shutil.which("mkfs.ext4"):
        pytest.skip("takes root and mkfs.ext4")
    image, directory = tmp_path / "disk.img", tmp_path / "disk"
    image.touch()
    os.truncate(image, DISK_BYTES)
    directory.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-O", "encrypt", image], check=True)
    if subprocess.run(["mount", "-o", "loop", image, directory], capture_output=True, check=False).returncode:
        pytest.skip("this machine does not mount images")
    yield directory
    subprocess.run(["umount", directory], check=False, capture_output=True)


def write(node: NodeProcess, text: str) -> None:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        connection.execute("CREATE TABLE safes (name TEXT)")
        connection.execute("INSERT INTO safes VALUES (?)", (text,))


@pytest.mark.long
def test_the_disk_has_rows_of_a_plain_store_but_not_of_an_encrypted_one(disk: Path) -> None:
    key, new_key = disk.parent / "key", disk.parent / "new-key"
    for path in (key, new_key):
        path.write_text(os.urandom(32).hex())
        path.chmod(0o600)
    store, plain = disk / "n1", NodeProcess(disk / "n2")
    node = NodeProcess(store, options=("--key-file", str(key)))
    try:
        plain.launch()
        write(node.start(), ENCRYPTED)
        write(plain.wait_serving(), PLAIN)
        for options, reason in (((), "is encrypted"), (("--key-file", str(key)), "in use by another process")):
            with pytest.raises(RuntimeError, match=reason):
                NodeProcess(store, options=options).start()
        rotate = ["dsdb", "node", "rotate-key", "--store", str(store), "--key-file", str(key), "--new-key-file", str(new_key)]
        subprocess.run(rotate, check=True, stdout=subprocess.PIPE)
        assert (store / "encrypted/db/CURRENT").exists()
        node.terminate()
        assert not (store / "encrypted/db").exists(), "the kernel still has the key"
        with pytest.raises(RuntimeError, match="not that of the store"):
            NodeProcess(store, options=("--key-file", str(key))).start()
        node = NodeProcess(store, options=("--key-command", f"cat {new_key}")).start()
        with dsdb.connect(f"dsdb://{node.address}") as connection:
            assert connection.execute("SELECT name FROM safes").fetchall() == [(ENCRYPTED,)]
    finally:
        node.terminate()
        plain.terminate()
    subprocess.run(["umount", disk], check=True)
    data = disk.with_suffix(".img").read_bytes()
    assert [text.encode() in data for text in (PLAIN, ENCRYPTED)] == [True, False]


@pytest.mark.long
def test_one_key_encrypts_the_stores_of_all_processes(disk: Path) -> None:
    key = disk.parent / "key"
    key.write_text(os.urandom(32).hex())
    key.chmod(0o600)
    machine = NodeProcess(disk / "m", listen=f"127.0.0.1:{free_ports(3)}", options=("--key-file", str(key), "--processes", "2"))
    try:
        write(machine.start(), ENCRYPTED)
        assert (machine.store / "encrypted/processes/2/db/CURRENT").exists()
        machine.terminate()
        assert not (machine.store / "encrypted/processes").exists(), "the kernel still has the key"
        with pytest.raises(RuntimeError, match="has 2 processes"):
            NodeProcess(machine.store, options=("--key-file", str(key), "--processes", "1")).start()
        assert not (machine.store / "encrypted/processes").exists(), "the kernel still has the key"
        with dsdb.connect(f"dsdb://{machine.start().address}") as connection:
            assert connection.execute("SELECT name FROM safes").fetchall() == [(ENCRYPTED,)]
    finally:
        machine.terminate()


@pytest.mark.long
def test_debug_commands_read_the_stores_of_all_processes(disk: Path) -> None:
    key = disk.parent / "key"
    key.write_text(os.urandom(32).hex())
    key.chmod(0o600)
    machine, with_key = (
        NodeProcess(disk / "m", listen=f"127.0.0.1:{free_ports(3)}", options=("--key-file", str(key), "--processes", "2")),
        ("--key-file", str(key)),
    )

    def debug(*words: str) -> str:
        done = subprocess.run([*LAUNCHER, "debug", *words, "--store", str(disk / "m")], capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def has_audit_logs() -> bool:
        with dsdb.connect(f"dsdb://{machine.address}", autocommit=True) as one, one.clone() as other:
            one.execute("SET CLUSTER SETTING audit_bytes = '1MiB'")
            other.execute("SELECT 1")
        return len(list(disk.rglob("audit.log"))) == 2

    def zipped(name: str, *words: str) -> list[str]:
        debug("zip", str(disk.parent / name), "--url", f"dsdb://{machine.address}", *words)
        with zipfile.ZipFile(disk.parent / name) as file:
            return [name for name in file.namelist() if name.startswith("logs/")]

    logs = ["logs/1-m/dsdb.log", "logs/1-m/processes/2/dsdb.log"]
    try:
        machine.start()
        wait_until(has_audit_logs, timeout_s=120)
        assert zipped("running.zip") == logs
        assert debug("audit", *with_key).count("follow from each other") == 2
        assert "in use by another process" in debug("salvage", *with_key)
    finally:
        machine.terminate()
    assert zipped("stopped.zip", *with_key) == logs
    assert "name its key by --key-file" in debug("audit")
    assert debug("audit", *with_key).count("follow from each other") == 2
    assert debug("salvage", *with_key).count("nothing to salvage") == 2
    assert debug("salvage", "--process", "2", *with_key).startswith("Process 2:\nAll data")
    assert "has no process 3" in debug("salvage", "--process", "3", *with_key)
    assert not (disk / "m/encrypted/processes").exists(), "the kernel still has the key"
