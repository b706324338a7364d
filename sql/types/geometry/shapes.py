"""Shapes in the plane, as numbers: what the values of the geometric types stand for.

As in PostgreSQL, most comparisons take numbers for equal that differ by at most TOLERANCE, and NaN is the greatest coordinate.

Not here: their texts (`builtin.geometry`), and the relations between shapes (`relations`).
"""

import math
from collections.abc import Iterable, Sequence
from functools import reduce
from operator import add
from typing import NamedTuple, TypeAlias

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, ProgramLimitError

TOLERANCE = 1e-6
CORNERS_MAX = 1 << 20
"""Of a polygon that stands for a circle.  Its text then has some 40 MB."""


def is_zero(number: float) -> bool:
    """Tell whether a number is 0, within the tolerance."""
    return abs(number) <= TOLERANCE


def is_close(one: float, other: float) -> bool:
    """Tell whether two numbers are equal, within the tolerance."""
    return one == other or abs(one - other) <= TOLERANCE


def is_less(one: float, other: float) -> bool:
    """Tell whether a number is less than another by more than the tolerance."""
    return one + TOLERANCE < other


def is_at_most(one: float, other: float) -> bool:
    """Tell whether a number exceeds another by no more than the tolerance."""
    return one <= other + TOLERANCE


def nan_last(number: float) -> tuple[bool, float]:
    """Return the key by which NaN equals itself, and is the greatest number."""
    return (True, 0.0) if math.isnan(number) else (False, number)


def total(numbers: Iterable[float]) -> float:
    """Add numbers in their order.  The digits of `sum` depend on Python's version, and indexes may store them."""
    return reduce(add, numbers, 0.0)


class Point(NamedTuple):
    """A point, or a complex number."""

    x: float
    y: float

    @property
    def bounds(self) -> "Box":
        """The least box around it."""
        return Box(self, self)


class Line(NamedTuple):
    """The points with ax + by + c = 0."""

    a: float
    b: float
    c: float


class Segment(NamedTuple):
    """The straight way between two points."""

    start: Point
    end: Point

    @property
    def center(self) -> Point:
        """Its middle."""
        return Point((self.start.x + self.end.x) / 2, (self.start.y + self.end.y) / 2)

    @property
    def length(self) -> float:
        """The distance of its ends."""
        return point_distance(*self)

    @property
    def slope(self) -> float:
        """Infinite if it is vertical."""
        (x1, y1), (x2, y2) = self
        return math.inf if is_close(x1, x2) else 0.0 if is_close(y1, y2) else (y1 - y2) / (x1 - x2)

    @property
    def normal_slope(self) -> float:
        """The slope of lines at a right angle to it."""
        (x1, y1), (x2, y2) = self
        return 0.0 if is_close(x1, x2) else math.inf if is_close(y1, y2) else (x1 - x2) / (y2 - y1)

    @property
    def line(self) -> Line:
        """The line that it lies on."""
        return line_through(self.start, self.slope)


class Box(NamedTuple):
    """A rectangle along the axes, by its upper right and its lower left corner."""

    high: Point
    low: Point

    @property
    def bounds(self) -> "Box":
        """The box itself."""
        return self

    @property
    def center(self) -> Point:
        """Its middle."""
        return Segment(*self).center

    @property
    def area(self) -> float:
        """Its width times its height."""
        return (self.high.x - self.low.x) * (self.high.y - self.low.y)

    @property
    def points(self) -> list[Point]:
        """Its corners, clockwise."""
        return [self.low, Point(self.low.x, self.high.y), self.high, Point(self.high.x, self.low.y)]

    @property
    def edges(self) -> list[Segment]:
        """Its left, upper, lower and right side."""
        return [Segment(start, end) for end in self.points[1::2] for start in (self.low, self.high)]


class Path(NamedTuple):
    """At least one point, with the segments between them."""

    points: Sequence[Point]
    is_closed: bool = True

    @property
    def bounds(self) -> Box:
        """The least box around it."""
        return box_around(*self.points)

    @property
    def center(self) -> Point:
        """The mean of its points."""
        return Point(*[total(axis) / len(axis) for axis in zip(*self.points)])

    @property
    def edges(self) -> list[Segment]:
        """Its segments, beginning with the one that closes it."""
        return list(map(Segment, [self.points[-1], *self.points], self.points))[not self.is_closed :]


class Polygon(Path):
    """A closed path with all that it surrounds."""


class Circle(NamedTuple):
    """The points within a distance of one."""

    center: Point
    radius: float

    @property
    def bounds(self) -> Box:
        """The least box around it."""
        (x, y), radius = self
        return Box(Point(x + radius, y + radius), Point(x - radius, y - radius))

    @property
    def area(self) -> float:
        """The square of its radius times pi."""
        return self.radius * self.radius * math.pi


Shape: TypeAlias = Point | Line | Segment | Box | Path | Circle


def hypotenuse(x: float, y: float) -> float:
    """Return the length of a vector.  `math.hypot` is more exact, and so differs from PostgreSQL in the last digit."""
    if not (x and y and math.isfinite(x) and math.isfinite(y)):
        return math.hypot(x, y)
    shorter, longer = sorted((abs(x), abs(y)))
    ratio = shorter / longer
    return longer * math.sqrt(1 + ratio * ratio)


def point_distance(one: Point, other: Point) -> float:
    """Return the distance of two points."""
    return hypotenuse(one.x - other.x, one.y - other.y)


def is_same_point(one: Point, other: Point) -> bool:
    """Tell whether two points are equal: within the tolerance, or exactly if they have a NaN."""
    return all(map(is_close, one, other)) or list(map(nan_last, one)) == list(map(nan_last, other))


def line_through(point: Point, slope: float) -> Line:
    """Return the line with a point and a slope."""
    if math.isinf(slope):
        return Line(-1.0, 0.0, point.x)
    return Line(slope, -1.0, point.y - slope * point.x + 0.0) if slope else Line(0.0, -1.0, point.y)


def box_around(*points: Point) -> Box:
    """Return the least box with some points."""
    xs, ys = zip(*points)
    return Box(Point(max(xs, key=nan_last), max(ys, key=nan_last)), Point(min(xs[::-1], key=nan_last), min(ys[::-1], key=nan_last)))


def polygon_of_path(path: Path) -> Polygon:
    """Return the polygon within a path.  Raises InvalidParameterError."""
    if not path.is_closed:
        raise InvalidParameterError("open path cannot be converted to polygon")
    return Polygon(path.points)


def polygon_of_circle(corners: int, circle: Circle) -> Polygon:
    """Return a regular polygon within a circle, clockwise from its left end.  Raises SqlErrors."""
    (x, y), radius = circle
    if is_zero(radius):
        raise FeatureNotSupportedError("cannot convert circle with radius zero to polygon")
    if corners < 2:
        raise InvalidParameterError("must request at least 2 points")
    if corners > CORNERS_MAX:
        raise ProgramLimitError(f"too many points requested: a circle gives at most {CORNERS_MAX}")
    angles = [math.tau / corners * at for at in range(corners)]
    return Polygon([Point(x - radius * math.cos(angle), y + radius * math.sin(angle)) for angle in angles])


def circle_of_polygon(polygon: Polygon) -> Circle:
    """Return the circle with the mean distance of the corners from their center."""
    center = polygon.center
    return Circle(center, total([point_distance(each, center) for each in polygon.points]) / len(polygon.points))
