"""Processor time of full-text search for each row, without the rest of a query.

python -m bench.search
"""

import time
from collections.abc import Callable
from pydoc_data.topics import topics

import pyarrow as pa

from dsdb.sql.functions import OVERLOADS

ROWS = 30_000
BATCH_ROWS = 2_048


def timed(title: str, work: Callable[[], list[object]], rows: int = ROWS) -> list[object]:
    began = time.process_time()
    found = work()
    print(f"{title:32} {(time.process_time() - began) / rows * 1e6:8.2f} µs a row")
    return found


def main() -> None:
    words = " ".join(topics.values()).split()
    texts = [" ".join(words[at * 2 : at * 2 + 20]) for at in range(ROWS)]
    convert, match = OVERLOADS["to_tsvector(regconfig,text)"].evaluate, OVERLOADS["@@(tsvector,tsquery)"]
    rank, headline = OVERLOADS["ts_rank(tsvector,tsquery)"].evaluate, OVERLOADS["ts_headline(regconfig,text,tsquery)"].evaluate
    for title in ("to_tsvector of 20 words, first", "to_tsvector of 20 words, again"):
        documents = timed(title, lambda: [convert("english", text) for text in texts])
    query = "'class' & 'attribut'"
    timed("@@ of single rows", lambda: [match.evaluate(document, query) for document in documents])
    column, queries = pa.array(documents), pa.array([query] * ROWS)
    starts = range(0, ROWS, BATCH_ROWS)
    timed("@@ in the engine", lambda: [match.on_columns(column.slice(at, BATCH_ROWS), queries.slice(at, BATCH_ROWS)) for at in starts])
    timed("ts_rank", lambda: [rank(document, query) for document in documents])
    timed("ts_headline", lambda: [headline("english", text, query) for text in texts[:2_000]], 2_000)


if __name__ == "__main__":
    main()
