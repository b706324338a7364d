"""Details of PostgreSQL that drivers and their test suites rely on."""

from collections.abc import Iterator

import psycopg
import pytest

from dsdb.cli.processes import NodeProcess

CHAR_OID, INT_OID, VOID_OID = 18, 23, 2278


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    # Some calls of libpq hold the GIL while they wait, so an embedded node could not answer them.
    node = NodeProcess(tmp_path_factory.mktemp("node") / "store", join=[])
    node.start()
    yield node.address
    node.kill()


@pytest.fixture
def client(address: str) -> Iterator[psycopg.Connection]:
    with psycopg.connect(f"postgresql://root@{address}/defaultdb", autocommit=True) as connection:
        yield connection


def raw_row(result) -> list[bytes | None]:
    assert result.ntuples == 1, result.error_message
    return [result.get_value(0, at) for at in range(result.nfields)]


@pytest.mark.parametrize(("byte", "text"), [(b"\0", b""), (b"a", b"a"), (b"\xe9", b"\\351")])
def test_a_binary_char_is_one_byte(client, byte, text):
    assert raw_row(client.pgconn.exec_params(b"SELECT $1, $1::text", [byte], [CHAR_OID], [1], 1)) == [byte, text]


def test_the_largest_binary_xid_comes_back_unchanged(client):
    assert raw_row(client.pgconn.exec_params(b"SELECT $1::xid", [b"\xff" * 4], None, [1], 1)) == [b"\xff" * 4]


def test_a_call_ignores_parameters_of_type_void(client):
    client.execute("CREATE SCHEMA calls; CREATE FUNCTION calls.twice(n int) RETURNS int RETURN 2 * n")
    for text in (b"SELECT * FROM calls.twice($1, $2) AS result", b"SELECT calls.twice($1, $2)", b"SELECT 2 * abs($2, $1)"):
        assert raw_row(client.pgconn.exec_params(text, [b"null", b"21"], [VOID_OID, INT_OID])) == [b"42"]
    assert raw_row(client.pgconn.exec_params(b"SELECT abs($1::void, -1)", [b""], None, [1])) == [b"1"]


def test_a_parameter_that_is_cast_to_a_domain_is_described_as_it(client):
    client.execute("CREATE DOMAIN positive AS int CHECK (VALUE > 0)")
    client.pgconn.prepare(b"checked", b"SELECT $1::positive")
    described = client.pgconn.describe_prepared(b"checked")
    assert (described.param_type(0), described.ftype(0)) == (*client.execute("SELECT 'positive'::regtype::oid").fetchone(), INT_OID)
    assert raw_row(client.pgconn.exec_prepared(b"checked", [b"\0\0\0\7"], [1])) == [b"7"]
    assert b"violates check" in client.pgconn.exec_prepared(b"checked", [b"0"]).error_message


def test_prepared_statements_show_when_and_how_they_were_made(client):
    client.execute("PREPARE by_sql AS SELECT 1")
    client.pgconn.prepare(b"by_message", b"SELECT 2")
    found = client.execute("SELECT name, from_sql FROM pg_prepared_statements WHERE prepare_time BETWEEN now() - interval '1h' AND now()")
    assert dict(found.fetchall()) == {"by_sql": True, "by_message": False}


def test_a_cast_to_a_polymorphic_type_keeps_a_value_that_fits(client):
    assert client.execute("SELECT ARRAY[1, 2]::anyarray, 3::anyelement").fetchone() == ([1, 2], 3)
    with pytest.raises(psycopg.errors.CannotCoerce):
        client.execute("SELECT 1::anyarray")


def test_two_signs_of_a_literal_cancel_out(client):
    assert client.execute("SELECT - -2147483648, - -9223372036854775808, - - -1, - -1.5").fetchone() == (2**31, 2**63, -1, 1.5)


def test_a_client_uses_euc_jp(client):
    client.execute("SET client_encoding = 'euc-jp'; CREATE TEMPORARY TABLE words (word text)")
    with client.cursor().copy("COPY words FROM STDIN") as copy:
        copy.write(b"\xc6")
        copy.write(b"\xfc\n")
    assert client.execute("SELECT word || '本' || %b, length(word) FROM words", ["語"]).fetchone() == ("日本語", 1)
    assert raw_row(client.pgconn.exec_params(b"SELECT to_hex(ascii($1)), $1", [b"\xa1\xc1"])) == [b"ff5e", b"\xa1\xc1"]
    assert b"invalid byte sequence" in client.pgconn.exec_params(b"SELECT $1", ["€".encode()]).error_message


def test_a_statement_that_cancels_or_ends_its_own_session_fails(client):
    with pytest.raises(psycopg.errors.QueryCanceled):
        client.execute("SELECT pg_cancel_backend(pg_backend_pid())")
    with pytest.raises(psycopg.errors.AdminShutdown):
        client.execute("SELECT pg_terminate_backend(pg_backend_pid())")
    assert client.broken


def test_bit_strings_can_be_declared_eight_times_as_long_as_texts(client):
    assert client.execute("SELECT NULL::varbit(83886080)").description[0].display_size == 83886080
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        client.execute("SELECT NULL::varbit(83886081)")


def test_a_collation_or_index_is_visible_only_if_its_name_finds_it(client):
    for schema in ("near", "far"):
        client.execute(f'CREATE SCHEMA {schema}; CREATE COLLATION {schema}.plain FROM "C"; CREATE TABLE {schema}.t (id int PRIMARY KEY)')
    text = "SELECT pg_collation_is_visible('far.plain'::regcollation), pg_table_is_visible('far.t_pkey'::regclass)"
    for path, is_visible in (("public", False), ("far, near", True), ("near, far", False)):
        client.execute(f"SET search_path = {path}")
        assert client.execute(text).fetchone() == (is_visible, is_visible)


def test_the_output_of_a_procedure_may_be_declared_void(client: psycopg.Connection) -> None:
    client.execute("CREATE PROCEDURE doubled(a int, OUT b int) LANGUAGE sql AS 'SELECT a * 2'")
    for text in (b"CALL doubled($1, $2)", b"CALL public.doubled(b => $2, a => $1)"):
        for output in (None, b"null"):
            result = client.pgconn.exec_params(text, [b"4", output], [INT_OID, VOID_OID])
            assert (result.error_message, result.get_value(0, 0)) == (b"", b"8")


def test_a_parameter_may_be_declared_jsonpath(client: psycopg.Connection) -> None:
    [[oid]] = client.execute("SELECT oid FROM pg_type WHERE typname = 'jsonpath'")
    for is_binary, path in enumerate([b"$[1]", b"\x01$[1]"]):
        result = client.pgconn.exec_params(b"SELECT jsonb_path_query_first('[4, 5]', $1)", [path], [oid], [is_binary])
        assert (result.error_message, result.get_value(0, 0)) == (b"", b"5")


@pytest.mark.parametrize("by_trigger", [False, True])
def test_each_copied_row_sees_its_own_number(client: psycopg.Connection, *, by_trigger: bool) -> None:
    client.execute("DROP TABLE IF EXISTS o; CREATE TABLE o (id serial, no int DEFAULT currval('o_id_seq'), v int)")
    if by_trigger:
        client.execute("CREATE FUNCTION noted() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.no = lastval(); RETURN NEW; END'")
        client.execute("ALTER TABLE o ALTER no DROP DEFAULT; CREATE TRIGGER t BEFORE INSERT ON o FOR EACH ROW EXECUTE FUNCTION noted()")
    with client.cursor().copy("COPY o (v) FROM STDIN") as copy:
        copy.write("1\n2\n3\n")
    assert client.execute("SELECT * FROM o ORDER BY v").fetchall() == [(1, 1, 1), (2, 2, 2), (3, 3, 3)]
