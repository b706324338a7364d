"""Tells whether shapes meet, contain each other or are the same, and where lines cross.

Invariants:
- If one shape contains or overlaps another, their bounds meet within the tolerance.  Indexes and exclusion constraints rely on this.
"""

import math
from collections.abc import Callable
from functools import partial
from itertools import pairwise, product
from typing import Any

from dsdb.sql.types.geometry.shapes import (
    Box,
    Circle,
    Line,
    Path,
    Point,
    Polygon,
    Segment,
    is_at_most,
    is_close,
    is_same_point,
    is_zero,
    nan_last,
    point_distance,
)

# ---- Lines and segments ----


def is_on_line(point: Point, line: Line) -> bool:
    """Tell whether a line has a point."""
    return is_zero(line.a * point.x + line.b * point.y + line.c)


def is_on_segment(point: Point, segment: Segment) -> bool:
    """Tell whether a segment has a point."""
    return is_close(point_distance(point, segment.start) + point_distance(point, segment.end), segment.length)


def line_crossing(one: Line, other: Line) -> Point | None:
    """Return the point that two lines share; None if they are parallel."""
    (a1, b1, c1), (a2, b2, c2) = (other, one) if is_zero(one.b) else (one, other)
    if is_zero(b1) or is_close(a2, a1 * (b2 / b1)):
        return None
    x = (b1 * c2 - b2 * c1) / (a1 * b2 - a2 * b1)
    return Point(x + 0.0, -(a1 * x + c1) / b1 + 0.0)


def crossing(segment: Segment, other: Line | Segment) -> Point | None:
    """Return the point that a segment shares with a line or a segment; None if there is none, or they are parallel."""
    found = line_crossing(segment.line, other if isinstance(other, Line) else other.line)
    if found is None or not is_on_segment(found, segment):
        return None
    found = next((end for end in segment if is_same_point(end, found)), found)
    return found if isinstance(other, Line) or is_on_segment(found, other) else None


def is_same_line(one: Line, other: Line) -> bool:
    """Tell whether the equation of a line is a multiple of another's."""
    if any(map(math.isnan, (*one, *other))):
        return list(map(nan_last, one)) == list(map(nan_last, other))
    ratio = next((ours / theirs for ours, theirs in zip(one, other) if not is_zero(theirs)), 1.0)
    return all(is_close(ours, ratio * theirs) for ours, theirs in zip(one, other))


def are_perpendicular(one: Line, other: Line) -> bool:
    """Tell whether two lines cross at a right angle."""
    for ours, theirs in ((one.a, other.b), (other.a, one.b), (one.b, other.a), (other.b, one.a)):
        if is_zero(ours):
            return is_zero(theirs)
    return is_close(one.a * other.a / (one.b * other.b), -1.0)


# ---- Boxes and circles ----


def is_in_box(point: Point, box: Box) -> bool:
    """Tell whether a box has a point, without a tolerance."""
    return box.low.x <= point.x <= box.high.x and box.low.y <= point.y <= box.high.y


def is_box_in_box(inner: Box, outer: Box) -> bool:
    """Tell whether a box lies within another."""
    return all(map(is_at_most, (*inner.high, *outer.low), (*outer.high, *inner.low)))


def boxes_overlap(one: Box, other: Box) -> bool:
    """Tell whether two boxes share a point."""
    return all(map(is_at_most, (*one.low, *other.low), (*other.high, *one.high)))


def shared_box(one: Box, other: Box) -> Box | None:
    """Return the part that two boxes share."""
    return Box(Point(*map(min, one.high, other.high)), Point(*map(max, one.low, other.low))) if boxes_overlap(one, other) else None


def meets_box(segment: Segment, box: Box) -> bool:
    """Tell whether a segment shares a point with a box."""
    is_near = boxes_overlap(Path(segment).bounds, box)
    return is_near and (any(is_in_box(end, box) for end in segment) or any(crossing(edge, segment) for edge in box.edges))


def is_same_circle(one: Circle, other: Circle) -> bool:
    """Tell whether two circles are equal."""
    return (is_close(one.radius, other.radius) or nan_last(one.radius) == nan_last(other.radius)) and is_same_point(
        one.center, other.center
    )


# ---- Paths and polygons ----


def is_in_path(point: Point, path: Path) -> bool:
    """Tell whether a point lies on a path, or a closed one winds around it."""
    if not path.is_closed:
        return any(is_on_segment(point, edge) for edge in path.edges)
    half_turns = 0
    for (x1, y1), (x2, y2) in pairwise([(x - point.x, y - point.y) for x, y in (path.points[-1], *path.points)]):
        side1, side2 = _sign(y1), _sign(y2)
        if side1 and side1 == side2:
            continue
        # On which side of the point does the edge reach the point's height?
        if not side1 and not side2:
            place = _sign(x1) if _sign(x1) == _sign(x2) else 0
        elif not side1 or not side2:
            place = _sign(x2 if side1 else x1)
        else:
            place = _sign(x1) if _sign(x1) == _sign(x2) else _sign(x1 * y2 - x2 * y1) * side2
        if not place:
            return True
        half_turns += side2 - side1 if place > 0 else 0
    return half_turns != 0


def _sign(number: float) -> int:
    return 0 if is_zero(number) else 1 if number > 0 else -1


def paths_cross(one: Path, other: Path) -> bool:
    """Tell whether an edge of a path crosses one of another."""
    return boxes_overlap(one.bounds, other.bounds) and any(crossing(*pair) for pair in product(one.edges, other.edges))


def polygons_overlap(one: Polygon, other: Polygon) -> bool:
    """Tell whether two polygons share a point."""
    is_near = boxes_overlap(one.bounds, other.bounds)
    return is_near and (is_in_path(one.points[0], other) or is_in_path(other.points[0], one) or paths_cross(one, other))


def is_polygon_in_polygon(inner: Polygon, outer: Polygon) -> bool:
    """Tell whether a polygon lies within another.  The outer edges cut each inner one into pieces that are wholly inside or outside."""
    if not is_box_in_box(inner.bounds, outer.bounds):
        return False
    borders = outer.edges
    for edge in inner.edges:
        cuts = sorted([*edge, *filter(None, [crossing(edge, each) for each in borders])], key=partial(point_distance, edge.start))
        if not all(is_in_path(each, outer) for each in (edge.start, *[Segment(*pair).center for pair in pairwise(cuts)])):
            return False
    return True


def is_same_polygon(one: Polygon, other: Polygon) -> bool:
    """Tell whether two polygons have the same corners, from any of them on and in either direction."""
    count = len(one.points)
    return count == len(other.points) and any(
        all(is_same_point(corner, other.points[(first + step * at) % count]) for at, corner in enumerate(one.points))
        for first, step in product(range(count), (1, -1))
    )


OVERLAP_TESTS: dict[str, Callable[[Any, Any], bool]] = {
    "box": boxes_overlap,
    "polygon": polygons_overlap,
    "circle": lambda one, other: is_at_most(point_distance(one.center, other.center), one.radius + other.radius),
}
SAMENESS_TESTS: dict[str, Callable[[Any, Any], bool]] = {
    "point": is_same_point,
    "box": lambda one, other: all(map(is_same_point, one, other)),
    "polygon": is_same_polygon,
    "circle": is_same_circle,
}
"""The operators `&&` and `~=`, by the name of their type."""
