"""Warns of a changefeed whose files would mix with those of another one, so that a receiver's copy of the table would be wrong.

It is no error, because released versions allowed it.  Object stores are not listed, because one that is down must not delay the statement.
"""

import posixpath
import re

from dsdb.sql.catalog.change_feeds import ChangeFeed, change_feeds
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.services import Execution

_FEED_FILE = re.compile(r"\d{20}-\d{5,}\.(jsonl|parquet)")
_URL = re.compile(r"(\w+)://(?:[^?]*@)?([^?]*)")
_LOCAL = re.compile(r"^file://(localhost)?", re.IGNORECASE)


async def directory_warnings(feed: ChangeFeed, before: ChangeFeed | None, execution: Execution) -> tuple[Notice, ...]:
    """Return a warning if the new directory of a feed is in use.  before: the feed before an ALTER.  Raises PortError."""
    directory, files = _directory(feed.place), execution.services.backups
    if before is not None and _directory(before.place) == directory:
        return ()
    others = [each.name for each in await change_feeds(execution.txn) if each.key != feed.key and _directory(each.place) == directory]
    if others:
        problem = f'changefeed "{others[0]}" writes to the same directory'
    elif directory.startswith("/") and files is not None and any(map(_FEED_FILE.fullmatch, await files.files_in(directory))):
        problem = "the directory has files of an earlier changefeed"
    else:
        return ()
    return (Notice(f"{problem}: a receiver that reads all its files gets a wrong copy; give each feed an empty one", "01000", "WARNING"),)


def _directory(place: str) -> str:
    """Return a place in one spelling, without keys and options."""
    place = _LOCAL.sub("", place)
    found = _URL.match(place)
    return posixpath.normpath(place) if found is None else f"{found[1].lower()}://{found[2].rstrip('/')}"
