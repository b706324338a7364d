"""The manual can be built as a site.  `make docs` builds it; these checks need no MkDocs, and `house_rules` checks links and anchors."""

import re
from pathlib import Path

from tests.house_rules.prose import LINK

ROOT = Path(__file__).parents[1]
DOCS = ROOT / "docs"


def test_the_navigation_has_every_page_once() -> None:
    listed = re.findall(r": (\S+\.md)$", (ROOT / "mkdocs.yml").read_text(), re.MULTILINE)
    assert sorted(listed) == sorted(page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md"))


def test_no_link_leaves_the_site() -> None:
    links = [(page, target) for page in sorted(DOCS.rglob("*.md")) for target, _ in LINK.findall(page.read_text())]
    outside = [f"{page.name}: {target}" for page, target in links if not (page.parent / target).resolve().is_relative_to(DOCS.resolve())]
    assert not outside, "name such a file by its path in backticks"
