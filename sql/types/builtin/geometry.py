"""The geometric types.  A value is its text as PostgreSQL prints it, whose digits give back each float exactly.

    point  (x,y)          lseg  [(x,y),(x,y)]      path     [(x,y),…] if it is open, else ((x,y),…)      circle  <(x,y),radius>
    line   {a,b,c}        box   (x,y),(x,y)        polygon  ((x,y),…)

Invariants:
- The first corner of a box is its upper right one.
- No type has an equality for keys, groups or sorting.  Their `=` and `<` are ordinary operators, which compare areas or lengths.

Not here: their functions and operators (`dsdb.sql.functions.geometry`), and their shapes as numbers (`dsdb.sql.types.geometry.shapes`).
"""

import re
import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import InvalidTextError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.builtin.floats import format_double
from dsdb.sql.types.geometry import shapes
from dsdb.sql.types.geometry.shapes import Box, Circle, Line, Path, Point, Polygon, Segment, Shape
from dsdb.sql.types.sql_type import DOUBLE, Cast, CastContext, SqlType, TypeDefinition, TypeName, define_casts, define_types, invalid_text
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.datum import Datum

POINT = SqlType(TypeName.POINT)
_NUMBER = deferrable_pattern(r"[^\s,()<>{}\[\]]+", re.ASCII)
_WITHOUT_BLANKS = str.maketrans("", "", BLANKS)
_PAIR = r"(?:\(n,n\)|n,n)"
_TWO, _MANY = f"{_PAIR},?{_PAIR},?", f"{_PAIR}(?:,{_PAIR})*+"
"""Parts of the patterns for texts, in which `n` stands for each number."""
_SEGMENT = rf"{_TWO}|\({_TWO}\)|\[{_TWO}[\])]"


def numbers_of(value: str) -> list[float]:
    """Return the numbers in a value."""
    return list(map(float, _NUMBER.findall(value)))


def _points(numbers: Sequence[float]) -> list[Point]:
    return list(map(Point, numbers[::2], numbers[1::2]))


def text_of(shape: Shape) -> str:
    """Return the value for a shape."""
    match shape:
        case Point(x, y):
            return f"({format_double(x)},{format_double(y)})"
        case Line():
            return f"{{{','.join(map(format_double, shape))}}}"
        case Circle(center, radius):
            return f"<{text_of(center)},{format_double(radius)}>"
        case Segment(start, end):
            return f"[{text_of(start)},{text_of(end)}]"
        case Box(high, low):
            return f"{text_of(high)},{text_of(low)}"
    return ("({})" if shape.is_closed else "[{}]").format(",".join(map(text_of, shape.points)))


class GeometricType(TypeDefinition):
    """pattern: of its texts; make: returns the shape for some numbers, and whether their text is that of a closed path."""

    has_equality = False

    def __init__(self, entry: str, pattern: str, make: Callable[[Sequence[float], bool], Any], part: SqlType | None = None) -> None:
        name = entry.partition(" ")[0]
        super().__init__(TypeName[name.upper()], name, entry)
        self._pattern, self._make, self.part_type = pattern, make, part
        self.delimiter = ";" if name == "box" else ","
        self._header = struct.Struct({"path": "!?i", "polygon": "!i"}.get(name, ""))
        """Of the binary form: whether the path is closed, and the number of points."""

    def shape(self, value: str) -> Any:
        """Return the shape of a value."""
        return self._make(numbers_of(value), value[0] != "[")

    def parse(self, text: str, type_: SqlType) -> str:
        """See `TypeDefinition`."""
        form = _NUMBER.sub("n", text).translate(_WITHOUT_BLANKS)
        if re.fullmatch(self._pattern, form) is None:
            raise invalid_text(text, type_)
        try:
            numbers: list[Any] = [DOUBLE.definition.parse(word, DOUBLE) for word in _NUMBER.findall(text)]
            return _checked(self._make(numbers, "[" not in form))
        except InvalidTextError, ValueError:
            raise invalid_text(text, type_) from None

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        """See `TypeDefinition`."""
        write = DOUBLE.definition.writer_in(DOUBLE, formats)
        return None if write is None else lambda value: _NUMBER.sub(lambda found: write(float(found[0])), value)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        """See `TypeDefinition`."""
        return self._send

    def _send(self, value: str) -> bytes:
        numbers = numbers_of(value)
        header = struct.pack("!?i", value[0] != "[", len(numbers) // 2)
        return header[len(header) - self._header.size :] + struct.pack(f"!{len(numbers)}d", *numbers)

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        """See `TypeDefinition`."""
        return self._receive

    def _receive(self, data: bytes) -> str:
        header = self._header.unpack_from(data)
        if (count := 2 * header[-1] if header else self.entry.size // 8) <= 0:
            raise ValueError("no points")
        return _checked(self._make(struct.unpack(f"!{count}d", data[self._header.size :]), all(header)))


def _line(numbers: Sequence[float], _: bool) -> Line:
    if len(numbers) == len(Line._fields):
        return Line(*numbers)
    if shapes.is_same_point(*_points(numbers)):
        raise ValueError("a line needs two points")
    return Segment(*_points(numbers)).line


def _checked(shape: Shape) -> str:
    if (isinstance(shape, Circle) and shape.radius < 0) or (
        isinstance(shape, Line) and shapes.is_zero(shape.a) and shapes.is_zero(shape.b)
    ):
        raise ValueError("no such shape")
    return text_of(shape)


_TYPES = (
    GeometricType("point 600 1017 16 G f d p 0 117 118 2428 2429", _PAIR, lambda n, _: Point(*n), DOUBLE),
    GeometricType("lseg 601 1018 32 G f d p 0 119 120 2480 2481", _SEGMENT, lambda n, _: Segment(*_points(n)), POINT),
    GeometricType("box 603 1020 32 G f d p 0 123 124 2484 2485", rf"{_TWO}|\({_TWO}\)", lambda n, _: shapes.box_around(*_points(n)), POINT),
    GeometricType("line 628 629 24 G f d p 0 1490 1491 2488 2489", rf"\{{n,n,n\}}|{_SEGMENT}", _line, DOUBLE),
    GeometricType(
        "path 602 1019 -1 G f d x 0 121 122 2482 2483",
        rf"{_MANY}|\({_MANY}\)|\[{_MANY}[\])]",
        lambda n, is_closed: Path(_points(n), is_closed),
    ),
    GeometricType("polygon 604 1027 -1 G f d x 0 347 348 2486 2487", rf"{_MANY}|\({_MANY}\)", lambda n, _: Polygon(_points(n))),
    GeometricType(
        "circle 718 719 24 G f d p 0 1450 1451 2490 2491",
        rf"{_PAIR},?n|(?:<|\((?=\()){_PAIR},?n[>)]",
        lambda n, _: Circle(Point(*n[:2]), n[2]),
    ),
)
GEOMETRIC_TYPES = {each.sql_name: each for each in _TYPES}
"""By name."""
CONVERSIONS: dict[tuple[str, str], Callable[[Any], Shape]] = {
    **{(source, "point"): lambda shape: shape.center for source in ("lseg", "box", "polygon", "circle")},
    ("point", "box"): shapes.box_around,
    ("polygon", "box"): lambda polygon: polygon.bounds,
    ("circle", "box"): lambda circle: Circle(circle.center, circle.radius / 2**0.5).bounds,
    ("box", "lseg"): lambda box: Segment(*box),
    ("polygon", "path"): lambda polygon: Path(polygon.points, is_closed=True),
    ("path", "polygon"): shapes.polygon_of_path,
    ("box", "polygon"): lambda box: Polygon(box.points),
    ("circle", "polygon"): partial(shapes.polygon_of_circle, 12),
    ("box", "circle"): lambda box: Circle(box.center, shapes.point_distance(box.center, box.high)),
    ("polygon", "circle"): shapes.circle_of_polygon,
}
"""The casts, by source and target."""
_LOSSLESS = (("point", "box"), ("polygon", "path"), ("path", "polygon"), ("box", "polygon"))


def _cast(source: str, target: str) -> Cast:
    read, convert = GEOMETRIC_TYPES[source].shape, CONVERSIONS[source, target]
    context = CastContext.ASSIGNMENT if (source, target) in _LOSSLESS else CastContext.EXPLICIT
    return Cast(
        GEOMETRIC_TYPES[source].name,
        GEOMETRIC_TYPES[target].name,
        context,
        lambda _, __: lambda value: text_of(convert(read(value))),
        "{udf}",
    )


define_types(*_TYPES)
define_casts(*[_cast(*pair) for pair in CONVERSIONS])
