"""Changefeeds: jobs that send the changes of a table to files, an HTTP server or Kafka.

Start with `feed_run` (one feed), then `rounds` (what it sends) and `sinks` (where its rows go).
"""

from dsdb.jobs.change_feeds.feeds import ChangeFeeds, drop_feed, feed_jobs

__all__ = ["ChangeFeeds", "drop_feed", "feed_jobs"]
