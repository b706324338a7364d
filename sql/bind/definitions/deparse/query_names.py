"""Gives the outputs, sort keys and items of FROM in a query the names that PostgreSQL shows.

    SELECT a + 1 FROM t GROUP BY 1                ─▶   SELECT a + 1 AS "?column?" FROM t GROUP BY a + 1
    SELECT FROM t WHERE EXISTS (SELECT FROM t)    ─▶   SELECT FROM t WHERE EXISTS (SELECT FROM t t_1)

Invariants:
- Each name stands for the same column or table as before.
"""

from collections.abc import Iterator, Mapping, Set
from itertools import count

from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.queries.output_names import UNNAMED, output_name
from dsdb.sql.bind.stored.notes import annotation_of
from dsdb.sql.parse.trees import copy_of, find, find_all, walk
from dsdb.sql.parse.writes import WRITES
from dsdb.sqlglot_copy import exp

_OF_ONE_COLUMN = frozenset({"generate_series", "generate_subscripts", "regexp_split_to_table", "string_to_table", "unnest"})
"""Functions in FROM whose column has the name of their alias, unless they return rows."""
_COLUMNS = {"json_each": ("key", "value"), "json_array_elements": ("value",)}
"""The columns of other functions, which are also those of their forms for JSONB and for text."""


def put_output_names(root: exp.Expr) -> None:
    """Give each computed output an alias.  One without a name gets it only where the names of the columns are seen."""
    for select in list(find_all(root, exp.Select)):
        for item in list(select.expressions):
            name = output_name(item, None)
            is_needed = name != UNNAMED or shows_names(select)
            if isinstance(item, exp.Alias) and not is_needed:
                item.replace(item.this)
            elif is_needed and not isinstance(item, exp.Column | exp.Alias | exp.Star):
                item.replace(exp.Alias(alias=identifier(name))).set("this", item)


def shows_names(query: exp.Expr) -> bool:
    """Tell whether a query is in WITH or FROM, or is the first branch of one that is."""
    while query.arg_key == "this" and isinstance(query.parent, exp.SetOperation | exp.Subquery):
        query = query.parent
    return isinstance(query.parent, exp.CTE | exp.From | exp.Lateral) or (isinstance(query.parent, exp.Join) and query.arg_key == "this")


def branches_of(query: exp.Expr) -> Iterator[exp.Expr]:
    """Yield the queries that set operations combine."""
    pending = [query]
    while pending:
        if isinstance(node := pending.pop(), exp.SetOperation):
            pending += [node.expression, node.this]
        elif isinstance(node, exp.Subquery):
            pending.append(node.this)
        else:
            yield node


def put_sort_keys(root: exp.Expr) -> None:
    """Put expressions in place of the positions and names of outputs in GROUP BY and ORDER BY; positions after a set operation."""
    for query in reversed(list(find_all(root, exp.Select, exp.SetOperation))):
        if isinstance(query, exp.SetOperation) and not query.args.get("order"):
            continue
        outputs, args = next(branches_of(query)).expressions, query.args
        keys = [each.this for each in args["order"].expressions] if args.get("order") else []
        keys += args["group"].expressions if args.get("group") else []
        on = args["distinct"].args.get("on") if isinstance(args.get("distinct"), exp.Distinct) else None
        for key in [*keys, *(on.expressions if isinstance(on, exp.Tuple) else [])] if not any(each.is_star for each in outputs) else ():
            place = _place_of(key, outputs)
            if place is not None and isinstance(query, exp.SetOperation):
                key.replace(exp.Literal.number(place + 1))
            elif place is not None and _can_repeat(value := outputs[place].unalias()):
                key.replace(copy_of(value))


def _place_of(key: exp.Expr, outputs: list[exp.Expr]) -> int | None:
    if isinstance(key, exp.Literal) and key.is_int:
        return int(key.name) - 1
    # Stored texts qualify the columns of FROM, except those of USING.  In GROUP BY these come before the outputs.
    is_open = isinstance(key.parent, exp.Group) and any(join.args.get("using") or join.method for join in find_all(key.root(), exp.Join))
    if not isinstance(key, exp.Column) or key.table or is_open:
        return None
    return next((at for at, each in enumerate(outputs) if each.alias_or_name == key.name), None)


def _can_repeat(value: exp.Expr) -> bool:
    """Tell whether a copy of an output stands for it.  A constant would be a position, and a bare name perhaps another output."""
    columns = list(find_all(value, exp.Column))
    return find(value, exp.Select) is None and all(each.table for each in columns) and bool(columns or find(value, exp.Anonymous))


def remove_qualifiers(query: exp.Expr) -> None:
    """Remove the table's name from the columns of a query with one item in FROM.  Sub-queries keep it."""
    if not isinstance(query, exp.Select) or len(items := list(_items(query))) != 1:
        return
    if isinstance(items[0], exp.Subquery) and isinstance(items[0].unnest(), exp.Table):
        return  # a join with an alias
    # As a sort key, such a name alone would mean the output.
    shadowed = {each.alias for each in query.expressions if not (isinstance(each.this, exp.Column) and each.this.name == each.alias)}
    for node in list(query.walk(prune=lambda each: each is not query and isinstance(each, exp.Select | exp.Values))):
        is_own = isinstance(node, exp.Column) and node.table == _name_of(items[0]) and not node.is_star
        if is_own and not (node.name in shadowed and is_sort_key(node, of_groups=False)):
            node.this.set("quoted", True)  # so that "user" does not become the keyword
            node.set("table", None)
            node.set("db", None)


def is_sort_key(node: exp.Expr, *, of_groups: bool = True) -> bool:
    """Tell whether a node is a whole key of ORDER BY, DISTINCT ON, PARTITION BY or, unless told otherwise, GROUP BY."""
    while isinstance(node.parent, exp.Paren | exp.Tuple | exp.Rollup | exp.Cube | exp.GroupingSets):
        node = node.parent
    return (
        of_groups if isinstance(node.parent, exp.Group) else isinstance(node.parent, exp.Ordered) or node.arg_key in ("on", "partition_by")
    )


def put_item_names(root: exp.Expr, outer: Set[str]) -> None:
    """Give the items of FROM unique names, and spell out NATURAL joins and implied columns.  outer: names from outside the tree."""
    if find(root, exp.Select) is None or any(isinstance(node, (*WRITES, exp.Lock)) for node in walk(root)):
        return
    for join in find_all(root, exp.Join):
        if join.method and (annotation := annotation_of(join)) is not None and annotation.using:
            join.set("method", None)
            join.set("using", [identifier(pair.left.parts[-1]) for pair in annotation.using])
    for column in [each for each in find_all(root, exp.Column) if _is_row_argument(each)]:
        column.replace(exp.Column(this=exp.Star(), table=column.this))
    _rename(root, {}, outer, {each.name for each in find_all(root, exp.Column) if not each.table})


def _is_row_argument(column: exp.Column) -> bool:
    """Tell whether a name stands for the whole row of a table, in a call."""
    annotation, call = annotation_of(column), column.parent
    is_row = annotation is not None and annotation.type.is_row and not annotation.duckdb_name and not column.table
    return is_row and isinstance(call, exp.Anonymous) and call.name != "row" and not VARIABLE.is_on(column)


def _rename(node: exp.Expr, visible: Mapping[str, str], taken: Set[str], bare: Set[str]) -> None:
    """visible: the new names of the items that columns can name; bare: names without a table, which may stand for whole rows."""
    if isinstance(node, exp.Column) and visible.get(node.table, node.table) != node.table:
        node.set("table", identifier(visible[node.table]))
        node.set("db", None)
    if not isinstance(node, exp.Select):
        for part in node.walk(prune=lambda each: isinstance(each, exp.Select)):
            if part is not node and isinstance(part, exp.Select | exp.Column):
                _rename(part, visible, taken, bare)
        return
    own, taken, hidden = dict(visible), set(taken), [each.this for each in node.ctes]
    items = list(_items(node))
    for item in items:
        name = _name_of(item)
        own[name] = _unique_name(item, items, taken, bare)
        taken.add(own[name])
        _put_alias(item, name, own[name], node)
        hidden += [item.this] if isinstance(item, exp.Subquery) else []
    for query in hidden:
        _rename(query, visible, taken, bare)
    done = set(map(id, hidden))
    for part in node.walk(prune=lambda each: each is not node and (isinstance(each, exp.Select) or id(each) in done)):
        if part is not node and isinstance(part, exp.Select | exp.Column) and id(part) not in done:
            _rename(part, own, taken, bare)


def _unique_name(item: exp.Expr, siblings: list[exp.Expr], taken: Set[str], bare: Set[str]) -> str:
    """Return the name of an item of FROM, with a number if the name is taken and may change."""
    name = _name_of(item)
    # The column of a function may be named after its alias.
    is_fixed = not name or name in bare or isinstance(item.this, exp.Func)
    if is_fixed or name not in taken:
        return name
    used = {*taken, *map(_name_of, siblings), *bare}
    return next(numbered for number in count(1) if (numbered := f"{name}_{number}") not in used)


def _items(node: exp.Expr) -> Iterator[exp.Expr]:
    """Yield the items in the FROM of a query, also those in nested joins."""
    if isinstance(node, exp.Select):
        yield from _items(node.args["from_"].this) if node.args.get("from_") else ()
    elif isinstance(node, exp.Subquery) and not node.alias and not isinstance(node.unnest(), exp.Select | exp.SetOperation):
        yield from _items(node.this)
    else:
        yield node
    for join in node.args.get("joins") or ():
        yield from _items(join.this)


def _name_of(item: exp.Expr) -> str:
    if item.alias or not isinstance(item, exp.Table | exp.Lateral):
        return item.alias
    return item.this.name if isinstance(item.this, exp.Identifier | exp.Anonymous) else "" if item.this is None else item.this.alias


def _put_alias(item: exp.Expr, old: str, new: str, select: exp.Select) -> None:
    holder = item.this if isinstance(item, exp.Lateral) and not item.alias and item.this.alias else item
    columns = holder.args["alias"].columns if holder.args.get("alias") else []
    is_call = isinstance(holder.this, exp.Anonymous)
    if is_call and not columns and holder.this.name in _OF_ONE_COLUMN and not holder.args.get("ordinality"):
        columns = [identifier(old)] if any((each.table, each.name) == (old, old) for each in find_all(select, exp.Column)) else []
    if is_call and not columns and not holder.args.get("ordinality"):
        columns = list(map(identifier, _COLUMNS.get(holder.this.name.replace("jsonb", "json").removesuffix("_text"), ())))
    if new != old or (is_call and columns and old):
        holder.set("alias", exp.TableAlias(this=identifier(new), columns=columns))
