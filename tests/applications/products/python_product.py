"""A product from PyPI, of which two versions are installed side by side."""

import sys
from collections.abc import Sequence
from pathlib import Path

from tests.applications.products.product import Product


class PythonProduct(Product):
    """A product with one virtual environment for each version."""

    versions: tuple[str, str]
    """Before and after the upgrade."""

    def install_versions(self, package: str, arguments: Sequence[str | Path], python: str | Path = sys.executable) -> None:
        """Install both versions.  arguments: further ones for `uv pip install`."""
        uv = [sys.executable, "-m", "uv", "--quiet"]
        for version in self.versions:
            self.run_program([*uv, "venv", "--allow-existing", "--python", python, self.folder / version])
            self.run_program([*uv, "pip", "install", "--python", self.folder / version / "bin/python", f"{package}=={version}", *arguments])

    def program(self, name: str, *, is_upgraded: bool) -> Path:
        return self.folder / self.versions[is_upgraded] / "bin" / name
