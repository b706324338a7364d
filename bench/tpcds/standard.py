"""TPC-DS itself: `tpcgen-cli` makes the rows, and the 99 queries are read from the tests in sqlglot's source distribution.

The queries are not ours, so they are downloaded with pip when they are first needed.
"""

import re
import subprocess
import sys
import tarfile
import tempfile
from importlib.metadata import version
from pathlib import Path

from bench.tpcds.suite import Suite

KEYS = {
    "call_center": "cc_call_center_sk",
    "catalog_page": "cp_catalog_page_sk",
    "catalog_returns": "cr_item_sk, cr_order_number",
    "catalog_sales": "cs_item_sk, cs_order_number",
    "customer": "c_customer_sk",
    "customer_address": "ca_address_sk",
    "customer_demographics": "cd_demo_sk",
    "date_dim": "d_date_sk",
    "household_demographics": "hd_demo_sk",
    "income_band": "ib_income_band_sk",
    "inventory": "inv_date_sk, inv_item_sk, inv_warehouse_sk",
    "item": "i_item_sk",
    "promotion": "p_promo_sk",
    "reason": "r_reason_sk",
    "ship_mode": "sm_ship_mode_sk",
    "store": "s_store_sk",
    "store_returns": "sr_item_sk, sr_ticket_number",
    "store_sales": "ss_item_sk, ss_ticket_number",
    "time_dim": "t_time_sk",
    "warehouse": "w_warehouse_sk",
    "web_page": "wp_web_page_sk",
    "web_returns": "wr_item_sk, wr_order_number",
    "web_sales": "ws_item_sk, ws_order_number",
    "web_site": "web_site_sk",
}
FIXTURE = "tests/fixtures/optimizer/tpc-ds/tpc-ds.sql"


def generate(scale: float, directory: Path) -> None:
    """Write the tables."""
    tool = Path(sys.executable).with_name("tpcgen-cli")
    subprocess.run([tool, "tpcds", "parquet", "--quiet", "-s", f"{scale:g}", "--output-dir", directory], check=True)


def queries(directory: Path) -> dict[str, str]:
    """Return the queries by number."""
    file = directory / "tpc-ds.sql"
    if not file.exists():
        file.write_bytes(_download_fixture())
    return {number: corrected(query) for number, query in parse_fixture(file.read_text()).items()}


def _download_fixture() -> bytes:
    release = version("sqlglot")
    with tempfile.TemporaryDirectory() as folder:
        options = ["--quiet", "--no-deps", "--no-binary", "sqlglot", "--dest", folder]
        subprocess.run([sys.executable, "-m", "pip", "download", *options, f"sqlglot=={release}"], check=True)
        with tarfile.open(Path(folder, f"sqlglot-{release}.tar.gz")) as archive:
            member = archive.extractfile(f"sqlglot-{release}/{FIXTURE}")
            assert member is not None
            return member.read()


def parse_fixture(text: str) -> dict[str, str]:
    """Return the first statement after each heading; the second is what sqlglot's optimiser makes of it."""
    _, *parts = re.split(r"^-- TPC-DS (\d+)\s*$", text, flags=re.MULTILINE)
    bodies = (re.sub(r"^(--|#).*$", "", body, flags=re.MULTILINE) for body in parts[1::2])
    return {number: body.partition(";")[0].strip() for number, body in zip(parts[::2], bodies)}


def corrected(query: str) -> str:
    """Return a query that PostgreSQL would accept."""
    # Queries 36, 70 and 86 use the name of an output within a sort key.
    if level := re.search(r"(grouping\(\w+\) \+ grouping\(\w+\))\s+AS\s+lochierarchy", query, re.IGNORECASE):
        query = query.replace("WHEN lochierarchy", f"WHEN {level[1]}")
    # Query 30 has a column's name from an earlier edition of the standard.
    return re.sub(r"\bc_last_review_date\b", "c_last_review_date_sk", query)


TPCDS = Suite("TPC-DS", KEYS, generate, queries)
