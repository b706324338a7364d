"""Keys of encrypted stores: how operators spell them, how another one replaces them, and what is refused."""

import base64
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from dsdb.storage.encryption import secret_key
from dsdb.storage.encryption.encrypted_store import FILES, EncryptedStore, check_plain
from dsdb.storage.encryption.secret_key import KeySource, parsed_key
from dsdb.storage.encryption.store_key import STORE_KEY, change_key, read_store_key, write_store_key
from dsdb.storage.errors import EncryptionError

KEY = bytes(range(0xE0, 0x100))


def key_file(path: Path, text: bytes) -> KeySource:
    path.write_bytes(text)
    path.chmod(0o600)
    return KeySource(path)


@pytest.mark.parametrize(
    "text",
    [
        KEY,
        KEY.hex().encode(),
        KEY.hex().upper().encode() + b"\r\n",
        base64.b64encode(KEY) + b"\n",
        base64.urlsafe_b64encode(KEY).rstrip(b"="),
        b"\xef\xbb\xbf" + KEY.hex().encode(),
    ],
)
def test_a_key_may_be_bytes_hexadecimal_or_base64(text: bytes) -> None:
    assert parsed_key(text, "it") == KEY


@pytest.mark.parametrize("text", [b"", b"\n", b"correct horse battery staple", KEY[:31], KEY.hex()[:-2].encode(), KEY + b"x", b"\xff" * 99])
def test_other_texts_are_no_keys_and_errors_do_not_quote_them(text: bytes) -> None:
    with pytest.raises(EncryptionError, match="expected 32 random bytes") as caught:
        parsed_key(text, "it")
    assert not text.strip() or repr(text)[2:-1] not in str(caught.value)


def test_files_and_commands_that_give_no_key_are_errors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    found = key_file(tmp_path / "key", KEY)
    assert found.read() == KeySource(command=f"cat {tmp_path}/key").read() == KEY
    with pytest.raises(EncryptionError, match="failed with exit code 3"):
        KeySource(command=f"cat {tmp_path}/key; exit 3").read()
    monkeypatch.setattr(secret_key, "COMMAND_S", 0.1)
    with pytest.raises(EncryptionError, match="has not ended"):
        KeySource(command="sleep 60 & sleep 60").read()
    with pytest.raises(EncryptionError, match="No such file"):
        KeySource(tmp_path / "none").read()
    (tmp_path / "key").chmod(0o644)
    with pytest.raises(EncryptionError, match="others may use the key file"):
        found.read()


@pytest.mark.skipif(sys.platform == "win32", reason="no SIGTERM")
def test_a_key_command_ends_with_the_node_that_waits_for_it() -> None:
    code = "from dsdb.storage.encryption.secret_key import KeySource; KeySource(command='echo runs >&2; sleep 60').read()"
    with subprocess.Popen([sys.executable, "-c", code], stderr=subprocess.PIPE) as process:
        assert process.stderr is not None
        assert process.stderr.readline() == b"runs\n"
        process.terminate()
        # Standard error ends when the command, which has it too, has ended.
        assert process.communicate(timeout=30) == (None, b"")
        assert process.returncode == 128 + signal.SIGTERM


def test_another_key_replaces_that_of_a_store(tmp_path: Path) -> None:
    files_key = os.urandom(64)
    old, new = key_file(tmp_path / "old", KEY), key_file(tmp_path / "new", KEY[::-1])
    with pytest.raises(EncryptionError, match="not an encrypted store"):
        change_key(tmp_path, old, new)
    write_store_key(tmp_path, files_key, old.read())
    with pytest.raises(EncryptionError, match="not that of the store"):
        change_key(tmp_path, new, new)
    change_key(tmp_path, old, new)
    assert read_store_key(tmp_path, new.read()) == files_key
    with pytest.raises(EncryptionError, match="not that of the store"):
        read_store_key(tmp_path, old.read())
    (tmp_path / STORE_KEY).write_text("{")
    with pytest.raises(EncryptionError, match="damaged"):
        read_store_key(tmp_path, new.read())


def test_a_key_for_a_plain_store_and_an_encrypted_store_without_one_are_refused(tmp_path: Path) -> None:
    key = key_file(tmp_path / "key", KEY)
    (tmp_path / "plain/db").mkdir(parents=True)
    check_plain(tmp_path / "plain")
    with pytest.raises(EncryptionError, match="start a new node with an empty store"):
        EncryptedStore(tmp_path / "plain", key)
    (tmp_path / "n1" / FILES / "db").mkdir(parents=True)
    with pytest.raises(EncryptionError, match="start its node with --key-file"):
        check_plain(tmp_path / "n1")
    with pytest.raises(EncryptionError, match=r"store-key.json is missing"):
        EncryptedStore(tmp_path / "n1", key)


@pytest.mark.skipif(sys.platform == "linux" and not os.path.ismount("/proc"), reason="takes a file system that cannot encrypt")
def test_a_file_system_that_does_not_encrypt_is_refused(tmp_path: Path) -> None:
    directory = Path("/proc/self") if sys.platform == "linux" else tmp_path
    with pytest.raises(EncryptionError, match="LUKS"):
        EncryptedStore(directory, key_file(tmp_path / "key", KEY))
