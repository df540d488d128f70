# SPDX-License-Identifier: Apache-2.0
"""Flows from and to a real PostgreSQL server. The other side is psql."""
import json
from decimal import Decimal

import pytest

from brokers import PASSWORD, Postgres
from pipeline import CA, CERTIFICATE, WRONG_CA, Pipeline, pipeline_that_allows
from pipeline import pipeline as pipeline  # a fixture
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("postgres")]


@pytest.fixture(scope="module")
def db():
    with Postgres() as server:
        server.url = f"postgres://shop@localhost:{server.port}/postgres"
        yield server


def follow(db, pipeline, table, columns):
    """Starts a source for a new table; its publication and slot have the same name."""
    db.sql(f"CREATE TABLE {table} ({columns}); CREATE PUBLICATION {table} FOR TABLE {table}")
    pipeline.connect(db.url, *CA)
    pipeline.read_from(f"{table}?slot={table}")
    pipeline.until(lambda: db.sql(f"SELECT state FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid WHERE slot_name = '{table}'")
                   == "streaming", "replication")


def changes(pipeline, count):
    return [json.loads(m["payload"], parse_float=Decimal) for m in pipeline.messages(count)]


def test_tls_and_logins(db, pipeline, make_server):
    assert "wal_level logical" in pipeline.accepts(db.url, *CA)
    pipeline.accepts(db.url)
    pipeline.accepts(db.url + "?sslmode=disable")
    pipeline.accepts(db.url.replace("shop", "client"), *CA, *CERTIFICATE, secret=None)
    pipeline.refuses("password authentication failed", db.url, secret="wrong")
    pipeline.refuses("certificate verify failed", db.url, *WRONG_CA)
    pipeline.refuses("certificate verify failed", db.url + "?sslmode=verify-full")
    pipeline.refuses("no table or publication missing", db.url, resource="missing")
    pipeline.refuses('database "dbname=postgres" does not exist', db.url.removesuffix("postgres") + "dbname=postgres")
    pipeline_that_allows(make_server, "127.0.0.2").refuses("outbound_allow", db.url)


def test_the_servers_environment_and_files_give_no_login(db, make_server):
    passwords = db.write(".pgpass", f"*:*:*:shop:{PASSWORD}\n")
    server = make_server(jetstream=True, env={"PGPASSWORD": PASSWORD, "PGPASSFILE": str(passwords), "HOME": str(db.directory)})
    Pipeline(server).refuses("no password supplied", db.url, secret=None)


def test_changes_become_json(db, pipeline):
    follow(db, pipeline, "kinds", "id bigint PRIMARY KEY, n numeric, f float8, b bool, j jsonb, at timestamptz, a int[], note text")
    db.sql("""ALTER TABLE kinds ALTER note SET STORAGE EXTERNAL;
        INSERT INTO kinds VALUES (9007199254740993, 12345678901234567890.123456789, 'NaN', true, '{"a":[1]}', '2026-01-02 03:04:05Z', '{1,2}', repeat('ä"', 5000));
        UPDATE kinds SET id = 2, b = NULL; ALTER TABLE kinds DROP a; DELETE FROM kinds; TRUNCATE kinds""")
    insert, update, delete, truncate = changes(pipeline, 4)
    row = {"id": 9007199254740993, "n": Decimal("12345678901234567890.123456789"), "f": "NaN", "b": True, "j": {"a": [1]}, "at": "2026-01-02 03:04:05+00",
           "a": "{1,2}"}
    assert (insert["op"], insert["schema"], insert["table"], insert["new"]) == ("insert", "public", "kinds", row | {"note": 'ä"' * 5000})
    assert (update["op"], update["old"], update["new"], update["unchanged"]) == ("update", {"id": row["id"]}, row | {"id": 2, "b": None}, ["note"])
    assert (delete["op"], delete["old"], truncate["op"]) == ("delete", {"id": 2}, "truncate")
    assert {"Postgres-Operation": "delete", "Postgres-Table": "kinds", "Thebes-Key": '["public","kinds",{"id":2}]'}.items() <= pipeline.messages()[2]["headers"].items()


def test_a_source_stores_each_change_once_through_kills(db, pipeline):
    follow(db, pipeline, "many", "id int PRIMARY KEY")
    db.sql("INSERT INTO many SELECT generate_series(0, 19999);" + "".join(f"INSERT INTO many VALUES ({i});" for i in range(20000, 20200)))
    for count in (1, 4000):
        pipeline.await_count(count)
        pipeline.server.again()
    pipeline.await_count(8000)
    db.kill()
    pipeline.await_text("Connection refused")
    db.start()
    db.sql("INSERT INTO many VALUES (20200)")
    assert [change["new"]["id"] for change in changes(pipeline, 20201)] == list(range(20201))
    db.kill()  # its slot falls back to the last checkpoint
    db.start()
    db.sql("INSERT INTO many VALUES (20201)")
    assert [change["new"]["id"] for change in changes(pipeline, 20202)] == list(range(20202))


def test_the_slot_moves_only_behind_what_is_synced(db, pipeline):
    def is_behind(column, lsn):
        return db.sql(f"SELECT {column} >= '{lsn}' FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid WHERE slot_name = 'held'") == "t"

    follow(db, pipeline, "held", "id int PRIMARY KEY")
    pipeline.freeze()
    lsn = db.sql("INSERT INTO held VALUES (1); SELECT pg_current_wal_lsn()")
    until(lambda: is_behind("sent_lsn", lsn), "the change", pause=0.1)
    sent = db.sql("SELECT now()")
    until(lambda: is_behind("reply_time", sent), "a status update", pause=0.1)
    assert not is_behind("confirmed_flush_lsn", lsn)
    pipeline.server.again()
    assert len(changes(pipeline, 1)) == 1
    lsn = db.sql("CREATE TABLE unpublished AS SELECT 1; SELECT pg_current_wal_lsn()")
    pipeline.until(lambda: is_behind("confirmed_flush_lsn", lsn), "the slot's move past another table")
    db.stop()  # which waits until all is confirmed
    db.start()


def test_a_lost_slot_is_reported(db, pipeline):
    follow(db, pipeline, "lost", "id int PRIMARY KEY")
    db.sql("INSERT INTO lost VALUES (1)")
    pipeline.await_count(1)
    pipeline.pause()
    pipeline.until(lambda: db.psql("SELECT pg_drop_replication_slot('lost')").returncode == 0, "the slot's removal")
    db.sql("INSERT INTO lost VALUES (2)")
    pipeline.resume()
    pipeline.await_text("the replication slot lost is gone")
    db.sql("SELECT pg_create_logical_replication_slot('lost', 'pgoutput'); INSERT INTO lost VALUES (3)")
    assert [change["new"]["id"] for change in changes(pipeline, 2)] == [1, 3]
    pipeline.await_text("are missing")


def test_a_source_waits_for_its_publication(db, pipeline):
    pipeline.connect(db.url)
    pipeline.read_from("Late-One")
    pipeline.await_text("there is no publication Late-One")
    db.sql('CREATE TABLE late (id int); CREATE PUBLICATION "Late-One" FOR TABLE late')
    pipeline.await_text("created the replication slot thebes_")
    db.sql("INSERT INTO late VALUES (1)")
    assert changes(pipeline, 1)[0]["new"] == {"id": 1}


def test_a_sink_keeps_text_as_text_and_sets_bad_rows_aside(db, pipeline):
    pipeline.connect(db.url, *CA)
    text = "'); DROP TABLE x; --"
    rows = [{"id": 1, 'a"b': text, "list": [1, 2]}, {"id": "one"}, {"id": 2, "n": -1}, {"id": 3, text: 1}, {"id": 4}, {"id": 1, "n": 5}, [], {"n": 1}]
    pipeline.produce([*map(json.dumps, rows), '{"id": 5, "n": 0.12345678901234567890123}', "no JSON"])
    pipeline.write_to('public.Odd "name?key=id')
    pipeline.await_text("there is no table")
    db.sql('CREATE TABLE "Odd ""name" (id int PRIMARY KEY, "a""b" text DEFAULT \'none\', n numeric CHECK (n > 0), list int[])')
    pipeline.await_written(dead_letters=6)
    assert db.sql('SELECT * FROM "Odd ""name" ORDER BY id').splitlines() == [f"1|{text}|5|{{1,2}}", "4|none||", "5|none|0.12345678901234567890123|"]
    pipeline.await_text("violates check constraint")


def test_a_sink_stores_each_row_once_through_kills(db, pipeline):
    db.sql("CREATE TABLE archive (place int GENERATED ALWAYS AS IDENTITY, n int, thebes_id text UNIQUE)")
    pipeline.connect(db.url)
    pipeline.produce(f'{{"n":{i},"other":0}}' for i in range(20000))
    pipeline.write_to("archive?unknown=ignore")
    pipeline.until(lambda: db.sql("SELECT count(*) FROM archive") != "0", "the first rows")
    pipeline.server.again()
    pipeline.until(lambda: int(db.sql("SELECT count(*) FROM archive")) > 8000, "more rows")
    db.kill()
    pipeline.produce(['{"n":20000}'])
    pipeline.await_text("Connection refused")
    db.start()
    pipeline.await_written()
    assert db.sql("SELECT n FROM archive ORDER BY place").split() == [str(i) for i in range(20001)]
