"""Adapts the Markdown of the pages, which is GitHub's, to that of MkDocs."""

import re

CODE = re.compile(r"`[^`]*`")
TITLED_BLOCK = re.compile(r'^(```\w+) title="(.+)"$', re.MULTILINE)


def on_page_markdown(markdown: str, **_: object) -> str:
    """Put the title of a code block above it, and unescape the bars in the code of tables, whose backslashes MkDocs would print."""
    lines = TITLED_BLOCK.sub(r"`\2`:\n\n\1", markdown).split("\n")
    return "\n".join(CODE.sub(lambda code: code[0].replace("\\|", "|"), line) if line.startswith("|") else line for line in lines)
