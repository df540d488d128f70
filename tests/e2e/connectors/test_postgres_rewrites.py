# SPDX-License-Identifier: Apache-2.0
"""Migrations that change stored values without a change of any published column."""
import pytest

from pipeline import pipeline as pipeline  # fixtures
from support.cli_run import good
from test_postgres_migrations import TOUCH, bulk
from test_postgres_migrations import copy as copy
from test_postgres_migrations import server as server

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("postgres-rewrites")]

OLD, NEW = (f"g int GENERATED ALWAYS AS (id * {rate}) STORED" for rate in (119, 121))
UNLOGGED = "ALTER TABLE t SET UNLOGGED; UPDATE t SET total = 9 WHERE id = 3; ALTER TABLE t SET LOGGED"
UNEXPLAINED = "no known migration explains"


def run(copy, verb):
    good(copy.pipeline.run("flow", verb, "f"))


def publish_all_tables(copy):
    """PostgreSQL lets no table become unlogged that a publication names."""
    origin = copy.origin
    copy.origin = lambda sql: origin(sql.replace("FOR TABLE t", "FOR ALL TABLES"))


@pytest.mark.parametrize("before,migration", [
    pytest.param(OLD, f"DROP g, ADD {NEW}", id="formula"),
    bulk("g int DEFAULT 119", f"DROP g, ADD {NEW}", id="was_plain"),
    bulk(OLD, f"DROP g, ADD {OLD.replace('int', 'numeric(9,2)')}", id="type"),
    bulk(OLD, "ALTER g SET EXPRESSION AS (id * 121)", id="set_expression"),
])
def test_a_flow_waits_until_the_copy_has_the_new_formula(copy, before, migration):
    if "SET EXPRESSION" in migration and int(copy.db.sql("SHOW server_version_num")) < 170000:
        pytest.skip("needs PostgreSQL 17")
    copy.start(both=f"ALTER TABLE t ADD {before}")
    copy.await_equal()
    copy.origin(f"ALTER TABLE t {migration}; {TOUCH}")
    copy.mend("now generates its column g")
    copy.await_equal()


@pytest.mark.bulk
def test_a_fresh_copy_does_not_settle_a_new_formula(copy):
    copy.start(both=f"ALTER TABLE t ADD {OLD}")
    copy.await_equal()
    copy.origin(f"ALTER TABLE t DROP g, ADD {NEW}")
    good(copy.pipeline.run("flow", "recopy", "-y", "f", "public.t"))
    copy.mend("now generates its column g")
    copy.await_equal()


@pytest.mark.bulk
def test_a_copy_may_spell_a_formula_differently_or_get_it_first(copy):
    copy.start(both=f"ALTER TABLE t ADD {OLD}", own=f"ALTER TABLE t DROP g, ADD {OLD.replace('id * 119', '119 * id')}")
    copy.await_equal()
    copy.origin(f"ALTER TABLE t ALTER tenant SET DEFAULT 2; {TOUCH}")
    copy.await_equal()
    copy.db.sql(f"ALTER TABLE t DROP g, ADD {NEW}")
    copy.origin(f"ALTER TABLE t DROP g, ADD {NEW}; INSERT INTO t (id) VALUES (4)")
    copy.await_equal()


@pytest.mark.parametrize("migration", [
    pytest.param(UNLOGGED, id="unlogged"),
    bulk(f"UPDATE t SET total = 4; {UNLOGGED}", id="behind_other_changes"),
    bulk(f"BEGIN; {UNLOGGED}; {TOUCH}; COMMIT", id="in_one_transaction"),
    bulk(f"{UNLOGGED}; GRANT INSERT ON t TO shop", id="and_granted"),
    bulk("ALTER TABLE t ALTER total TYPE numeric(8,2) USING total * 2", id="using"),
])
def test_a_flow_waits_after_a_rewrite_that_nothing_explains(copy, migration):
    publish_all_tables(copy)
    copy.start()
    copy.await_equal()
    run(copy, "pause")
    copy.origin(f"{migration}; {TOUCH}")
    run(copy, "resume")
    copy.recopy(UNEXPLAINED)
    copy.await_equal()


def test_harmless_rewrites_do_not_stop_the_flow(copy):
    copy.start()
    copy.await_equal()
    copy.origin(f"VACUUM FULL t; {TOUCH}")
    copy.await_equal()
    copy.pipeline.await_text("the origin has rewritten the table")
    run(copy, "pause")
    refill = "BEGIN; TRUNCATE t; INSERT INTO t (id) VALUES (1), (2); COMMIT"
    copy.origin(f"UPDATE t SET total = 4; {refill}; {TOUCH}; {refill}; CLUSTER t USING t_pkey; {TOUCH}")
    run(copy, "resume")
    copy.await_equal()
