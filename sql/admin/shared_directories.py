"""Warns of a changefeed whose files would mix with those of another one, so that a receiver's copy of the table would be wrong.

It is no error, because released versions allowed it.  Object stores are not listed, because one that is down must not delay the statement.
"""

import posixpath
import re

from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, change_feeds
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice

_FEED_FILE = re.compile(r"\d{20}-\d{5,}(-\w{8})?\.(jsonl|parquet)")
_URL = re.compile(r"(\w+)://(?:[^?]*@)?([^?]*)")
_SERVER = re.compile(r"[?&]endpoint_override=([^&]*)")
_LOCAL = re.compile(r"^file://(localhost)?", re.IGNORECASE)


async def directory_warnings(feed: ChangeFeed, before: ChangeFeed | None, execution: Execution) -> tuple[Notice, ...]:
    """Return a warning if the new directory of a feed is in use.  before: the feed before an ALTER.  Raises PortError."""
    directory, files = normal_directory(feed.place), execution.services.backups
    if before is not None and normal_directory(before.place) == directory:
        return ()
    others = await feeds_beside(feed, execution.txn)
    if others:
        problem = f'changefeed "{others[0].name}" writes to the same directory'
    elif directory.startswith("/") and files is not None and any(map(_FEED_FILE.fullmatch, await files.files_in(directory))):
        problem = "the directory has files of an earlier changefeed"
    else:
        return ()
    return (Notice(f"{problem}: a receiver that reads all its files gets a wrong copy; give each feed an empty one", "01000", "WARNING"),)


async def feeds_beside(feed: ChangeFeed, txn: Transaction) -> list[ChangeFeed]:
    """Return the other feeds that write to the directory of one.  Raises PortError."""
    directory = normal_directory(feed.place)
    return [each for each in await change_feeds(txn) if each.key != feed.key and normal_directory(each.place) == directory]


def normal_directory(place: str) -> str:
    """Return a place in one spelling, without keys, and with no option but its server."""
    place = _LOCAL.sub("", place)
    found = _URL.match(place)
    if found is None:
        return posixpath.normpath(place)
    return f"{found[1].lower()}://{found[2].rstrip('/')}?{''.join(_SERVER.findall(place))}"
