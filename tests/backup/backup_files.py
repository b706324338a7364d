"""Makes the key file of a backup, and changes its manifest."""

import base64
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

Change = Callable[[dict[str, Any]], object]


def key_option(directory: Path) -> str:
    (directory / "key").write_bytes(base64.b64encode(os.urandom(32)))
    (directory / "key").chmod(0o600)
    return f"WITH (key_file = '{directory}/key')"


def change_manifest(place: Path, change: Change, name: str = "backup.json") -> None:
    """Change a manifest, and leave it without a checksum."""
    saved = json.loads((place / name).read_text())
    change(saved)
    (place / name).write_text(json.dumps(saved | {"checksum": ""}))
