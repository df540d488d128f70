# SPDX-License-Identifier: Apache-2.0
"""Draws migrations for the tables of a drawn schema. They run only in the origin, and later writes use what they allow."""
import random

from postgres_schemas import literal

# A column, its type and values, and the same after it is widened.
WIDENINGS = {
    "m_count": ("smallint", ["1", "-7"], "bigint", ["5000000000", "2"]),
    "m_price": ("numeric(6,2)", ["1.25", "0.5"], "numeric(12,4)", ["1.2345", "12345678"]),
    "m_time": ("timestamp(0)", ["2026-01-01 10:00"], "timestamp(6)", ["2026-01-01 10:00:00.000123"]),
    "m_code": ("varchar(3)", ["abc", ""], "text", ["abc  ", "longer"]),
    "m_list": ("numeric(3,1)[]", ["{1.5}"], "numeric(5,3)[]", ["{1.125,2}"]),
}
# The rest of ADD COLUMN, and values.
ADDITIONS = [("int", ["3"]), ("text DEFAULT 'it''s'", ["x"]), ("boolean NOT NULL DEFAULT true", ["f"]), ("int[] DEFAULT '{1,2}'", ["{}"]),
             ("timestamptz DEFAULT now()", ["2026-01-01Z"]), ("float8 DEFAULT random()", ["0.5"]), ("uuid NOT NULL DEFAULT gen_random_uuid()", ["0" * 32])]


class Migrations:
    def __init__(self, schema, seed):
        self.schema, self.draw, self.count = schema, random.Random(f"migrations {seed}"), 0
        self.are_followed, self.meet_a_paused_flow = self.draw.random() < 0.5, self.draw.random() < 0.3
        schema.is_insert_only = False  # a migration shows only with a change, which an update makes here
        self.tables = [table for table in schema.tables if not table.column_list and not table.may_refuse_deletes()]
        self.enums = {table: f"{schema.name}.level_{number}" for number, table in enumerate(self.tables)}
        self.labels = {table: ["low", "high"] for table in self.tables}
        self.narrow = {table: list(WIDENINGS) for table in self.tables}
        self.added = {table: [] for table in self.tables}

    def use(self, table, column, values):
        """`values` may grow later."""
        table.add(column, "", lambda: self.draw.choice([*map(literal, values), "DEFAULT"]))

    def preparation(self):
        """Returns the statements that give origin and copy the columns that are migrated later."""
        statements = []
        for table in self.tables:
            columns = [f"ADD {column} {narrow}" for column, (narrow, *_) in WIDENINGS.items()]
            statements += [f"CREATE TYPE {self.enums[table]} AS ENUM ('low', 'high')",
                           f"ALTER TABLE {table.sql_name} {', '.join(columns)}, ADD m_level {self.enums[table]}"]
            for column, (_, values, *_) in WIDENINGS.items():
                self.use(table, column, values)
            self.use(table, "m_level", self.labels[table])
        return statements

    def ownership(self, role):
        if not self.are_followed:
            return []
        return [f"""DO $$ DECLARE name regclass; BEGIN FOR name IN SELECT oid FROM pg_class WHERE relnamespace = '{self.schema.name}'::regnamespace AND
                relkind IN ('r', 'p') LOOP EXECUTE format('ALTER TABLE %s OWNER TO {role}', name); END LOOP; END $$""",
                f"GRANT CREATE ON SCHEMA {self.schema.name} TO {role}", *(f"ALTER TYPE {enum} OWNER TO {role}" for enum in self.enums.values())]

    # ---- each returns its statement, or None if the table does not allow it ----

    def add_column(self, table):
        column, (definition, values) = f"m_{self.count}", self.draw.choice(ADDITIONS)
        self.use(table, column, values)
        self.added[table].append(column)
        return f"ALTER TABLE {table.sql_name} ADD {column} {definition}"

    def drop_column(self, table):
        if not self.added[table]:
            return None
        column = self.added[table].pop()
        del table.definitions[column], table.values[column]
        return f"ALTER TABLE {table.sql_name} DROP {column}"

    def take_narrow_column(self, table):
        return self.narrow[table].pop(self.draw.randrange(len(self.narrow[table])))

    def rename_column(self, table):
        column = self.take_narrow_column(table)
        del table.definitions[column], table.values[column]
        self.use(table, f"{column}_2", WIDENINGS[column][1])
        return f"ALTER TABLE {table.sql_name} RENAME {column} TO {column}_2"

    def widen_column(self, table):
        column = self.take_narrow_column(table)
        _, _, wide, values = WIDENINGS[column]
        self.use(table, column, values)
        return f"ALTER TABLE {table.sql_name} ALTER {column} TYPE {wide}"

    def round_column(self, table):
        if "m_price" not in self.narrow[table]:
            return None
        self.narrow[table].remove("m_price")
        table.compared["m_price"] = "trim_scale(m_price)"  # a copy without older rows may keep its wider type
        return f"ALTER TABLE {table.sql_name} ALTER m_price TYPE numeric(6,0)"

    def add_label(self, table):
        self.labels[table].append(f"it's {self.count}")
        return f"ALTER TYPE {self.enums[table]} ADD VALUE {literal(self.labels[table][-1])} {self.draw.choice(['BEFORE', 'AFTER'])} 'low'"

    def widen_key(self, table):
        if not table.key or table.is_partitioned or table.is_deferrable or table.has_generated_key or table.child or {"parent", "m_tenant"} & set(table.values):
            return None
        table.add("m_tenant", "", lambda: str(self.draw.randrange(3)))
        return f"""DO $$ BEGIN EXECUTE {literal(f"ALTER TABLE {table.sql_name} ADD m_tenant int NOT NULL DEFAULT 0, DROP CONSTRAINT ")} ||
            (SELECT quote_ident(conname) FROM pg_constraint WHERE conrelid = {literal(table.sql_name)}::regclass AND contype = 'p') ||
            ', ADD PRIMARY KEY ({", ".join(table.key)}, m_tenant)'; END $$""".replace("$$", "$do$")

    def steps(self):
        """Yields the statements of each migration, and writes that bring it to the copy."""
        kinds = [self.add_column] * 4 + [self.widen_column] * 3 + [self.add_label, self.widen_key] * 2 + [self.drop_column, self.rename_column, self.round_column]
        for _ in range(self.draw.randint(2, 4) if self.tables else 0):
            table, statement = self.draw.choice(self.tables), None
            while not statement:
                statement = self.draw.choice(kinds)(table)
            self.count += 1
            parts = table.partitions or [table.sql_name, *[table.child] * bool(table.child)]
            yield [statement], [f"UPDATE ONLY {part} SET n = n WHERE ctid = (SELECT ctid FROM ONLY {part} WHERE {table.filter or 'true'} LIMIT 1)" for part in parts]
