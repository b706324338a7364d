"""The option truncate_as_delete, with which a subscriber of a partitioned table stays equal when single partitions are truncated."""

from tests.publishing.scene import Scene, on_a_node

SCHEMA = """
    CREATE TABLE t (id INT PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10); CREATE TABLE high PARTITION OF t DEFAULT;
    CREATE PUBLICATION p FOR TABLE t WITH (publish_via_partition_root, truncate_as_delete)"""
TRANSACTIONS = {
    "INSERT INTO t VALUES (1), (2), (11)": ["insert t 1", "insert t 2", "insert t 11"],
    "TRUNCATE low; INSERT INTO t VALUES (2)": ["delete t 1", "delete t 2", "insert t 2"],
    "INSERT INTO t VALUES (3); TRUNCATE low; INSERT INTO t VALUES (4)": ["insert t 3", "delete t 2", "delete t 3", "insert t 4"],
    "TRUNCATE high; INSERT INTO t VALUES (5); TRUNCATE low": ["delete t 11", "insert t 5", "delete t 4", "delete t 5"],
    "INSERT INTO t VALUES (6), (12)": ["insert t 6", "insert t 12"],
    "TRUNCATE t; INSERT INTO t VALUES (7); TRUNCATE low": ["truncate t", "insert t 7", "delete t 7"],
}


@on_a_node
async def test_the_rows_of_a_truncated_partition_are_deleted(scene: Scene) -> None:
    await scene.follow(SCHEMA)
    for text, expected in TRANSACTIONS.items():
        [sent] = await scene.sent(text)
        assert [message for message in sent if not message.startswith("relation")] == expected, text
        await scene.check_copy("t")
