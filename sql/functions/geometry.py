"""The functions and operators of the geometric types.

Not here: the geometry itself (`dsdb.sql.types.geometry`).
"""

import math
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, DivisionByZeroError, InvalidParameterError, NullNotAllowedError, NumericOutOfRangeError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.geometry import CONVERSIONS, GEOMETRIC_TYPES, text_of
from dsdb.sql.types.geometry import distances, relations
from dsdb.sql.types.geometry.distances import Nearest
from dsdb.sql.types.geometry.relations import crossing, is_in_box, is_in_path, is_on_line, line_crossing
from dsdb.sql.types.geometry.shapes import (
    Box,
    Circle,
    Line,
    Path,
    Point,
    Segment,
    Shape,
    box_around,
    hypotenuse,
    is_at_most,
    is_close,
    is_less,
    is_same_point,
    is_zero,
    point_distance,
    polygon_of_circle,
    total,
)
from dsdb.sql.types.sql_type import SqlType

_Function = Callable[..., Any]
_OF_MANY_POINTS = ("path", "polygon")
_PARTIAL = frozenset({"#", "##", "+", "<->", "area", "PART"})
"""These have no result for some shapes."""


def _define(names: str, arguments: str, result: str, function: _Function, *, mirrored: str = "") -> None:
    """Register a function of shapes under some names.  mirrored: the name that takes the operands the other way round."""
    codes = arguments.split()
    readers = [GEOMETRIC_TYPES[code].shape if code in GEOMETRIC_TYPES else None for code in codes]

    def evaluate(*values: Any) -> Any:
        try:
            found = function(*[value if read is None else read(value) for read, value in zip(readers, values)])
        except ZeroDivisionError:
            raise DivisionByZeroError("division by zero") from None
        return text_of(found) if isinstance(found, Shape) else found

    # Their time grows with the product of two numbers of points, or with a number that the caller gives.
    may_be_slow = len(codes) == 2 and (set(codes) <= set(_OF_MANY_POINTS) or codes[0] == "int4")
    for name in names.split():
        define(
            f"{name}({', '.join(codes)}) -> {result}",
            duckdb="{udf}",
            evaluate=evaluate,
            may_be_slow=may_be_slow,
            can_be_null=name in _PARTIAL,
        )
    if mirrored:
        _define(mirrored, " ".join(codes[::-1]), result, lambda one, other: function(other, one))


# ---- Constructors and parts ----


def _line(one: Point, other: Point) -> Line:
    if is_same_point(one, other):
        raise InvalidParameterError("invalid line specification: must be two distinct points")
    return Segment(one, other).line


def _circle(center: Point, radius: float) -> Circle:
    # PostgreSQL makes such a circle, but cannot read it back from a dump.
    if radius < 0:
        raise InvalidParameterError("the radius of a circle must not be negative")
    return Circle(center, radius)


def with_part(type_: SqlType, value: str | None, place: int | None, part: Any) -> Any:
    """Return a value after an assignment to a subscript, which ignores NULLs.  Raises SqlErrors."""
    if place is None:
        raise NullNotAllowedError("array subscript in assignment must not be null")
    if value is None or part is None:
        return value
    shape = GEOMETRIC_TYPES[type_.definition.sql_name].shape(value)
    if not 0 <= place < len(shape):
        raise ArraySubscriptError("array subscript out of range")
    changed = shape._replace(**{shape._fields[place]: GEOMETRIC_TYPES["point"].shape(part) if isinstance(part, str) else part})
    return type_.definition.parse(text_of(changed), type_)


def _define_constructors() -> None:
    for (source, target), convert in CONVERSIONS.items():
        _define(target, source, target, convert)
    _define("point", "float8 float8", "point", Point)
    _define("lseg", "point point", "lseg", Segment)
    _define("line", "point point", "line", _line)
    _define("box", "point point", "box", box_around)
    _define("circle", "point float8", "circle", _circle)
    _define("polygon", "int4 circle", "polygon", polygon_of_circle)
    _define("bound_box", "box box", "box", lambda one, other: box_around(*one, *other))
    _define("diagonal", "box", "lseg", CONVERSIONS["box", "lseg"])
    _define("pclose", "path", "path", lambda path: path._replace(is_closed=True))
    _define("popen", "path", "path", lambda path: path._replace(is_closed=False))
    _define(
        "+",
        "path path",
        "path",
        lambda one, other: None if one.is_closed or other.is_closed else one._replace(points=one.points + other.points),
    )
    for code, each in GEOMETRIC_TYPES.items():
        if each.part_type is not None:
            part = each.part_type.definition.entry.name
            _define("PART", f"{code} int4", part, lambda shape, place: shape[place] if 0 <= place < len(shape) else None)
            define(
                f"WITH_PART({code}, int4, {part}) -> {code}", duckdb="{udf}", evaluate=partial(with_part, SqlType(each.name)), strict=False
            )


# ---- Measures, and the comparisons by them ----

_COMPARISONS: dict[str, Callable[[float, float], bool]] = {
    "=": is_close,
    "<>": lambda one, other: is_less(0.0, abs(one - other)),
    "<": is_less,
    "<=": is_at_most,
    ">": lambda one, other: is_less(other, one),
    ">=": lambda one, other: is_at_most(other, one),
}


def _path_area(path: Path) -> float | None:
    if not path.is_closed:
        return None
    closing, *edges = path.edges
    return abs(total([term for start, end in (*edges, closing) for term in (start.x * end.y, -start.y * end.x)])) / 2


def _compared(test: _Function, of_left: _Function, of_right: _Function) -> _Function:
    return lambda left, right: test(of_left(left), of_right(right))


def _define_measures() -> None:
    area, length = attrgetter("area"), attrgetter("length")
    for code in ("box", "circle"):
        _define("area", code, "float8", area)
        _define("center @@", code, "point", attrgetter("center"))
    for code in ("lseg", "polygon"):
        _define("@@", code, "point", attrgetter("center"))
    for code in _OF_MANY_POINTS:
        _define("npoints #", code, "int4", lambda path: len(path.points))
    _define("area", "path", "float8", _path_area)
    _define("length @-@", "lseg", "float8", length)
    _define("length @-@", "path", "float8", lambda path: total(map(length, path.edges)))
    _define("width", "box", "float8", lambda box: box.high.x - box.low.x)
    _define("height", "box", "float8", lambda box: box.high.y - box.low.y)
    _define("radius", "circle", "float8", attrgetter("radius"))
    _define("diameter", "circle", "float8", lambda circle: 2 * circle.radius)
    _define("slope", "point point", "float8", lambda *ends: Segment(*ends).slope)
    _define("isclosed", "path", "bool", attrgetter("is_closed"))
    _define("isopen", "path", "bool", lambda path: not path.is_closed)
    for code, measure, more in (
        ("box", area, "="),
        ("circle", area, "= <>"),
        ("lseg", length, ""),
        ("path", lambda path: len(path.points), "="),
    ):
        for symbol in f"< <= > >= {more}".split():
            _define(symbol, f"{code} {code}", "bool", _compared(_COMPARISONS[symbol], measure, measure))
    _define("=", "lseg lseg", "bool", lambda one, other: all(map(is_same_point, one, other)))
    _define("<>", "lseg lseg", "bool", lambda one, other: not all(map(is_same_point, one, other)))
    _define("=", "line line", "bool", relations.is_same_line)
    _define("<>", "point point", "bool", lambda one, other: not is_same_point(one, other))


# ---- Moving, turning and scaling: points count as complex numbers ----


def _quotient(x: float, y: float, u: float, v: float) -> Point:
    square = u * u + v * v
    if math.isinf(square) and math.isfinite(u) and math.isfinite(v):
        raise NumericOutOfRangeError("value out of range: overflow")
    return Point((x * u + y * v) / square, (y * u - x * v) / square)


_ARITHMETIC: dict[str, Callable[[float, float, float, float], Point]] = {
    "+": lambda x, y, u, v: Point(x + u, y + v),
    "-": lambda x, y, u, v: Point(x - u, y - v),
    "*": lambda x, y, u, v: Point(x * u - y * v, x * v + y * u),
    "/": _quotient,
}


def _moved(symbol: str, shape: Point | Box | Path | Circle, by: Point) -> Shape:
    def move(point: Point) -> Point:
        found = _ARITHMETIC[symbol](*point, *by)
        if not all(map(math.isfinite, found)) and all(map(math.isfinite, (*point, *by))):
            raise NumericOutOfRangeError("value out of range: overflow")
        return found

    match shape:
        case Box():
            return box_around(*map(move, shape))
        case Path():
            return shape._replace(points=list(map(move, shape.points)))
        case Circle(center, radius):
            return Circle(
                move(center), radius * hypotenuse(*by) if symbol == "*" else radius / hypotenuse(*by) if symbol == "/" else radius
            )
    return move(shape)


# ---- Positions ----


def _define_sides() -> None:
    """Register the operators such as `is left of`, which compare bounds.  Those of polygons have no tolerance."""
    for code in ("point", "box", "polygon", "circle"):
        pair, (less, at_most) = f"{code} {code}", (float.__lt__, float.__le__) if code == "polygon" else (is_less, is_at_most)
        for axis, before, after, not_after, not_before in (("x", "<<", ">>", "&<", "&>"), ("y", "<<|", "|>>", "&<|", "|&>")):
            low, high = attrgetter(f"bounds.low.{axis}"), attrgetter(f"bounds.high.{axis}")
            _define(before, pair, "bool", _compared(less, high, low), mirrored=after)
            if code != "point":
                _define(not_after, pair, "bool", _compared(at_most, high, high))
                _define("", pair, "bool", _compared(at_most, low, low), mirrored=not_before)
    _define("<^", "point point", "bool", lambda one, other: is_less(one.y, other.y), mirrored=">^")
    _define("<^", "box box", "bool", lambda one, other: is_at_most(one.high.y, other.low.y), mirrored=">^")


def _define_directions(names: str, axis: int) -> None:
    """Register the tests whether one coordinate is constant."""
    _define(names, "point point", "bool", lambda one, other: is_close(one[axis], other[axis]))
    _define(names, "lseg", "bool", lambda segment: is_close(segment.start[axis], segment.end[axis]))
    _define(names, "line", "bool", lambda line: is_zero(line[1 - axis]))


def _define_relations() -> None:
    for symbol, tests in (("&&", relations.OVERLAP_TESTS), ("~=", relations.SAMENESS_TESTS)):
        for code, test in tests.items():
            _define(symbol, f"{code} {code}", "bool", test)
    within = partial(_define, "<@", result="bool", mirrored="@>")
    within("point box", function=is_in_box)
    within("point path", function=is_in_path)
    within("point polygon", function=is_in_path)
    within("point circle", function=lambda point, circle: point_distance(point, circle.center) <= circle.radius)
    within("box box", function=relations.is_box_in_box)
    within("polygon polygon", function=relations.is_polygon_in_polygon)
    within("circle circle", function=lambda one, other: is_at_most(point_distance(one.center, other.center), other.radius - one.radius))
    _define("<@", "point line", "bool", is_on_line)
    _define("<@", "point lseg", "bool", relations.is_on_segment)
    _define("<@", "lseg line", "bool", lambda segment, line: all(is_on_line(end, line) for end in segment))
    _define("<@", "lseg box", "bool", lambda segment, box: all(is_in_box(end, box) for end in segment))
    _define("#", "box box", "box", relations.shared_box)
    _define("#", "lseg lseg", "point", crossing)
    _define("#", "line line", "point", line_crossing)
    _define("?#", "box box", "bool", relations.boxes_overlap)
    _define("?#", "path path", "bool", relations.paths_cross)
    _define("?#", "lseg box", "bool", relations.meets_box)
    _define("?#", "line box", "bool", lambda line, box: any(crossing(edge, line) for edge in box.edges))
    _define("?#", "line line", "bool", lambda *lines: line_crossing(*lines) is not None)
    for arguments in ("lseg lseg", "lseg line"):
        _define("?#", arguments, "bool", lambda *shapes: crossing(*shapes) is not None)
    _define("isparallel ?||", "line line", "bool", lambda *lines: line_crossing(*lines) is None)
    _define("isparallel ?||", "lseg lseg", "bool", lambda one, other: is_close(one.slope, other.slope))
    _define("isperp ?-|", "line line", "bool", relations.are_perpendicular)
    _define("isperp ?-|", "lseg lseg", "bool", lambda one, other: is_close(one.slope, other.normal_slope))


# ---- Distances ----


def _slope(shape: Shape) -> float:
    if isinstance(shape, Line):
        return 0.0 if is_zero(shape.a) else math.inf if is_zero(shape.b) else shape.a / -shape.b
    return shape.slope if isinstance(shape, Segment) else math.nan


def _nearest_point(find: Callable[..., Nearest], one: Shape, other: Shape) -> Point | None:
    return None if _slope(one) == _slope(other) or math.isnan((found := find(one, other)).distance) else found.point


def _define_distance(arguments: str, function: _Function) -> None:
    _define("<->", arguments, "float8", function, mirrored="<->" * (len(set(arguments.split())) > 1))


def _define_nearest(arguments: str, find: Callable[..., Nearest]) -> None:
    _define("##", arguments, "point", partial(_nearest_point, find))
    _define_distance(arguments, lambda *shapes: find(*shapes).distance)


def _define_distances() -> None:
    _define_nearest("point line", distances.point_to_line)
    _define_nearest("point lseg", distances.point_to_segment)
    _define_nearest("point box", distances.point_to_box)
    _define_nearest("line lseg", distances.line_to_segment)
    _define_nearest("lseg lseg", distances.segment_to_segment)
    _define_nearest("lseg box", distances.segment_to_box)
    _define_distance("point point", point_distance)
    _define_distance("point path", distances.between_point_and_path)
    _define_distance("point polygon", distances.between_point_and_path)
    _define_distance("line line", distances.between_lines)
    _define_distance("path path", distances.between_paths)
    _define_distance("box box", lambda one, other: point_distance(one.center, other.center))
    _define_distance("polygon polygon", lambda *both: 0.0 if relations.polygons_overlap(*both) else distances.between_paths(*both))
    _define_distance("circle point", lambda circle, point: max(point_distance(circle.center, point) - circle.radius, 0.0))
    _define_distance("circle circle", lambda one, other: max(point_distance(one.center, other.center) - (one.radius + other.radius), 0.0))
    _define_distance("circle polygon", lambda circle, path: max(distances.between_point_and_path(circle.center, path) - circle.radius, 0.0))


_define_constructors()
_define_measures()
for _code in ("point", "box", "path", "circle"):
    for _symbol in _ARITHMETIC:
        _define(_symbol, f"{_code} point", _code, partial(_moved, _symbol))
_define_sides()
_define_directions("isvertical ?|", 0)
_define_directions("ishorizontal ?-", 1)
_define_relations()
_define_distances()
