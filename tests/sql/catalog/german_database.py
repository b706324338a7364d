"""The options of a database with a German locale, and the script that shows its order."""

from pathlib import Path

SCRIPT = Path(__file__).parents[1] / "testdata" / "database_locale.sql"
LOCALE = "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de'"
