"""The functions and operators of the dialect that are a template over their arguments.

A line is `names (parameters) result = template`.  The first one that takes the arguments applies.

    T, T[]    the common type of these arguments, and its list       I, N    an integer, a number; otherwise like T
    ANY       any type                                               INT     an integer, passed as dsdb's `integer`
    P         like T, for a type that `is_plain`                     @name   DuckDB's own function; @ alone calls it with all arguments

An aggregate has places for its clauses: {distinct}, {order}, and {over} for FILTER and OVER.  {known} is {over} without the rows that have
a NULL argument.  A clause without a place is refused.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from dsdb.sql.bind.duckdb_dialect.values import (
    INTEGERS,
    NUMBERS,
    UNTYPED,
    Value,
    as_item,
    cast,
    common_type,
    exactly_typed,
    filled,
    from_item,
    is_implicit,
    is_nested,
    is_plain,
    kind_of,
    list_of,
    native_name,
    object_type,
    own_type,
    settled,
)
from dsdb.sql.parse.duckdb_parser import refusal

_LOGARITHM = "CASE WHEN {0} = 0 THEN '-inf' WHEN {0} < 0 THEN 'nan' ELSE %s(nullif(abs({0}), 0)) END"
_SCALARS = (
    f"""
ln (DOUBLE) DOUBLE = {_LOGARITHM % "ln"}
log log10 (DOUBLE) DOUBLE = {_LOGARITHM % "log"}
"""
    + r"""
+ - (DATE INT) DATE = {0} {name} {1}
+ (INT DATE) DATE = {0} + {1}
- (DATE DATE) BIGINT = {0} - {1}
+ - (TIMESTAMP INTERVAL) TIMESTAMP = {0} {name} {1}
+ - (TIMESTAMPTZ INTERVAL) TIMESTAMPTZ = {0} {name} {1}
+ (INTERVAL TIMESTAMP) TIMESTAMP = {0} + {1}
+ (DATE TIME) TIMESTAMP = {0} + {1}
+ - (TIME INTERVAL) TIME = {0} {name} {1}
+ - (INTERVAL INTERVAL) INTERVAL = {0} {name} {1}
- (TIMESTAMP TIMESTAMP) INTERVAL = {0} - {1}
* (INTERVAL INT) INTERVAL = {0} * {1}
* (INT INTERVAL) INTERVAL = {0} * {1}
* (INTERVAL DOUBLE) INTERVAL = @multiply({0}, {1})
/ (INTERVAL BIGINT) INTERVAL = @divide({0}, {1})
- (N) T = - {0}
- (INTERVAL) INTERVAL = - {0}
& | (I I) T = {0} {name} {1}
xor (I I) T = {0} # {1}
abs (N) T = abs({0})
sign (N) TINYINT = CASE WHEN {0}::float8 = 'nan' THEN 0 ELSE sign({0}) END
pow power (DOUBLE DOUBLE) DOUBLE = power({0}, {1})
sqrt (DOUBLE) DOUBLE = CASE WHEN {0} < 0 THEN 'nan' ELSE sqrt(abs({0})) END
log2 (DOUBLE) DOUBLE = CASE WHEN power(2, round(ln({0}) / ln(2))) = {0} THEN round(ln({0}) / ln(2)) ELSE ln({0}) / ln(2) END
log (DOUBLE DOUBLE) DOUBLE = log({1}) / log({0})
exp cbrt sin cos tan asin acos atan sinh cosh tanh degrees radians (DOUBLE) DOUBLE = {name}({0})
atan2 (DOUBLE DOUBLE) DOUBLE = atan2({0}, {1})
pi random () DOUBLE = {name}()
gcd lcm (BIGINT BIGINT) BIGINT = {name}({0}, {1})
factorial (INT) HUGEINT = factorial({0})::numeric(38,0)
even (DOUBLE) DOUBLE = CASE WHEN {0} < 0 THEN floor({0} / 2) ELSE ceil({0} / 2) END * 2
hex to_hex (VARCHAR) VARCHAR = upper(encode(convert_to({0}, 'UTF8'), 'hex'))
hex to_hex (BIGINT) VARCHAR = upper(to_hex({0}))
isnan (DOUBLE) BOOLEAN = {0} = 'nan'
isinf (DOUBLE) BOOLEAN = abs({0}) = 'inf'
isfinite (DOUBLE) BOOLEAN = abs({0}) < 'inf'
lower lcase (VARCHAR) VARCHAR = lower({0})
upper ucase (VARCHAR) VARCHAR = upper(replace({0}, chr(223), chr(7838)))
length len char_length character_length (VARCHAR) BIGINT = length({0})
strlen (VARCHAR) BIGINT = octet_length({0})
md5 (VARCHAR) VARCHAR = md5({0})
sha256 (VARCHAR) VARCHAR = encode(sha256(convert_to({0}, 'UTF8')), 'hex')
reverse (VARCHAR) VARCHAR = reverse({0}) || coalesce(('unsupported character: ' || substring({0} FROM '{joining}'))::int::text, '')
trim ltrim rtrim (VARCHAR) VARCHAR = {name}({0}, {spaces})
trim ltrim rtrim (VARCHAR VARCHAR) VARCHAR = {name}({0}, {1})
left right repeat (VARCHAR INT) VARCHAR = {name}({0}, {1})
lpad rpad (VARCHAR INT VARCHAR) VARCHAR = {name}({0}, {1}, {2})
replace translate (VARCHAR VARCHAR VARCHAR) VARCHAR = {name}({0}, {1}, {2})
strpos instr (VARCHAR VARCHAR) BIGINT = strpos({0}, {1})
contains (VARCHAR VARCHAR) BOOLEAN = strpos({0}, {1}) > 0
starts_with prefix (VARCHAR VARCHAR) BOOLEAN = starts_with({0}, {1})
ends_with suffix (VARCHAR VARCHAR) BOOLEAN = right({0}, length({1})) = {1}
ascii (VARCHAR) INTEGER = ascii({0})
unicode ord (VARCHAR) INTEGER = CASE WHEN {0} = '' THEN -1 ELSE ascii({0}) END
chr (INT) VARCHAR = chr({0})
levenshtein editdist3 (VARCHAR VARCHAR) BIGINT = levenshtein({0}, {1})
string_split str_split split string_to_array (VARCHAR VARCHAR) VARCHAR[] =
    CASE WHEN ({0} = '' AND {1} <> '') OR ({1} IS NULL AND {0} IS NOT NULL) THEN ARRAY[{0}] ELSE string_to_array({0}, nullif({1}, '')) END
substring substr (VARCHAR INT) VARCHAR = CASE WHEN {1} < 0 THEN right({0}, - {1}) ELSE substr({0}, {1}) END
substring substr (VARCHAR INT INT) VARCHAR = substr({0}, CASE WHEN {1} < 0 THEN length({0}) + {1} + 1 ELSE {1} END, {2})
array_extract list_extract list_element (VARCHAR INT) VARCHAR = substr({0}, CASE WHEN {1} < 0 THEN length({0}) + {1} + 1 ELSE {1} END, 1)
array_extract list_extract list_element (T[] INT) T = {0}[CASE WHEN {1} < 0 THEN cardinality({0}) + {1} + 1 ELSE {1} END]
array_slice list_slice (VARCHAR INT INT) VARCHAR = substr(left({0}, CASE WHEN {2} < 0 THEN greatest(length({0}) + {2} + 1, 0) ELSE {2} END),
    CASE WHEN {1} < 0 THEN length({0}) + {1} + 1 ELSE {1} END)
array_slice list_slice (T[] INT INT) T[] =
    {0}[CASE WHEN {1} < 0 THEN cardinality({0}) + {1} + 1 ELSE {1} END : CASE WHEN {2} < 0 THEN cardinality({0}) + {2} + 1 ELSE {2} END]
length len array_length (T[]) BIGINT = cardinality({0})
contains list_contains list_has array_contains array_has (T[] T) BOOLEAN =
    CASE WHEN {0} = '{{}}' THEN FALSE WHEN {0} IS NOT NULL AND {1} IS NOT NULL THEN array_position({0}, {1}) IS NOT NULL END
list_position list_indexof array_position (T[] T) INTEGER = array_position({0}, {1})
list_has_any array_has_any (T[] T[]) BOOLEAN = {0} && {1}
list_has_all array_has_all (T[] T[]) BOOLEAN = {0} @> array_remove({1}, NULL)
list_append array_append (T[] T) T[] = array_append({0}, {1})
list_prepend array_prepend (T T[]) T[] = array_prepend({0}, {1})
list_concat list_cat array_concat array_cat (T[] T[]) T[] = coalesce(array_cat({0}, {1}), '{{}}')
|| (T[] T[]) T[] = CASE WHEN {0} IS NOT NULL AND {1} IS NOT NULL THEN array_cat({0}, {1}) END
list_sort array_sort (T[]) T[] = array_sort({0})
list_sort array_sort (T[] VARCHAR) T[] = array_sort({0}, replace(replace(lower({1}), 'desc', 'true'), 'asc', 'false')::bool, false)
list_sort array_sort (T[] VARCHAR VARCHAR) T[] = array_sort({0}, lower({1}) = 'desc', lower({2}) = 'nulls first')
list_select array_select (T[] BIGINT[]) T[] = CASE WHEN num_nulls({0}, {1}) = 0
    THEN ARRAY(SELECT {0}[item::int] FROM unnest({1}) WITH ORDINALITY items_picked(item, place) ORDER BY place) END
list_reverse_sort array_reverse_sort (T[]) T[] = array_sort({0}, true, false)
list_reverse array_reverse (T[]) T[] = array_reverse({0})
list_first (T[]) T = {0}[1]
list_last (T[]) T = {0}[cardinality({0})]
list_unique array_unique (T[]) BIGINT = CASE WHEN {0} IS NOT NULL THEN (SELECT count(DISTINCT item) FROM unnest({0}) items(item)) END
unnest (T[]) T = unnest({0})
generate_subscripts (T[] INT) BIGINT = generate_subscripts({0}, {1})
now get_current_timestamp transaction_timestamp () TIMESTAMPTZ = now()
today current_date () DATE = current_date
make_date (INT INT INT) DATE = make_date(CASE WHEN {0} < 0 THEN 0 ELSE {0} END, {1}, {2})
make_time (INT INT INT) TIME = make_time({0}, {1}, {2})
make_timestamp (INT INT INT INT INT DOUBLE) TIMESTAMP = make_timestamp(CASE WHEN {0} < 0 THEN 0 ELSE {0} END, {1}, {2}, {3}, {4}, {5})
to_timestamp (DOUBLE) TIMESTAMPTZ = to_timestamp({0})
last_day (TIMESTAMP) DATE = (date_trunc('month', {0}) + interval '1 month')::date - 1
age (TIMESTAMP TIMESTAMP) INTERVAL = age({0}, {1})
date_add (DATE INT) DATE = {0} + {1}
make_timestamp (BIGINT) TIMESTAMP = timestamp '1970-01-01' + ({0} || ' microseconds')::interval
epoch_ns (TIMESTAMP) BIGINT = extract(epoch FROM {0}) * 1000000000
date_add (TIMESTAMP INTERVAL) TIMESTAMP = {0} + {1}
epoch_ms (BIGINT) TIMESTAMP = timestamp '1970-01-01' + {0} / 1000 * interval '1 second' + {0} % 1000 * interval '1 millisecond'
epoch_ms (TIMESTAMP) BIGINT = round(extract(epoch FROM {0}) * 1000)
epoch_us (TIMESTAMP) BIGINT = extract(epoch FROM {0}) * 1000000
uuid uuidv4 gen_random_uuid () UUID = gen_random_uuid()
current_schema current_database version () VARCHAR = {name}()::text
current_setting (VARCHAR) VARCHAR = current_setting({0})
nextval currval (VARCHAR) BIGINT = {name}({0})
~ (I) T = ~ {0}
<< (I I) T = @shift_left({0}, {1})
>> (I I) T = @shift_right({0}, {1})
bit_count (I) TINYINT = @
bin (BIGINT) VARCHAR = @
gamma lgamma (DOUBLE) DOUBLE = @
hash (P) HUGEINT = @
bar (DOUBLE DOUBLE DOUBLE) VARCHAR = @
bar (DOUBLE DOUBLE DOUBLE DOUBLE) VARCHAR = @
format_bytes (BIGINT) VARCHAR = @
strip_accents nfc_normalize sha1 url_encode url_decode parse_filename regexp_escape (VARCHAR) VARCHAR = @
length_grapheme (VARCHAR) BIGINT = @
damerau_levenshtein hamming (VARCHAR VARCHAR) BIGINT = @
jaro_similarity jaro_winkler_similarity jaccard (VARCHAR VARCHAR) DOUBLE = @
to_base (BIGINT INT) VARCHAR = @
mismatches (VARCHAR VARCHAR) BIGINT = @hamming({0}, {1})
bit_length (VARCHAR) BIGINT = octet_length({0}) * 8
octet_length (BLOB) BIGINT = octet_length({0})
encode (VARCHAR) BLOB = convert_to({0}, 'UTF8')
decode (BLOB) VARCHAR = convert_from({0}, 'UTF8')
base64 to_base64 (BLOB) VARCHAR = replace(encode({0}, 'base64'), chr(10), '')
from_base64 (VARCHAR) BLOB = decode({0}, 'base64')
glob regexp_matches regexp_full_match (VARCHAR VARCHAR) BOOLEAN = @
regexp_matches regexp_full_match (VARCHAR VARCHAR VARCHAR) BOOLEAN = @
regexp_extract (VARCHAR VARCHAR) VARCHAR = @
regexp_extract (VARCHAR VARCHAR INT) VARCHAR = @
regexp_extract_all (VARCHAR VARCHAR) VARCHAR[] = @
regexp_extract_all (VARCHAR VARCHAR INT) VARCHAR[] = @
regexp_replace (VARCHAR VARCHAR VARCHAR) VARCHAR = @
regexp_replace (VARCHAR VARCHAR VARCHAR VARCHAR) VARCHAR = @
regexp_split_to_array string_split_regex str_split_regex (VARCHAR VARCHAR) VARCHAR[] = @regexp_split_to_array({0}, {1})
strftime (TIMESTAMP VARCHAR) VARCHAR = @
julian (TIMESTAMP) DOUBLE = @
time_bucket (INTERVAL DATE DATE) DATE = @
time_bucket (INTERVAL DATE INTERVAL) DATE = @
time_bucket (INTERVAL TIMESTAMP TIMESTAMP) TIMESTAMP = @
time_bucket (INTERVAL TIMESTAMP INTERVAL) TIMESTAMP = @
list_distinct array_distinct (T[]) T[] = @list_distinct({0})
list_intersect array_intersect (T[] T[]) T[] = @list_intersect({0}, {1})
list_grade_up (T[]) BIGINT[] = @
array_pop_back (T[]) T[] = {0}[: cardinality({0}) - 1]
array_pop_front (T[]) T[] = {0}[2 :]
list_cosine_similarity list_cosine_distance list_distance list_inner_product (DOUBLE[] DOUBLE[]) DOUBLE = @
list_dot_product (DOUBLE[] DOUBLE[]) DOUBLE = @list_inner_product({0}, {1})
json json_structure (JSON) JSON = @
json_pretty (JSON) VARCHAR = @
json_valid (VARCHAR) BOOLEAN = @
json_valid (JSON) BOOLEAN = @
json_contains (JSON JSON) BOOLEAN = @
json_merge_patch (JSON JSON) JSON = @
has_table_privilege (VARCHAR VARCHAR) BOOLEAN = has_table_privilege({0}, {1})
"""
)
_AGGREGATES = """
count count_star () BIGINT = count(*){over}
count (ANY) BIGINT = count({distinct}{0}){over}
count_if countif sum (BOOLEAN) HUGEINT = sum({0}::int){over}
sum (I) HUGEINT = sum({distinct}{0}){over}
sum (DECIMAL) DECIMAL = sum({distinct}{0}){over}
sum (DOUBLE) DOUBLE = sum({distinct}{0}){over}
avg mean (DECIMAL) DOUBLE = (sum({distinct}{0}){over})::float8 / count({distinct}{0}){over}
avg mean (DOUBLE) DOUBLE = avg({distinct}{0}){over}
geomean geometric_mean (DOUBLE) DOUBLE = exp(avg(ln({0})){over})
min max (T) T = {name}({distinct}{0}){over}
min (T INT) T[] = (array_agg({0} ORDER BY {0}){known})[1:{1}]
max (T INT) T[] = (array_agg({0} ORDER BY {0} DESC){known})[1:{1}]
bool_and bool_or (BOOLEAN) BOOLEAN = {name}({0}){over}
bit_and bit_or bit_xor (I) T = {name}({0}){over}
stddev stddev_samp stddev_pop variance var_samp var_pop (DOUBLE) DOUBLE = {name}({distinct}{0}){over}
covar_pop covar_samp regr_intercept regr_r2 regr_avgx regr_avgy (DOUBLE DOUBLE) DOUBLE = {name}({0}, {1}){over}
corr regr_slope (DOUBLE DOUBLE) DOUBLE = coalesce({name}({0}, {1}){over}, CASE WHEN count(*){known} > 0 THEN 'nan'::float8 END)
list array_agg (T) T[] = array_agg({distinct}{0}{order}){over}
string_agg group_concat listagg (VARCHAR) VARCHAR = string_agg({distinct}{0}, ','{order}){over}
string_agg group_concat listagg (VARCHAR VARCHAR) VARCHAR = string_agg({distinct}{0}, {1}{order}){known}
first arbitrary (T) T = (array_agg({0}{order}){over})[1]
last (T) T = (array_agg({0}{order}){over})[(count(*){over})::int]
any_value (T) T = (array_agg({0}{order}){known})[1]
arg_min argmin min_by (T ANY) T = @arg_min({0}, {1}{order}){over}
arg_max argmax max_by (T ANY) T = @arg_max({0}, {1}{order}){over}
arg_min argmin min_by (T ANY INT) T[] = (array_agg({0} ORDER BY {1}){known})[1:{2}]
arg_max argmax max_by (T ANY INT) T[] = (array_agg({0} ORDER BY {1} DESC){known})[1:{2}]
mode (P) T = @mode({0}{order}){over}
mode (T) T = mode() WITHIN GROUP (ORDER BY {0}){over}
row_number rank dense_rank () BIGINT = {name}(){over}
percent_rank cume_dist () DOUBLE = {name}(){over}
ntile (INT) BIGINT = ntile({0}){over}
lag lead first_value last_value (T) T = {name}({0}){over}
lag lead nth_value (T INT) T = {name}({0}, {1}){over}
lag lead (T INT T) T = {name}({0}, {1}, {2}){over}
first_value/ignore_nulls last_value/ignore_nulls (T) T = @{over}
lag/ignore_nulls lead/ignore_nulls (T) T = @{name}({0}, 1){over}
lag/ignore_nulls lead/ignore_nulls nth_value/ignore_nulls (T INT) T = @{over}
fill (N) T = @{over}
count/distinct (P) BIGINT = @count_distinct({0}){over}
approx_count_distinct (P) BIGINT = @{over}
entropy (P) DOUBLE = @{over}
histogram (P) MAP = @{over}
product skewness kurtosis kurtosis_pop sem fsum favg (DOUBLE) DOUBLE = @{over}
avg mean (INTERVAL) INTERVAL = @avg({0}){over}
avg mean (TIMESTAMP) TIMESTAMP = @avg({0}){over}
mad (I) DOUBLE = @mad({0}::float8){over}
mad (N) T = @{over}
regr_sxx regr_syy regr_sxy (DOUBLE DOUBLE) DOUBLE = @{over}
regr_count (DOUBLE DOUBLE) BIGINT = count(*){known}
weighted_avg wavg (DOUBLE DOUBLE) DOUBLE = (sum({0} * {1}){over}) / sum({1}){known}
"""
_CONSTANTS = {
    "spaces": "'" + "".join(map(chr, (0x20, 0xA0, 0x1680, *range(0x2000, 0x200B), 0x202F, 0x205F, 0x3000))) + "'",
    # DuckDB reverses clusters of characters.  These may be part of one.
    "joining": r"[^\u0001-\u000c\u000e-\u02ff\u0370-\u0482\u1e00-\u1fff\u2010-\u20cf\u4e00-\u9fff]",
}
_COMPARING = re.compile(r"array_position|array_sort|&&|@>|DISTINCT|ORDER BY \{0\}|^min|^max")
"""Finds the templates that compare their generic arguments, which is wrong for the JSON of nested values."""
_GENERIC = ("T", "I", "N", "P")


class Signature(NamedTuple):
    """One overload."""

    parameters: tuple[str, ...]
    result: str
    template: str


def _read(table: str) -> dict[str, list[Signature]]:
    found: dict[str, list[Signature]] = {}
    for names, parameters, result, template in re.findall(r"(.+?) \((.*?)\) (\S+) = (.+)", table.replace("\n    ", " ")):
        arguments = ", ".join([f"{{{at}}}" for at in range(len(parameters.split()))])
        template = re.sub(r"^@(?=$|\{over)", f"@{{name}}({arguments})", template)
        for name in names.split():
            found.setdefault(name, []).append(Signature(tuple(parameters.split()), result, template))
    return found


SCALARS, AGGREGATES = _read(_SCALARS), _read(_AGGREGATES)


def _takes(parameter: str, value: Value) -> bool:
    if parameter == "T[]":
        return value.kind == "LIST"
    if parameter == "P":
        return is_plain(value.type)
    if parameter == "DOUBLE[]" and value.type == "FLOAT[]":
        return False  # DuckDB has an overload that computes in FLOAT
    if parameter in ("I", "INT", "N"):
        return value.kind in (NUMBERS if parameter == "N" else INTEGERS) or (value.type in UNTYPED and value.literal is None)
    return parameter in ("T", "ANY") or is_implicit(value.type, parameter)


def resolve(name: str, arguments: Sequence[Value]) -> tuple[str, str, list[Value]]:
    """Return the template of a call, its type, and its converted arguments.  Raises FeatureNotSupportedError."""
    signature = _first_signature(name, arguments)
    resolved = None if signature is None else _instantiated(signature, name, arguments)
    if resolved is None:
        raise refusal(f"{name.replace('/i', ' with i')}({', '.join([kind_of(settled(each).type) for each in arguments])})")
    return resolved


def _first_signature(name: str, arguments: Sequence[Value]) -> Signature | None:
    for signature in SCALARS.get(name) or AGGREGATES.get(name) or ():
        if len(signature.parameters) == len(arguments) and all(map(_takes, signature.parameters, arguments)):
            return signature
    return None


def _instantiated(signature: Signature, name: str, arguments: Sequence[Value]) -> tuple[str, str, list[Value]] | None:
    """Do what `resolve` does, for one overload.  Return None if its template is wrong for the type of the generic arguments."""
    parameters, result = signature.parameters, signature.result
    types = _actual_types(parameters, arguments)
    common = types["T"]
    converted = [_converted(value, wanted, types) for wanted, value in zip(parameters, arguments)]
    type_ = re.sub(r"\(.*,", "(38,", arguments[0].type) if result == "DECIMAL" else types.get(result, result)
    written = signature.template.replace("{name}", name.partition("/")[0])
    template = re.sub(r"@(\w+)", lambda found: native_name(found[1]), written)
    is_native, has_items = template != written, "T[]" in parameters or "array_agg" in template
    has_json = is_nested(common) or (has_items and kind_of(common) == "LIST")
    if (is_native and not _runs_natively(signature, common)) or (has_json and _COMPARING.search(template)):
        return None
    if is_native or result in ("TINYINT", "BIGINT"):
        template = f"CAST({template} AS {own_type(type_)})"
    if has_items:
        converted = [as_item(value) if wanted == "T" else value for wanted, value in zip(parameters, converted)]
        if result == "T" and kind_of(common) == "LIST":
            template = from_item(Value("<item>", common)).sql.replace("{}", "{{}}").replace("<item>", f"({template})")
    return template, type_, list(map(exactly_typed, converted)) if is_native else converted


def _actual_types(parameters: Sequence[str], arguments: Sequence[Value]) -> dict[str, str]:
    """Return the types that the placeholders of a signature stand for in a call."""
    generic = [(wanted, value) for wanted, value in zip(parameters, arguments) if wanted in (*_GENERIC, "T[]")]
    common = common_type([value.type[:-2] if wanted == "T[]" else value.type for wanted, value in generic])
    types = {**dict.fromkeys(_GENERIC, common), "INT": "INTEGER", "T[]": list_of(common)}
    types["MAP"] = object_type("MAP", {"key": common, "value": "BIGINT"})
    return types


def _converted(value: Value, parameter: str, types: dict[str, str]) -> Value:
    return settled(value) if parameter in ("ANY", "DECIMAL") else cast(value, types.get(parameter, parameter))


def _runs_natively(signature: Signature, common: str) -> bool:
    """Tell whether DuckDB's own function can take and return the values of an overload for a generic type."""
    if "T" in signature.parameters:
        return True
    return is_plain(common) and not (common == "TIMESTAMPTZ" and signature.result in ("T[]", "MAP"))


def applied(name: str, *arguments: Value) -> Value:
    """Translate a call of a scalar function of the table.  Raises FeatureNotSupportedError."""
    template, type_, converted = resolve(name, arguments)
    return filled(template, type_, *converted, **_CONSTANTS)
