"""The distances between shapes, and the points at which they come closest.  Each function returns a point of its second shape."""

import math
from collections.abc import Iterable
from itertools import product
from typing import NamedTuple

from dsdb.sql.types.geometry.relations import crossing, is_in_box, is_in_path, line_crossing, meets_box
from dsdb.sql.types.geometry.shapes import (
    Box,
    Line,
    Path,
    Point,
    Polygon,
    Segment,
    hypotenuse,
    is_zero,
    line_through,
    nan_last,
    point_distance,
)


class Nearest(NamedTuple):
    """The point of a shape that is nearest to another shape.  It means nothing if the distance is NaN."""

    distance: float
    point: Point


def _least(found: Iterable[Nearest]) -> Nearest:
    return min(found, key=lambda each: nan_last(each.distance))


def point_to_line(point: Point, line: Line) -> Nearest:
    """Drop a perpendicular."""
    slope = math.inf if is_zero(line.a) else 0.0 if is_zero(line.b) else line.b / line.a
    foot = line_crossing(line_through(point, slope), line)
    return Nearest(math.nan, point) if foot is None else Nearest(point_distance(foot, point), foot)


def line_to_segment(line: Line, segment: Segment) -> Nearest:
    """Find the crossing, or else the nearer end."""
    if (found := crossing(segment, line)) is not None:
        return Nearest(0.0, found)
    start, end = [Nearest(point_to_line(each, line).distance, each) for each in segment]
    return start if start.distance < end.distance else end


def point_to_segment(point: Point, segment: Segment) -> Nearest:
    """Find the foot of the perpendicular, or else the nearer end."""
    found = line_to_segment(line_through(point, segment.normal_slope), segment).point
    return Nearest(point_distance(found, point), found)


def segment_to_segment(other: Segment, segment: Segment) -> Nearest:
    """Find the crossing, or else the least distance from an end of either."""
    if (found := crossing(segment, other)) is not None:
        return Nearest(0.0, found)
    own_ends = [Nearest(point_to_segment(end, other).distance, end) for end in segment]
    return _least([*[point_to_segment(end, segment) for end in other], *own_ends])


def point_to_box(point: Point, box: Box) -> Nearest:
    """Find the point itself if it is inside, or else one of an edge."""
    return Nearest(0.0, point) if is_in_box(point, box) else _least([point_to_segment(point, edge) for edge in box.edges])


def segment_to_box(segment: Segment, box: Box) -> Nearest:
    """Find a point of an edge; if they meet, the one of the segment that is nearest to the center."""
    if meets_box(segment, box):
        return Nearest(0.0, point_to_segment(box.center, segment).point)
    return _least([segment_to_segment(segment, edge) for edge in box.edges])


def between_lines(one: Line, other: Line) -> float:
    """Return the distance of two lines, which is 0 unless they are parallel."""
    if line_crossing(one, other) is not None:
        return 0.0
    pairs = [pair for pair in zip(one[:2], other[:2]) if not any(is_zero(each) or math.isnan(each) for each in pair)]
    return abs(one.c - (pairs[0][0] / pairs[0][1] if pairs else 1.0) * other.c) / hypotenuse(one.a, one.b)


def between_point_and_path(point: Point, path: Path) -> float:
    """Return the distance of a point from the edges of a path, or from all of a polygon."""
    if isinstance(path, Polygon) and is_in_path(point, path):
        return 0.0
    return min([point_to_segment(point, edge).distance for edge in path.edges], key=nan_last, default=0.0)


def between_paths(one: Path, other: Path) -> float | None:
    """Return the least distance between the edges of two paths; None if one has no edge."""
    return min((segment_to_segment(theirs, ours).distance for ours, theirs in product(one.edges, other.edges)), key=nan_last, default=None)
