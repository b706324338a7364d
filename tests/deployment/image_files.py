"""Copies files as the Dockerfile does, and lists those that an installed package lacks."""

import os
import re
import shutil
from pathlib import Path

ROOT = Path(__file__).parents[2]
DOCKERFILE = (ROOT / "docs/deployment/Dockerfile").read_text()
IGNORED = (ROOT / "docs/deployment/Dockerfile.dockerignore").read_text().split()


def is_ignored(path: Path) -> bool:
    """Apply the rules of a dockerignore file: the last pattern that matches the path, or a directory above it, decides."""
    for pattern in reversed(IGNORED):
        expression = re.escape(pattern.lstrip("!")).replace(r"\*\*/", "(.*/)?").replace(r"\*", "[^/]*")
        if re.fullmatch(f"{expression}(/.*)?", path.relative_to(ROOT).as_posix()):
            return not pattern.startswith("!")
    return False


def ignored_names(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if is_ignored(Path(folder, name))]


def copy_as_docker(image: Path) -> Path:
    """Run the COPY instructions into a directory, and return the directory that pip installs.  Links stay links."""
    for *sources, destination in map(str.split, re.findall(r"^COPY (.*)$", DOCKERFILE, re.MULTILINE)):
        target = image / destination.lstrip("/")
        target.mkdir(parents=True, exist_ok=True)
        for source in (ROOT / name for name in sources):
            assert not is_ignored(source), source
            if source.is_dir():
                shutil.copytree(source, target, symlinks=True, ignore=ignored_names, dirs_exist_ok=True)
            else:
                shutil.copy(source, target)
    (project,) = re.findall(r'^RUN pip install .* "/(\w+)\[kafka,opentelemetry,postgres\]"$', DOCKERFILE, re.MULTILINE)
    return image / project


def files_in(package: Path) -> set[str]:
    walk = os.walk(package, followlinks=True)
    return {os.path.relpath(Path(folder, name), package) for folder, _, names in walk for name in names if "__pycache__" not in folder}


def missing_from(package: Path) -> set[str]:
    """Return the files that an installed package lacks."""
    return {name for name in files_in(ROOT / "dsdb") - files_in(package) if not name.endswith(".md")}
