"""Which URLs a user without superuser may give to the node, and how secrets are hidden.  Only strings are parsed: nothing is asked."""

import pytest

import dsdb
from dsdb.backup.service import url_with_credentials
from dsdb.files.locations import public_name
from dsdb.sql.passwords.hiding import without_passwords


@pytest.mark.parametrize(
    ("given", "used"),
    [
        ("s3://K:S@bucket/a b/c@d", "s3://K:S@bucket/a b/c@d"),
        ("S3://K:a/b+c@bucket/d?%72egion=eu-central-1&scheme=https", "s3://K:a%2Fb%2Bc@bucket/d?region=eu-central-1&scheme=https"),
        ("s3://K:a%2Fb@c@bucket", "s3://K:a%2Fb%40c@bucket"),
    ],
)
def test_a_url_with_own_keys_is_used_in_a_plain_spelling(given: str, used: str) -> None:
    assert (url_with_credentials(given), url_with_credentials(used)) == (used, used)


def test_every_other_place_needs_a_superuser() -> None:
    options = """endpoint_override=h %65ndpoint_override=h region=r&endpoint%5Foverride=h region=r;endpoint_override=h region=r&&scheme=http
        region=h.invalid%2F region=r%26endpoint_override%3Dh region=r%0A region=r#x tls_ca_file_path=/f smart_defaults=auto REGION=r x"""
    places = """/backups file:///backups hdfs://K:S@h/d gs://K:S@bucket/d gs://anonymous@bucket/d http://K:S@h/d s3://bucket/d s3://K@bucket/d
        s3://K:@bucket/d s3://:S@bucket/d s3://%00:%00@bucket/d s3://K:S@bucket:9000/d s3://K:S@/d s3://K:S@b%2Ex/d s3://bucket/K:S@d"""
    for place in (*places.split(), *[f"s3://K:S@bucket/d?{option}" for option in options.split()]):
        assert url_with_credentials(place) is None, place


PLACES = [
    ("s3://K:SE/CRET@bucket/d?region=r", "s3://K:****@bucket/d?region=r"),
    ("s3://K:1234/SECRET@bucket", "s3://K:****@bucket"),
    (
        "s3://K:S@E?C#R+ET@bucket/d?endpoint_override=h:1&session_token=SECRET",
        "s3://K:****@bucket/d?endpoint_override=h:1&session_token=****",
    ),
    ("kafka://K:SE/CRET@b1:9092,b2:9092/t?sasl.mechanism=PLAIN", "kafka://K:****@b1:9092,b2:9092/t?sasl.mechanism=PLAIN"),
    ("https://u:12/SECRET@host:8/hook", "https://u:****@host:8/hook"),
    ("https://SECRET@host/hook?t%6Fken=SECRET&k=SE/CR@ET&SECRET", "https://****@host/hook?t%6Fken=****&k=****&****"),
    ("https://host:8443/services/T01/SECRET7Kq2Xb7Kq2Xb7Kq2", "https://host:8443/services/T01/****"),
    ("http://[::1]:8/hook#SECRET", "http://[::1]:8/hook#****"),
    ("s3://bucket/part-?.parquet", "s3://bucket/part-?.parquet"),
]


@pytest.mark.parametrize(("place", "shown"), PLACES)
def test_secrets_of_a_place_are_hidden_alone_in_statements_and_in_messages(place: str, shown: str) -> None:
    for text in ("{}", "BACKUP INTO '{}' INCREMENTAL", "CREATE CHANGEFEED f FOR t INTO $${}$$;", "changefeed f can't reach {}: refused"):
        assert without_passwords(text.format(place)) == text.format(shown)


def test_secrets_are_hidden_in_texts_that_were_cut_and_other_urls_stay() -> None:
    statement = "BACKUP INTO 's3://K:S E''C/RET@bucket/d'"
    assert {without_passwords(statement[:end]).rstrip("'") for end in range(20, 30)} == {"BACKUP INTO 's3://K:****"}
    assert without_passwords(statement) == "BACKUP INTO 's3://K:****@bucket/d'"
    plain = "INSERT INTO links VALUES ('https://host:8/a-rather-long-name-of-a-page?q=1', 'ann@host', 'dsdb://ann@h/db')"
    assert without_passwords(plain) == plain
    assert without_passwords("SELECT 'https://h/?q=1&api_key=SECRET'") == "SELECT 'https://h/?q=1&api_key=****'"
    assert public_name("s3://K:SE/CRET@bucket/d?%72egion=r") == "s3://bucket/d"
    assert public_name("hdfs://K:SE/CRET@host/d") == "hdfs://K:****@host/d"


def test_errors_and_lists_of_statements_show_no_secret() -> None:
    with dsdb.connect(autocommit=True) as connection:
        for text in ("BACKUP 's3://K:SE/CRET@b/d'", "BACKUP INTO 'other://K:SE/CRET@b/d'", "CREATE CHANGEFEED f 'http://h/?token=CRET'"):
            with pytest.raises(dsdb.DatabaseError) as refused:
                connection.execute(text)
            assert "CRET" not in refused.value.message
        listed = [connection.execute(f"TABLE system.{name}").fetchall() for name in ("slow_statements", "statement_statistics")]
        assert "BACKUP" in str(listed)
        assert "CRET" not in str(listed)
