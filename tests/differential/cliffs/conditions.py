"""Conditions on the columns of one source, in the spellings that programs and people use.

A parameter is written `?{literal}`, so that a statement is one text.  `databases.bound` takes the values out.
"""

from tests.differential.cliffs.choices import Choices
from tests.differential.cliffs.relations import Column, Domain, Source

SETTING = "app.zero"
"""A setting of both sessions, with the value 0."""
_OTHER_TYPES = {
    "int": ("bigint", "int", "numeric"),
    "float": ("int", "numeric", "real"),
    "numeric": ("int", "bigint", "numeric(12, 1)"),
    "text": ("varchar", "text"),
    "timestamp": ("timestamptz", "date"),
    "timestamptz": ("timestamp", "date"),
    "date": ("timestamp", "timestamptz"),
    "bool": ("boolean",),
}
_TIMES = ("timestamp", "timestamptz", "date")


def value(choices: Choices, domain: Domain, number: int) -> str:
    """Return a spelling of a domain's value."""
    literal = domain.literal(min(max(number, 1), domain.count))
    weights = {"literal": 10, "parameter": 6, "other type": 1.5, "untyped": 1, "computed": 1, "stable call": 1, "value of a sub-query": 0.4}
    match choices.form("value", weights):
        case "parameter":
            return f"?{{{literal}}}"
        case "other type":
            return f"CAST({literal} AS {choices.one_of('type', _OTHER_TYPES[domain.type])})"
        case "untyped":
            text = literal[literal.index("'") :] if "'" in literal else f"'{literal}'"
            return f"?{{{text}}}" if choices.has("parameter", 0.4) else text
        case "computed":
            neutral = "|| ''" if domain.type == "text" else "+ interval '0 days'" if domain.type in _TIMES else "+ 0"
            return f"coalesce(NULL, {literal})" if domain.type == "bool" or choices.has("coalesce", 0.3) else f"({literal} {neutral})"
        case "stable call":
            return _stable(domain, literal)
        case "value of a sub-query":
            return f"(SELECT {literal})"
    return literal


def _stable(domain: Domain, literal: str) -> str:
    """Return an expression that reads the clock or a setting, and has the literal's value in both databases."""
    zero = f"current_setting('{SETTING}')"
    if domain.type == "date":
        return f"(current_date - (current_date - {literal}))"
    if domain.type in _TIMES:
        return f"(now() - (now() - {literal}))"
    if domain.type == "text":
        return f"({literal} || ltrim({zero}, '0'))"
    return f"({zero}::boolean OR {literal})" if domain.type == "bool" else f"({literal} + {zero}::int)"


def _number(choices: Choices, domain: Domain) -> int:
    """Choose a value.  The first is the most common one of a skewed column."""
    return 1 if choices.has("common value", 0.1) else choices.number("number", min(2, domain.count), domain.count)


def column_of(choices: Choices, source: Source) -> Column:
    """Choose a column or an indexed expression, mostly one with an index."""
    columns = {column.call.format(column.name): column for column in source.relation.columns}
    return columns[choices.weighted("column", {name: column.weight for name, column in columns.items()})]


def on_column(choices: Choices, source: Source) -> str:
    """Return a condition on one column."""
    column = column_of(choices, source)
    domain, name, number = column.domain, source.text(column), _number(choices, column.domain)
    first, second, third = (value(choices.below(str(step)), domain, number + step) for step in (0, 1, 7))
    if domain.type == "bool":
        forms = {"=": f"{name} = {first}", "boolean column": name, "IS TRUE": f"{name} IS TRUE", "IS NOT FALSE": f"{name} IS NOT FALSE"}
        forms |= {"NOT column": f"NOT {name}", "<>": f"{name} <> false"}
        return forms[choices.form("test", dict.fromkeys(forms, 1) | {"boolean column": 4})]
    array = f"ARRAY[{', '.join(domain.literal(min(number + step, domain.count)) for step in range(3))}]"
    forms = {
        "=": (8, f"{name} = {first}"),
        "value on the left": (1, f"{first} = {name}"),
        "IN list": (2, f"{name} IN ({first}, {second}, {third})"),
        "= ANY": (1, f"{name} = ANY({array})"),
        "= ANY of a parameter": (domain.type in ("int", "text"), f"{name} = ANY(?{{{array}}})"),
        "OR on one column": (1, f"({name} = {first} OR {name} = {third})"),
        "NOT of <>": (0.5, f"NOT ({name} <> {first})"),
        "optional filter": (0.7, f"(?{{false}} OR {name} = {first})"),
        "IS NULL": (column.is_nullable * 1.5, f"{name} IS NULL"),
        "IS NOT NULL": (column.is_nullable * 1.5, f"{name} IS NOT NULL"),
        "OR IS NULL": (0.5, f"({name} = {first} OR {name} IS NULL)"),
        "IS NOT DISTINCT FROM": (0.2, f"{name} IS NOT DISTINCT FROM {first}"),
        "<>": (0.5, f"{name} <> {first}"),
        "NOT IN list": (0.3, f"{name} NOT IN ({first}, {second})"),
        "cast of the column": (0.5 * (domain.type == "text"), f"{name}::text = {first}"),
        "range": (10 * domain.is_sorted, ""),
        "prefix": (5 * (domain.type == "text"), ""),
    }
    chosen = choices.form("test", {form: weight for form, (weight, _) in forms.items()})
    if chosen == "range":
        return _range(choices, name, domain, number)
    return _prefix(choices, name, domain.literal(number)) if chosen == "prefix" else forms[chosen][1]


def _range(choices: Choices, name: str, domain: Domain, number: int) -> str:
    width = choices.one_of("width", (1, 3, 20))
    low, high = value(choices.below("0"), domain, number), value(choices.below("1"), domain, number + width)
    top, bottom = value(choices.below("0"), domain, domain.count - width), value(choices.below("0"), domain, width)
    forms = {
        "two bounds": (3, f"{name} >= {low} AND {name} < {high}"),
        "BETWEEN": (2, f"{name} BETWEEN {low} AND {high}"),
        "one bound": (3, choices.one_of("end", (f"{name} > {top}", f"{name} <= {bottom}", f"{top} <= {name}"))),
        "wide range": (2, f"{name} {choices.one_of('operator', ('<', '<=', '>', '>='))} {low}"),
        "NOT of a range": (1, choices.one_of("not", (f"NOT ({name} < {top})", f"NOT ({name} < {low} OR {name} > {high})"))),
        "both ends": (1, choices.one_of("ends", (f"({name} < {bottom} OR {name} > {top})", f"{name} NOT BETWEEN {bottom} AND {top}"))),
        "since now()": (domain.type in _TIMES[:2], f"{name} > {choices.one_of('now', ('now()', 'current_date'))} - interval '1 hour'"),
    }
    return forms[choices.form("bounds", {form: weight for form, (weight, _) in forms.items()})][1]


def _prefix(choices: Choices, name: str, literal: str) -> str:
    start = literal[1:-1].partition("@")[0][: 3 if len(literal) > 32 else None]
    forms = {
        "LIKE": f"{name} LIKE '{start}%'",
        "LIKE of a parameter": f"{name} LIKE ?{{'{start}%'}}",
        "LIKE of a concatenation": f"{name} LIKE ?{{'{start}'}} || '%'",
        "LIKE with more wildcards": f"{name} LIKE '{start}_%e%'",
        "LIKE without wildcards": f"{name} LIKE {literal}",
        "LIKE on a cast": f"{name}::text LIKE '{start}%'",
        "starts_with": f"starts_with({name}, '{start}')",
        "regular expression": f"{name} ~ '^{start}'",
        "range of texts": f"{name} >= '{start}' AND {name} < '{start}~'",
    }
    return forms[choices.form("pattern", dict.fromkeys(forms, 1) | {"LIKE": 4, "LIKE of a parameter": 2})]


def on_row(choices: Choices, source: Source) -> str:
    """Return a condition on two columns that an index has, or on one column if there is no such index."""
    orders = [order for order in source.relation.orders if len(order) == 2]
    if not orders:
        return on_column(choices, source)
    columns = [source.relation.plain[key.split()[0]] for key in choices.one_of("index", orders)]
    a, b = map(source.text, columns)
    share = choices.one_of("place", (choices.share("share"), 0.999))
    x, y, z = (
        value(choices.below(str(at)), column.domain, int(share * column.domain.count) + at // 2)
        for at, column in enumerate([*columns, columns[0]])
    )
    operator = choices.one_of("operator", (">", "<", ">=")) if share < 0.999 else ">"
    forms = {
        "both equal": f"{a} = {x} AND {b} = {y}",
        "equal, then a bound": f"{a} = {x} AND {b} {operator} {y}",
        "list, then a bound": f"{a} IN ({x}, {z}) AND {b} {operator} {y}",
        "row comparison": f"({a}, {b}) {operator} ({x}, {y})",
        "row comparison written out": f"({a} {operator[0]} {x} OR ({a} = {x} AND {b} {operator} {y}))",
        "row equality": f"({a}, {b}) = ({x}, {y})",
        "row IN list": f"({a}, {b}) IN (({x}, {y}), ({z}, {y}))",
    }
    return forms[choices.form("row test", dict.fromkeys(forms, 1) | {"row comparison": 3})]
