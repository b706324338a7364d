"""Compares and changes JSONB: containment, existence of keys, concatenation, and changes at a path.

Invariants:
- Every function takes and returns JSONB texts, and changes nothing but what its name says.
- Members that a function does not look into stay texts (`outer_level`), so that Python does no work for their values.
"""

from collections.abc import Container, Generator, Sequence
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError, InvalidTextError, NullNotAllowedError, ProgramLimitError
from dsdb.sql.functions.json.access import INDEX, Path, outer_level
from dsdb.sql.types.json_nesting import containers_in, printed
from dsdb.sql.types.json_text import json_typeof, jsonb_text, object_text, value_of

FILLED_NULLS_MAX = 1_000_000
"""Most nulls that an assignment behind the end of an array adds: about as many as fit into a row."""


def contains(left: str, right: str) -> bool:
    """Return whether `left @> right`."""
    part = value_of(right)
    if left[0] == right[0] == "{":
        members = outer_level(left)
        return all(key in members and _contains(value_of(str(members[key], "utf-8")), wanted) for key, wanted in part.items())
    whole = value_of(left)
    # An array contains a scalar that is one of its elements, but only at the top.
    return _contains(whole, [part] if isinstance(whole, list) and not isinstance(part, list | dict) else part)


def _contains(whole: Any, part: Any) -> bool:
    if not isinstance(part, dict | list):
        return _is_same(whole, part)
    tests = [_containment(whole, part)]
    answer: bool | None = None
    while tests:
        try:
            tests.append(_containment(*tests[-1].send(answer)))
            answer = None
        except StopIteration as end:
            tests.pop()
            answer = end.value
    return bool(answer)


def _containment(whole: Any, part: Any) -> Generator[tuple[Any, Any], bool | None, bool]:
    """Test whether a value contains an array or object.  In place of recursion, it yields each inner pair and gets the answer."""
    if type(whole) is not type(part):
        return False
    for key, wanted in part.items() if isinstance(part, dict) else enumerate(part):
        is_nested = isinstance(wanted, dict | list)
        for item in whole if isinstance(whole, list) else [whole[key]] if key in whole else ():
            if (yield item, wanted) if is_nested else _is_same(item, wanted):
                break
        else:
            return False
    return True


def _is_same(value: Any, scalar: Any) -> bool:
    return bool(value == scalar) and json_typeof(value) == json_typeof(scalar)


def has_key(text: str, key: str) -> bool:
    """Return whether a value has a key: as a member of an object, a string in an array, or the string itself."""
    return key in _keys(text)


def has_any_key(text: str, keys: Path) -> bool:
    """Return whether a value has one of the keys of a text[]."""
    own = _keys(text)
    return any(key in own for key in keys if key is not None)


def has_all_keys(text: str, keys: Path) -> bool:
    """Return whether a value has all keys of a text[], except for its NULLs."""
    own = _keys(text)
    return all(key in own for key in keys if key is not None)


def _keys(text: str) -> Container[object]:
    value = outer_level(text) if text[0] == "{" else value_of(text)
    return value if isinstance(value, dict | list) else [value]


def joined(left: str, right: str) -> str:
    """Concatenate two values: objects by their members, others as arrays."""
    one, other = outer_level(left), outer_level(right)
    if isinstance(one, dict) and isinstance(other, dict):
        return object_text(one | other, len(left) + len(right))
    return jsonb_text([*(one if isinstance(one, list) else [one]), *(other if isinstance(other, list) else [other])])


def without_key(text: str, key: str) -> str:
    """Remove a member from an object, or all equal strings from an array."""
    return _without(text, [key])


def without_keys(text: str, keys: Path) -> str:
    """Remove all keys of a text[]."""
    return _without(text, keys)


def _without(text: str, keys: Sequence[str | None]) -> str:
    value = outer_level(text) if text[0] == "{" else value_of(text)
    if isinstance(value, dict):
        return object_text({key: item for key, item in value.items() if key not in keys}, len(text))
    if isinstance(value, list):
        return jsonb_text([item for item in value if not isinstance(item, str) or item not in keys])
    raise InvalidParameterError("cannot delete from scalar")


def without_element(text: str, index: int) -> str:
    """Remove an element from an array."""
    value = outer_level(text)
    if isinstance(value, dict):
        raise InvalidParameterError("cannot delete from object using integer index")
    if not isinstance(value, list):
        raise InvalidParameterError("cannot delete from scalar")
    if -len(value) <= index < len(value):
        del value[index]
    return jsonb_text(value)


def without_path(text: str, path: Path) -> str:
    """Remove the value at a path."""
    return _changed(text, path, _delete, "delete path in")


def set_at(text: str, path: Path, new: str, creates: bool = True) -> str:
    """Replace the value at a path.  creates: add it if only its last step is missing."""
    if creates and len(path) == 1 and path[0] is not None and text[0] == "{":
        return object_text(outer_level(text) | {path[0]: msgspec.Raw(new.encode())}, len(text) + len(path[0]))
    value = outer_level(new)

    def change(place: Any, key: Any, is_there: bool) -> None:
        if is_there:
            place[key] = value
        elif creates:
            _add(place, key, value)

    return _changed(text, path, change, "set path in")


def insert_at(text: str, path: Path, new: str, is_after: bool = False) -> str:
    """Insert a value before or after an element of an array, or as a new member of an object."""
    value = outer_level(new)

    def change(place: Any, key: Any, is_there: bool) -> None:
        if isinstance(place, dict):
            if is_there:
                raise InvalidParameterError("cannot replace existing key", hint="Try using the function jsonb_set to replace key value.")
            place[key] = value
        elif is_there:
            place.insert((key if key >= 0 else key + len(place)) + is_after, value)
        else:
            _add(place, key, value)

    return _changed(text, path, change, "set path in")


def set_at_lax(
    text: str | None, path: Path | None, new: str | None, creates: bool | None = True, treatment: str | None = "use_json_null"
) -> str | None:
    """Replace the value at a path; treatment: what SQL's NULL as the new value does."""
    if text is None or path is None or creates is None:
        return None
    if new is not None:
        return set_at(text, path, new, creates)
    match treatment:
        case "raise_exception":
            raise NullNotAllowedError("JSON value must not be null")
        case "use_json_null":
            return set_at(text, path, "null", creates)
        case "delete_key":
            return without_path(text, path)
        case "return_target":
            return text
    raise InvalidParameterError('null_value_treatment must be "delete_key", "return_target", "use_json_null", or "raise_exception"')


def with_member(text: str | None, first: str | int | None, rest: Path, new: str | None) -> str:
    """Assign to `document[first][…]`.  Missing steps are created, and arrays are filled up with nulls."""
    if first is None or None in rest:
        raise NullNotAllowedError("jsonb subscript in assignment must not be null")
    steps = [str(step) for step in (first, *rest)]
    whole: Any = outer_level(text) if text is not None else [] if isinstance(first, int) else {}
    place = whole
    for number, step in enumerate(steps, start=1):
        key, is_there = _slot(place, step, number)
        if number == len(steps):
            place[key] = None if new is None else outer_level(new)
        elif not is_there:
            place[key] = [] if INDEX.fullmatch(steps[number]) else {}
        place = _entered(place, key)
    return jsonb_text(whole)


def _entered(place: Any, key: str | int) -> Any:
    """Replace an item of an `outer_level` by its own, and return that."""
    if isinstance(place[key], msgspec.Raw):
        place[key] = outer_level(str(place[key], "utf-8"))
    return place[key]


def _slot(place: Any, step: str, number: int) -> tuple[str | int, bool]:
    """Return the key or index of a step, and whether it had a value.  Lengthen an array that is too short for it."""
    if isinstance(place, dict):
        return step, step in place
    if not isinstance(place, list):
        raise InvalidParameterError(
            "cannot replace existing key", detail="The path assumes key is a composite object, but it is a scalar value."
        )
    if INDEX.fullmatch(step) is None:
        raise InvalidTextError(f'path element at position {number} is not an integer: "{step}"')
    index, length = int(step), len(place)
    if index < -length:
        raise InvalidParameterError(f"path element at position {number} is out of range: {index}")
    if index - length > FILLED_NULLS_MAX:
        raise ProgramLimitError(f"subscript {index} would add more than {FILLED_NULLS_MAX} nulls to a jsonb array")
    place += [None] * (index + 1 - length)
    return index, index < length


def _delete(place: Any, key: Any, is_there: bool) -> None:
    if is_there:
        del place[key]


def _add(place: Any, key: Any, value: Any) -> None:
    if isinstance(place, dict):
        place[key] = value
    else:
        place.insert(0 if key < 0 else len(place), value)


def _changed(text: str, path: Path, change: Any, what: str) -> str:
    """Call `change(object or array, key or index, whether it is there)` at the end of a path, if the steps before it exist."""
    value, steps = outer_level(text), path
    if not isinstance(value, dict | list):
        raise InvalidParameterError(f"cannot {what} scalar")
    place = value
    for number, step in enumerate(steps, start=1):
        if step is None:
            raise NullNotAllowedError(f"path element at position {number} is null")
        key: Any = step
        if isinstance(place, list):
            if INDEX.fullmatch(step) is None:
                raise InvalidTextError(f'path element at position {number} is not an integer: "{step}"')
            key = int(step)
            is_there = -len(place) <= key < len(place)
        elif isinstance(place, dict):
            is_there = key in place
        else:
            return text
        if number == len(steps):
            change(place, key, is_there)
        elif is_there:
            place = _entered(place, key)
        else:
            return text
    return jsonb_text(value)


def without_nulls(value: Any) -> Any:
    """Remove the members of objects that are null from a value, and return it."""
    for each in containers_in(value):
        for key in [key for key, item in each.items() if item is None] if isinstance(each, dict) else ():
            del each[key]
    return value


def pretty(value: Any) -> str:
    """Print a value with a member or element on each line."""
    return printed(value, jsonb_text, separators=(",", ": "), indent="    ")
