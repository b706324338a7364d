"""Reads the blocks of code in docs/deployment."""

import re
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs/deployment"
PAGES = DOCS.with_name("operations")


def blocks(page: str, heading: str, language: str) -> list[str]:
    section = (PAGES / page).read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
