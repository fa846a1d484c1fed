"""Generates the message classes in `node/proto/` from the .proto files. `make proto` runs this
module.

The generated files are in the repository, so that users need no compiler. A test keeps them
current.

protobuf has one pool of messages per process, and refuses a second definition of the same message.
A program could then not import another etcd client beside ours. So the generated code is changed to
use a pool of its own.

Generated code works with protobuf from the compiler's release on, up to the next major version. So
`setup.cfg` pins the compiler to the first release of a major version.
Source: https://protobuf.dev/support/cross-version-runtime-guarantee
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROTO = Path("node", "proto")
SHARED_POOL = (
    "from google.protobuf import descriptor_pool as _descriptor_pool",
    "_descriptor_pool.Default()",
)
PRIVATE_POOL = ("from conclave.node.proto.pool import POOL as _pool", "_pool")


class GenerationFailed(Exception):
    """The compiler refused a .proto file, or its output has an unexpected form."""


def sources() -> list[Path]:
    """The .proto files, relative to the repository."""
    return sorted(path.relative_to(ROOT) for path in (ROOT / PROTO).glob("*.proto"))


def generate(target: Path) -> list[Path]:
    """Compile all sources into `target`/node/proto; return the new files, relative to `target`.

    Raises:
        GenerationFailed: with the message of the compiler, or the missing line.
    """
    target.joinpath(PROTO).mkdir(parents=True, exist_ok=True)
    options = [f"--proto_path={ROOT}", f"--python_out={target}", f"--pyi_out={target}"]
    command = [sys.executable, "-m", "protoc", *options, *map(str, sources())]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise GenerationFailed(result.stderr)
    modules = [source.with_name(f"{source.stem}_pb2.py") for source in sources()]
    stubs = [module.with_suffix(".pyi") for module in modules]
    for path in (target / module for module in modules):
        path.write_text(with_private_pool(path.read_text()))
    for path in (target / made for made in (*modules, *stubs)):
        # Imports follow the path of the .proto files, which clients see by reflection.
        path.write_text(path.read_text().replace("from node.proto ", "from conclave.node.proto "))
    return [*modules, *stubs]


def with_private_pool(code: str) -> str:
    """Change generated code to register its messages in `node.proto.pool`."""
    for shared, private in zip(SHARED_POOL, PRIVATE_POOL, strict=True):
        if code.count(shared) != 1:
            raise GenerationFailed(f"expected exactly one {shared!r} in the compiler's output")
        code = code.replace(shared, private)
    return code


if __name__ == "__main__":
    for generated in generate(ROOT):
        print(generated)
