"""Makes MkDocs show tables as GitHub does."""

import re

CODE = re.compile(r"`[^`]*`")


def on_page_markdown(markdown: str, **_: object) -> str:
    """Unescape the bars in the code of tables.  GitHub needs their backslashes, and MkDocs would print them."""
    lines = markdown.split("\n")
    return "\n".join(CODE.sub(lambda code: code[0].replace("\\|", "|"), line) if line.startswith("|") else line for line in lines)
