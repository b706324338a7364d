"""The names that PostgreSQL gives to the arguments of built-in functions, for calls such as make_interval(days => 1)."""

_PATH = "target path vars='{}' silent=false"
_MOMENT = "year month mday hour min sec"
_ARGUMENTS = {
    "make_interval": "years=0 months=0 weeks=0 days=0 hours=0 mins=0 secs=0",
    "make_date": "year month day",
    "make_time": "hour min sec",
    "make_timestamp": _MOMENT,
    "make_timestamptz": f"{_MOMENT} timezone",
    "jsonb_set": "jsonb_in path replacement create_if_missing=true",
    "jsonb_set_lax": "jsonb_in path replacement create_if_missing=true null_value_treatment='use_json_null'",
    "jsonb_insert": "jsonb_in path replacement insert_after=false",
    "parse_ident": "str strict=true",
    **{f"jsonb_path_{name}": _PATH for name in ("exists", "match", "query", "query_array", "query_first")},
    **{
        f"{code}_{name}{suffix}": arguments
        for code in ("json", "jsonb")
        for name, arguments in (("each", "from_json"), ("array_elements", "from_json"), ("extract_path", "from_json path_elems"))
        for suffix in ("", "_text")
    },
}

ARGUMENT_NAMES: dict[str, dict[str, str | None]] = {
    function: {name: default or None for name, _, default in (argument.partition("=") for argument in arguments.split())}
    for function, arguments in _ARGUMENTS.items()
}
"""For each function, its arguments in their order, each with the text of its default if it has one."""
