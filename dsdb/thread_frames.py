"""Reads the frames of another thread."""

import sys
from types import FrameType


def frames_of_thread(thread: int) -> list[FrameType]:
    """Return the frames of a thread, the innermost first; none if it has ended."""
    frames, frame = [], sys._current_frames().get(thread)
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    return frames
