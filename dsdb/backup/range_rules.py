"""Carries the rules of `CONFIGURE PLACEMENT` and `CONFIGURE RANGES` through backups and copies of databases.

Invariants:
- A restore gives rules as the statement would.  If this cluster refuses one, a warning has the statement for later.
"""

from collections.abc import Iterable, Mapping

import msgspec

from dsdb.backup.descriptor_rewrite import warning
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import RefusedError
from dsdb.sql.ports.placement_constraints import PlacedObject, public_schema_id, rules_text
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.result import Notice
from dsdb.storage.keys import decode_id, prefix_span, system_key
from dsdb.store.load.range_settings import StoredSettings

RULES_MAX = 1_000_000
"""Most objects with rules that are read."""
RULES_PREFIX = system_key("ranges")
_LOCAL_RULES = ("constraints", "lease_preference")
"""The rules that name localities, which another cluster may lack."""


async def read_rules(txn: Transaction, database_id: int | None = None) -> dict[int, StoredSettings]:
    """Return the rules of a database and its objects, or all rules, by the id of their object.  Raises PortError."""
    rows = await txn.scan(prefix_span(RULES_PREFIX), limit=RULES_MAX)
    rules = {decode_id(key, len(RULES_PREFIX))[0]: msgspec.msgpack.decode(value, type=StoredSettings) for key, value in rows}
    return {number: each for number, each in rules.items() if database_id in (None, each.database_id)}


def with_new_ids(rules: Mapping[int, StoredSettings], ids: Mapping[int, int]) -> dict[int, StoredSettings]:
    """Return the rules of the objects that have new ids, under those."""
    new_ids = {**ids, **{public_schema_id(each.database_id): public_schema_id(ids.get(each.database_id, 0)) for each in rules.values()}}
    return {new_ids[number]: each for number, each in rules.items() if number in new_ids}


def write_rules(txn: Transaction, rules: Mapping[int, StoredSettings], database_id: int) -> None:
    """Write the rules of the objects of a database that the transaction creates."""
    for number, each in sorted(rules.items()):
        txn.put(system_key("ranges", number), msgspec.msgpack.encode(msgspec.structs.replace(each, database_id=database_id)))


async def restore_rules(services: Services, ruled: Iterable[tuple[PlacedObject, StoredSettings]], database: str = "") -> list[Notice]:
    """Give objects their rules, and return warnings.  A failure is one too, because the objects may be committed already."""
    where, texts = f' in database "{database}"' if database else "", []
    for placed, settings in ruled:
        name, rules = f"{placed.name or 'the cluster'}{where}", settings.rules
        try:
            try:
                doubts = await services.cluster.configure_ranges(placed, rules)
            except RefusedError as error:
                if not (left_out := {rule: rules.pop(rule) for rule in _LOCAL_RULES if rule in rules}):
                    raise
                texts.append(f"a placement was left out, because {error}; to restore it{where}: {placed.statement(left_out)}")
                doubts = await services.cluster.configure_ranges(placed, rules) if rules else []
            texts += [f"the placement of {name}: {text}" for text in doubts]
        except (PortError, SqlError, RefusedError) as error:
            texts.append(f"the rules for the ranges of {name} may be missing ({error}): they are {rules_text(rules)}")
    return [warning(text) for text in texts]
