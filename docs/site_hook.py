"""Adapts the Markdown of the pages, which is GitHub's, to that of MkDocs, and lays out the docstrings of the Python reference."""

import re

import griffe

CODE = re.compile(r"`[^`]*`")
TITLED_BLOCK = re.compile(r'^(```\w+) title="(.+)"$', re.MULTILINE)
ARGUMENT = re.compile(r"(?:\A|(?<=\.)\s+)((?:[a-z_]+, )*[a-z_]+): ")
"""The start of a sentence that describes arguments or attributes, such as `lower, upper: None for no bound.`"""
RAISES = re.compile(r"(?<=\.)\s+(?=Raises )")


class ArgumentParagraphs(griffe.Extension):
    """Gives each argument that a docstring describes, and each sentence about its errors, a paragraph of its own."""

    def on_instance(self, *, obj: griffe.Object, **_: object) -> None:
        """Rewrite the docstring of an object that mkdocstrings has read."""
        if obj.docstring:
            text = RAISES.sub("\n\n", obj.docstring.value)
            obj.docstring.value = ARGUMENT.sub(r"\n\n**`\1`**: ", text).lstrip()


def on_page_markdown(markdown: str, **_: object) -> str:
    """Put the title of a code block above it, and unescape the bars in the code of tables, whose backslashes MkDocs would print."""
    lines = TITLED_BLOCK.sub(r"`\2`:\n\n\1", markdown).split("\n")
    return "\n".join(CODE.sub(lambda code: code[0].replace("\\|", "|"), line) if line.startswith("|") else line for line in lines)
