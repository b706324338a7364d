"""The functions that take a snapshot of transaction ids apart.

Not here: pg_current_snapshot() (`effects`).
"""

from collections.abc import Callable

from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.transaction_ids import snapshot_of


def _open_ids(text: str, form: Callable[[int], int | str]) -> tuple[int | str, ...]:
    return tuple(map(form, snapshot_of(text).open_ids))


for _prefix, _id, _form in (("pg", "xid8", str), ("txid", "int8", int)):
    _type = f"{_prefix}_snapshot"
    define(f"{_type}_xmin({_type}) -> {_id}", engine="{python}", evaluate=lambda text, form=_form: form(snapshot_of(text).xmin))
    define(f"{_type}_xmax({_type}) -> {_id}", engine="{python}", evaluate=lambda text, form=_form: form(snapshot_of(text).xmax))
    define(f"{_type.upper()}_OPEN({_type}) -> {_id}[]", engine="{python}", evaluate=lambda text, form=_form: _open_ids(text, form))
    define(
        f"{_prefix}_visible_in_snapshot({_id}, {_type}) -> bool",
        engine="{python}",
        evaluate=lambda number, text: snapshot_of(text).sees(int(number)),
    )
