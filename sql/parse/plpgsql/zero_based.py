"""Rewrites the uses of TG_ARGV, the one array whose first subscript is 0.  All arrays of dsdb begin at 1.

tg_argv[i]                  ─▶  tg_argv[1 + (i)]
array_upper(tg_argv, 1)     ─▶  (array_upper(tg_argv, 1) - 1)
"""

from dsdb.sql.parse.plpgsql.tokens import tokens_of

_RETURN_SUBSCRIPTS = frozenset({"array_lower", "array_upper", "array_position", "generate_subscripts"})


def with_zero_based(text: str, name: str) -> str:
    """Return SQL in which the subscripts of an array variable count from 0."""
    if name not in text.lower():
        return text
    tokens = list(tokens_of(text))
    keys = ["", "", *[token.key for token in tokens], ""]
    insertions: list[tuple[int, str]] = []
    # For each open bracket: "subscript", "call", or "" if it needs no change.
    opened: list[str] = []
    for at, token in enumerate(tokens):
        earlier, previous, key, following = keys[at : at + 4]
        if key in ("(", "["):
            # In FROM, a call is no expression.
            is_call = key == "(" and previous in _RETURN_SUBSCRIPTS and following == name and earlier not in ("from", "join")
            opened.append("subscript" if key == "[" and previous == name else "call" if is_call else "")
            if is_call:
                insertions.append((tokens[at - 1].start, "("))
        kind = opened[-1] if opened else ""
        if kind == "subscript" and key in (":", "]") and previous not in ("[", ":"):
            insertions.append((token.start, ")"))
        if kind == "subscript" and key in ("[", ":") and following not in (":", "]"):
            insertions.append((token.end, "1 + ("))
        if key in (")", "]") and opened and opened.pop() == "call":
            insertions.append((token.end, " - 1)"))
    pieces, copied = [], 0
    for offset, inserted in sorted(insertions, key=lambda insertion: insertion[0]):
        pieces += [text[copied:offset], inserted]
        copied = offset
    return "".join([*pieces, text[copied:]])
