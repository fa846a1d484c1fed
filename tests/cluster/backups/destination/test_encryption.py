"""Keys of the real age work in both directions, or the error names their kind."""

import os
import shutil
import socket
import subprocess
import threading
from io import BytesIO
from pathlib import Path

import pyrage
import pytest

from conclave.cluster.backups.destination.encryption import Identity, NoKey, encrypt
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.age_keys import (
    PLUGIN,
    identity_file,
    identity_in_hint,
    public_keys,
)
from tests.support.packing import new_key, run

PLAIN = b"the state of the cluster"


@pytest.fixture
def without_plugin(tmp_path, monkeypatch):
    (programs := tmp_path / "bin").mkdir()
    for name in ("age", "age-keygen", "ssh-keygen"):
        if found := shutil.which(name):
            (programs / name).symlink_to(found)
    monkeypatch.setenv("PATH", str(programs))
    monkeypatch.chdir(tmp_path)


def decrypted(content, identity, name="backup"):
    Identity(identity and str(identity)).decrypt(BytesIO(content), plain := BytesIO(), name)
    return plain.getvalue()


@pytest.mark.parametrize("kind", ["classic", "ed25519", "rsa", "post-quantum"])
def test_files_are_exchanged_with_age(tmp_path, kind):
    if kind == "post-quantum":
        run(PLUGIN, "-version")
    key = new_key(tmp_path / "key", kind)

    encrypt(BytesIO(PLAIN), written := BytesIO(), key.public)

    assert run("age", "-d", "-i", key.file, content=written.getvalue()) == PLAIN
    assert decrypted(key.encrypted(PLAIN), key.file) == PLAIN


def test_ssh_key_with_a_comment_hides_no_other_recipient(tmp_path):
    ssh, classic = new_key(tmp_path / "ssh", "ed25519"), new_key(tmp_path / "classic")

    assert len(public_keys(f"{ssh.public} {classic.public},{ssh.public}\n{ssh.public}")) == 4


def test_post_quantum_key_is_not_combined_with_a_weaker_one(tmp_path):
    run(PLUGIN, "-version")
    keys = new_key(tmp_path / "a", "post-quantum"), new_key(tmp_path / "b")

    with pytest.raises(BadRequest, match="does not combine"):
        public_keys(",".join(each.public for each in keys))


@pytest.mark.usefixtures("without_plugin")
def test_post_quantum_recipient_gets_the_command_for_another_key(tmp_path):
    with pytest.raises(BadRequest, match="post-quantum, which the library") as refused:
        public_keys(new_key(tmp_path / "default.txt", "post-quantum").public)

    subprocess.run(refused.value.hint, shell=True, check=True)
    assert public_keys(run("age-keygen", "-y", "key.txt").decode())


@pytest.mark.usefixtures("without_plugin")
def test_file_for_an_unusable_key_gets_the_command_of_age(tmp_path):
    key, file = new_key(tmp_path / "my key", "post-quantum"), tmp_path / "a.age"
    file.write_bytes(key.encrypted(PLAIN, "--armor"))

    with pytest.raises(NoKey, match="post-quantum, which the library") as refused:
        decrypted(file.read_bytes(), key.file, str(file))

    assert refused.value.data["cause"] == "the file is encrypted to a post-quantum key"
    subprocess.run(refused.value.hint, shell=True, check=True)
    assert Path("a.age.decrypted").read_bytes() == PLAIN


@pytest.mark.usefixtures("without_plugin")
def test_unusable_keys_leave_the_others_of_their_file_working(tmp_path):
    kinds = ("post-quantum", "ecdsa", "classic", "ed25519")
    keys = [new_key(tmp_path / kind, kind) for kind in kinds]
    lines = ["AGE-PLUGIN-YUBIKEY-1QQQ", "AGE-SECRET-KEY-1CUT", "login: ops"]
    Path("all").write_text("\n".join([*lines, *(Path(each.file).read_text() for each in keys)]))

    assert [decrypted(each.encrypted(PLAIN), "all") for each in keys[2:]] == [PLAIN] * 2
    with pytest.raises(NoKey, match=r"Ed25519 or RSA.*age-plugin-yubikey.*mistyped.*post-quantum"):
        decrypted(keys[0].encrypted(PLAIN), "all")


@pytest.mark.usefixtures("without_plugin")
def test_post_quantum_key_is_not_blamed_for_a_file_of_a_classic_one(tmp_path):
    key, other = new_key(tmp_path / "key"), new_key(tmp_path / "other", "post-quantum")

    with pytest.raises(NoKey) as refused:
        decrypted(key.encrypted(PLAIN), other.file)

    assert refused.value.hint.startswith("use its private key")


def test_passphrases_are_named(tmp_path):
    ssh, locked = new_key(tmp_path / "ssh", "ed25519", "words"), tmp_path / "key.age"
    locked.write_bytes(pyrage.passphrase.encrypt(PLAIN, "words"))

    with pytest.raises(NoKey, match="SSH key with a passphrase"):
        decrypted(ssh.encrypted(PLAIN), ssh.file)
    with pytest.raises(NoKey, match="backup is encrypted with a passphrase"):
        decrypted(locked.read_bytes(), None)
    with pytest.raises(NoKey, match="does not ask") as refused:
        decrypted(ssh.encrypted(PLAIN), locked)
    assert f"<(age -d {locked})" in refused.value.hint


def test_public_key_is_not_an_identity(tmp_path):
    key = new_key(tmp_path / "ssh", "ed25519")

    with pytest.raises(NoKey, match="has no private key"):
        decrypted(key.encrypted(PLAIN), f"{key.file}.pub")


def test_key_from_a_pipe_serves_several_calls(tmp_path):
    key, (reader, writer) = new_key(tmp_path / "key"), os.pipe()
    os.write(writer, Path(key.file).read_bytes())
    os.close(writer)

    held = [identity_file(f"/dev/fd/{reader}") for _ in range(2)]
    os.close(reader)

    assert [decrypted(key.encrypted(PLAIN), each) for each in held] == [PLAIN] * 2
    assert (identity_in_hint(held[0]), identity_file(key.file)) == ("KEY_FILE", key.file)


def test_key_is_read_from_a_named_pipe(tmp_path):
    key, fifo = new_key(tmp_path / "key"), tmp_path / "fifo"
    os.mkfifo(fifo)
    threading.Thread(target=fifo.write_text, args=(Path(key.file).read_text(),)).start()

    assert decrypted(key.encrypted(PLAIN), identity_file(fifo)) == PLAIN


def test_descriptor_that_holds_no_key_is_not_read(tmp_path):
    key = new_key(tmp_path / "key")

    with socket.socket() as other, pytest.raises(NoKey, match="out of reach"):
        decrypted(key.encrypted(PLAIN), f"/proc/{os.getpid()}/fd/{other.fileno()}")


@pytest.mark.parametrize(("path", "text"), [("/dev/null", "is empty"), ("/dev/zero", "too large")])
def test_pipe_without_a_key_is_refused(path, text):
    with pytest.raises(BadRequest, match=text):
        identity_file(path)
