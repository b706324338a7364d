"""Access control lists as texts: `ada=rw*/root` lets ada read and write, and pass on the right to write; root has granted it.

An object that has only its default rights has none.  Clients then ask for the default ones.
"""

from collections.abc import Iterator, Sequence

from dsdb.sql.catalog.grants.chains import in_order_of_granting
from dsdb.sql.catalog.roles import OWNER_ID, Grant, Right
from dsdb.sql.ddl.core.objects import CatalogObject
from dsdb.sql.errors import InvalidParameterError, InvalidTextError
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.reg_types import read_object, write_object

_NAMES = "INSERT SELECT UPDATE DELETE TRUNCATE REFERENCES TRIGGER EXECUTE USAGE CREATE TEMPORARY CONNECT SET ALTER_SYSTEM MAINTAIN"
_RIGHTS = {letter: name.replace("_", " ") for letter, name in zip("arwdDxtXUCTcsAm", _NAMES.split())}
_DEFAULTS_TEXT = "r:/arwdDxt s:/rwU d:Tc/CTc n:/UC f:X/X l:U/U T:U/U t:/C c:/ L:/rw F:/U S:/U p:/sA"
_DEFAULTS = {kind: tuple(rights.split("/")) for kind, rights in (item.split(":") for item in _DEFAULTS_TEXT.split())}
"""By kind of object: the rights of everybody, and those of the owner."""


def default_list(view: CatalogView, kind: str, owner: int) -> tuple[str, ...]:
    """Return the list of an object without one.  kind: as acldefault() takes it, such as r for a table."""
    if kind not in _DEFAULTS:
        raise InvalidTextError(f'unrecognized object type abbreviation: "{kind}"')
    name = write_object(view, "regrole", owner)
    everybody, own = _DEFAULTS[kind][0], _owner_letters(view, kind)
    return tuple([f"{grantee}={rights}/{name}" for grantee, rights in (("", everybody), (name, own)) if rights])


def _owner_letters(view: CatalogView, kind: str) -> str:
    return _DEFAULTS[kind][1] + "m" * (kind == "r" and view.postgres.has_maintain)


def list_item(view: CatalogView, grantee: int, grantor: int, right: str, is_grantable: bool) -> str:
    """Answer makeaclitem().  grantee: 0 for PUBLIC.  Raises InvalidParameterError."""
    letter = next((each for each, name in _RIGHTS.items() if name == {"TEMP": "TEMPORARY"}.get(right.upper(), right.upper())), None)
    if letter is None:
        raise InvalidParameterError(f'unrecognized privilege type: "{right}"')
    to, by = (write_object(view, "regrole", oid) if oid else "" for oid in (grantee, grantor))
    return f"{to}={letter}{'*' * is_grantable}/{by or 0}"


def listed_rights(view: CatalogView, items: Sequence[str | None]) -> tuple[str, ...]:
    """Return each single right as `grantor,grantee,right,whether it can be passed on`, with oids."""
    return tuple([right for item in items if item is not None for right in _rights(view, item)])


def _rights(view: CatalogView, item: str) -> Iterator[str]:
    grantee, _, rest = item.rpartition("=")
    letters, _, grantor = rest.partition("/")
    if not grantor or any(letter not in _RIGHTS and letter != "*" for letter in letters):
        raise InvalidTextError(f'invalid access control list item: "{item}"')
    to, by = (read_object(view, "regrole", name) if name else 0 for name in (grantee, grantor))
    for letter, following in zip(letters, f"{letters[1:]} "):
        if letter != "*":
            yield f"{by},{to},{_RIGHTS[letter]},{following == '*'}"


_LETTERS = {right: letter for letter, name in _RIGHTS.items() if (right := Right.__members__.get(name)) is not None}
"""In the order in which PostgreSQL writes them."""


def access_list(
    view: CatalogView, kind: str, owner_id: int, grants: Sequence[Grant], column_id: int = 0, *, is_always: bool = False
) -> tuple[str, ...] | None:
    """Return the list of an object, or of one of its columns; None if it is the default one.

    kind: as of `default_list`; is_always: return also a default list.
    """
    # pg_dump repeats the grants in the order of the list.
    kept = [grant for grant in in_order_of_granting(grants) if grant.column_id == column_id]
    if not kept and not is_always:
        return None
    owner = view.role_text(owner_id)
    # The owner has all rights on the object, so a grant to itself adds only options.  A column's list has no such first item.
    own = [] if column_id else [grant for grant in kept if grant.role_id == owner_id and grant.grantor_id in (OWNER_ID, owner_id)]
    options = {letter for grant in own for right, letter in _LETTERS.items() if grant.grantable & right}
    letters = "".join([letter + "*" * (letter in options) for letter in _owner_letters(view, kind)])
    others = [grant for grant in kept if grant not in own]
    items = [f"{view.role_text(grant.role_id)}={_letters(grant)}/{_grantor(view, grant, owner_id)}" for grant in others]
    return tuple(items) if column_id else (f"{owner}={letters}/{owner}", *items)


def object_list(view: CatalogView, kind: str, target: CatalogObject, *, is_always: bool = False) -> tuple[str, ...] | None:
    """Do the same as `access_list` for an object on which PUBLIC has rights by default.  As in PostgreSQL, these come first."""
    if target.grants == target.FIRST_GRANTS and not is_always:
        return None
    owner_id = view.database.owner_id if target.owner_id is None else target.owner_id
    return tuple(sorted(access_list(view, kind, owner_id, target.grants, is_always=True) or (), key=lambda item: not item.startswith("=")))


def _grantor(view: CatalogView, grant: Grant, owner_id: int) -> str:
    return view.role_text(owner_id if grant.grantor_id == OWNER_ID else grant.grantor_id)


def _letters(grant: Grant) -> str:
    return "".join([letter + "*" * bool(grant.grantable & right) for right, letter in _LETTERS.items() if grant.rights & right])
