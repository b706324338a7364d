"""PostgreSQL's storage parameters, as in WITH (fillfactor = 70).  They are checked and kept; only those of views have an effect.

A descriptor has them as PostgreSQL's `reloptions` does: each as `name=value`, with the value as it was written.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlError, SqlSyntaxError
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import BOOL
from dsdb.sql.types.text_format import parse_text


class _Values(NamedTuple):
    """The values of a parameter.  kind: as errors name it; least, most: of a number."""

    kind: str
    least: float = 0
    most: float = 0


Known: TypeAlias = Mapping[str, _Values]
"""The parameters of a kind of object, by name."""

_INT_MAX = 2**31 - 1
_FLOAT_MAX = 1.7976931348623157e308
_BOOLEAN, _FILL_FACTOR, _FACTOR = _Values("boolean"), _Values("integer", 10, 100), _Values("floating point", 0, 100)
_VACUUM: Known = {
    "autovacuum_enabled": _BOOLEAN,
    "autovacuum_vacuum_threshold": _Values("integer", 0, _INT_MAX),
    "autovacuum_vacuum_insert_threshold": _Values("integer", -1, _INT_MAX),
    "autovacuum_vacuum_max_threshold": _Values("integer", -1, _INT_MAX),
    "autovacuum_vacuum_scale_factor": _FACTOR,
    "autovacuum_vacuum_insert_scale_factor": _FACTOR,
    "autovacuum_vacuum_cost_delay": _FACTOR,
    "autovacuum_vacuum_cost_limit": _Values("integer", 1, 10_000),
    **{f"autovacuum_{kind}freeze_min_age": _Values("integer", 0, 1_000_000_000) for kind in ("", "multixact_")},
    **{f"autovacuum_{kind}freeze_table_age": _Values("integer", 0, 2_000_000_000) for kind in ("", "multixact_")},
    "autovacuum_freeze_max_age": _Values("integer", 100_000, 2_000_000_000),
    "autovacuum_multixact_freeze_max_age": _Values("integer", 10_000, 2_000_000_000),
    "log_autovacuum_min_duration": _Values("integer", -1, _INT_MAX),
    "vacuum_index_cleanup": _Values("enum"),
    "vacuum_max_eager_freeze_failure_rate": _Values("floating point", 0, 1),
    "vacuum_truncate": _BOOLEAN,
}
TOAST_PREFIX = "toast."
OF_TABLES: Known = {
    **_VACUUM,
    **{TOAST_PREFIX + name: values for name, values in _VACUUM.items()},
    "fillfactor": _FILL_FACTOR,
    "autovacuum_analyze_threshold": _Values("integer", 0, _INT_MAX),
    "autovacuum_analyze_scale_factor": _FACTOR,
    "parallel_workers": _Values("integer", 0, 1_024),
    "toast_tuple_target": _Values("integer", 128, 8_160),
    "user_catalog_table": _BOOLEAN,
}
OF_ROW_TTL: Known = {
    "ttl": _BOOLEAN,
    "ttl_expiration_expression": _Values("string"),
    "ttl_job_cron": _Values("string"),
    "ttl_pause": _BOOLEAN,
    "ttl_delete_batch_size": _Values("integer", 1, 100_000),
}
"""Checked like the others, but kept as a `RowTtl`."""
SECURITY_BARRIER, SECURITY_INVOKER = "security_barrier", "security_invoker"
CHECK_OPTION = "check_option"
OF_VIEWS: Known = {SECURITY_BARRIER: _BOOLEAN, SECURITY_INVOKER: _BOOLEAN, CHECK_OPTION: _Values("enum")}
OF_COLUMNS: Known = dict.fromkeys(("n_distinct", "n_distinct_inherited"), _Values("floating point", -1, _FLOAT_MAX))
OF_TABLESPACES: Known = {
    **dict.fromkeys(("seq_page_cost", "random_page_cost"), _Values("floating point", 0, _FLOAT_MAX)),
    **dict.fromkeys(("effective_io_concurrency", "maintenance_io_concurrency"), _Values("integer", 0, 1_000)),
}
OF_INDEXES: Mapping[str, Known] = {
    "btree": {
        "fillfactor": _FILL_FACTOR,
        "deduplicate_items": _BOOLEAN,
        "vacuum_cleanup_index_scale_factor": _Values("floating point", 0, 1e10),
    },
    "hash": {"fillfactor": _FILL_FACTOR},
    "brin": {"pages_per_range": _Values("integer", 1, 131_072), "autosummarize": _BOOLEAN},
    "gin": {"fastupdate": _BOOLEAN, "gin_pending_list_limit": _Values("integer", 64, _INT_MAX)},
    "spgist": {"fillfactor": _FILL_FACTOR},
    "gist": {"fillfactor": _FILL_FACTOR, "buffering": _Values("enum")},
    "bloom": {"length": _Values("integer", 1, 4_096), **{f"col{number}": _Values("integer", 1, 4_095) for number in range(1, 33)}},
    "hnsw": {"m": _Values("integer", 2, 100), "ef_construction": _Values("integer", 4, 1_000)},
    "ivfflat": {"lists": _Values("integer", 1, 32_768)},
}
"""By access method."""
OF_CLASSES: Mapping[str, Known] = {
    "minmax_multi_ops": {"values_per_range": _Values("integer", 8, 256)},
    "bloom_ops": {
        "n_distinct_per_range": _Values("floating point", -1, _INT_MAX),
        "false_positive_rate": _Values("floating point", 0.0001, 0.25),
    },
    **{
        name: {"siglen": _Values("integer", 1, 2_024)}
        for name in ("gist_trgm_ops", "tsvector_ops", "gist_hstore_ops", "gist_ltree_ops", "gist__ltree_ops", "gist__intbig_ops")
    },
    "gist__int_ops": {"numranges": _Values("integer", 1, 252)},
}
"""By the end of the name of an operator class."""
_NUMBER = re.compile(r"\s*[+-]?(\d+(?:\.\d*)?|\.\d+)([eE][+-]?\d+)?\s*", re.ASCII)
_CLEANUPS = frozenset({"auto", "on", "off", "true", "false", "yes", "no", "1", "0"})


def with_parameters(old: Sequence[str], given: Iterable[tuple[str, str | None]], known: Known) -> tuple[str, ...]:
    """Return parameters after WITH (…) or SET (…).  given: names and values.  Raises InvalidParameterError, FeatureNotSupportedError."""
    new: dict[str, str] = {}
    for name, written in given:
        value = "true" if written is None else written
        if name == "oids" and known is OF_TABLES:
            if _boolean(name, value):
                raise FeatureNotSupportedError("tables declared WITH OIDS are not supported")
            continue
        namespace, _, short = name.rpartition(".")
        if namespace and not any(each.startswith(f"{namespace}.") for each in known):
            raise InvalidParameterError(f'unrecognized parameter namespace "{namespace}"')
        if name not in known:
            raise InvalidParameterError(f'unrecognized parameter "{short}"')
        if name in new:
            raise InvalidParameterError(f'parameter "{short}" specified more than once')
        _check(short, value, known[name])
        new[name] = value
    return (*without_parameters(old, [(name, None) for name in new]), *(f"{name}={value}" for name, value in new.items()))


def without_parameters(old: Sequence[str], given: Sequence[tuple[str, str | None]]) -> tuple[str, ...]:
    """Return parameters after RESET (…).  Raises SqlSyntaxError."""
    if any(value is not None for _, value in given):
        raise SqlSyntaxError("RESET must not include values for parameters")
    return tuple([each for each in old if each.partition("=")[0] not in dict(given)])


def is_on(parameters: Sequence[str], name: str) -> bool:
    """Tell whether a boolean parameter is set, and true."""
    return any(_boolean(name, each.partition("=")[2]) for each in parameters if each.partition("=")[0] == name)


def number_of(parameters: Sequence[str], name: str, default: float) -> float:
    """Return the value of a numeric parameter."""
    return next((float(each.partition("=")[2]) for each in parameters if each.partition("=")[0] == name), default)


def check_option_of(parameters: Sequence[str]) -> str | None:
    """Return "local" or "cascaded" for a view WITH CHECK OPTION; else None."""
    return next((each.partition("=")[2].lower() for each in parameters if each.partition("=")[0] == CHECK_OPTION), None)


def _check(name: str, value: str, values: _Values) -> None:
    if values.kind == "string":
        return
    if values.kind == "boolean":
        _boolean(name, value)
    elif name == CHECK_OPTION:
        if value.lower() not in ("local", "cascaded"):
            raise _invalid(name, value, values.kind, 'Valid values are "local" and "cascaded".')
    elif values.kind == "enum":
        if value.lower() not in _CLEANUPS:
            raise _invalid(name, value, values.kind, 'Valid values are "on", "off", and "auto".')
    elif not _NUMBER.fullmatch(value) or abs(float(value)) > (_INT_MAX + 1 if values.kind == "integer" else _FLOAT_MAX):
        raise _invalid(name, value, values.kind)
    elif not values.least <= (round(float(value)) if values.kind == "integer" else float(value)) <= values.most:
        least, most = (f"{bound:{'d' if values.kind == 'integer' else 'f'}}" for bound in (values.least, values.most))
        detail = f'Valid values are between "{least}" and "{most}".'
        raise InvalidParameterError(f'value {value} out of bounds for option "{name}"', detail=detail)


def _boolean(name: str, value: str) -> bool:
    try:
        return bool(parse_text(value, BOOL))
    except SqlError:
        raise _invalid(name, value, "boolean") from None


def _invalid(name: str, value: str, kind: str, detail: str | None = None) -> InvalidParameterError:
    return InvalidParameterError(f'invalid value for {kind} option "{name}": {value}', detail=detail)


def parameter_texts(parameters: Iterable[str]) -> list[str]:
    """Return each parameter as SQL, as in `fillfactor='70'`."""
    parts = [each.partition("=") for each in parameters]
    return [f"{name}={value if quoted_name(value) == value else quoted_text(value)}" for name, _, value in parts]


def with_clause(parameters: Sequence[str]) -> str:
    """Return ` WITH (…)`, or nothing if there are no parameters."""
    return f" WITH ({', '.join(parameter_texts(parameters))})" if parameters else ""
