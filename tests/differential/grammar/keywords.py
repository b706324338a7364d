"""Uses each keyword as a name in each kind of place.  Wherever PostgreSQL allows it, dsdb must give the same rows."""

import random
import re
from collections import Counter
from pathlib import Path

from sqlglot.dialects.postgres import Postgres

import dsdb.sql.parse
from tests.differential.grammar.databases import INTERNAL, Theirs, empty_databases

_OBJECTS, _PLACES = Path(__file__).with_name("places.sql").read_text().split("\n-- ----\n")
PLACES = [line for line in _PLACES.splitlines() if not line.startswith("--")]


def _keywords(theirs: Theirs) -> list[str]:
    """Return the keywords of PostgreSQL and sqlglot, and the words for which dsdb's parsers look."""
    words = {str(word) for (word,) in theirs.attempt("SELECT word FROM pg_get_keywords()").rows} | set(Postgres.Tokenizer.KEYWORDS)
    for path in Path(dsdb.sql.parse.__file__).parent.rglob("*.py"):
        words.update(re.findall(r'\.take\("(\w+)"', path.read_text()))
    return sorted({word.lower() for word in words if word.isidentifier()})


async def faults_of_names(postgres: str, seed: int, parsed: int, run: int, counts: Counter[str]) -> list[str]:
    """Parse each keyword in `parsed` places, and run it in `run` of these.  counts: gets the numbers of both."""
    faults: list[str] = []
    async with empty_databases(postgres) as (theirs, ours):
        theirs.keep(_OBJECTS)
        assert not (await ours.keep(_OBJECTS)).sqlstate
        plain = {place: theirs.attempt(place.replace("@", "plain")) for place in PLACES}
        assert not any(outcome.sqlstate for outcome in plain.values()), [each for each in plain.items() if each[1].sqlstate]
        for word in _keywords(theirs):
            for number, place in enumerate(random.Random(f"{seed} {word}").sample(PLACES, parsed)):
                text = place.replace("@", word)
                found = ours.parse(text)
                counts["names parsed"] += 1
                if not found.sqlstate:
                    if number >= run:
                        continue
                    found = await ours.attempt(text)
                    counts["names run"] += 1
                # If PostgreSQL answers otherwise than for a plain name, it has not read the word as one.
                if found.sqlstate == INTERNAL or (found != plain[place] and theirs.attempt(text) == plain[place]):
                    faults.append(f"name {word}: {text}\n    {found.sqlstate} {found.message or found.rows}")
    return faults
