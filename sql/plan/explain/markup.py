"""Writes the JSON document of a plan as XML or YAML, with PostgreSQL's layout and names of elements."""

import json
import re
from collections.abc import Iterator

_XML_ESCAPES = dict.fromkeys([*range(9), 11, 12, *range(14, 32), 0xFFFE, 0xFFFF], "\ufffd") | {
    ord(char): entity for char, entity in (("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\r", "&#13;"))
}
"""XML cannot hold most control characters, even as entities."""
_YAML_ESCAPES = {code: f"\\u{code:04x}" for code in (*range(0x7F, 0xA0), 0x2028, 0x2029, 0xFFFE, 0xFFFF)}
"""Characters that a string of JSON may hold, and one of YAML may not."""


def xml_text(stages: list[object]) -> str:
    """Return a document with an element `Query` for each stage."""
    lines = [line for stage in stages for line in _xml_lines("Query", stage, "  ")]
    return "\n".join(['<explain xmlns="http://www.postgresql.org/2009/explain">', *lines, "</explain>"])


def _xml_lines(key: str, value: object, indent: str) -> Iterator[str]:
    tag = re.sub(r"\W", "-", key)
    if isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else [("Plan" if key == "Plans" else "Item", each) for each in value]
        yield f"{indent}<{tag}>"
        for name, child in children:
            yield from _xml_lines(name, child, indent + "  ")
        yield f"{indent}</{tag}>"
    elif value is not None:
        yield f"{indent}<{tag}>{value.translate(_XML_ESCAPES) if isinstance(value, str) else json.dumps(value)}</{tag}>"


def yaml_text(stages: list[object]) -> str:
    """Return a sequence with an item for each stage."""
    return "\n".join(_yaml_lines(stages))


def _yaml_lines(value: object) -> Iterator[str]:
    if isinstance(value, list) and value:
        for child in value:
            for number, line in enumerate(_yaml_lines(child)):
                yield f"  {line}" if number else f"- {line}"
    elif isinstance(value, dict) and value:
        for key, child in value.items():
            if isinstance(child, dict | list) and child:
                yield f"{key}:"
                yield from [f"  {line}" for line in _yaml_lines(child)]
            else:
                yield f"{key}: {next(_yaml_lines(child))}"
    else:
        yield json.dumps(value, ensure_ascii=False).translate(_YAML_ESCAPES)
