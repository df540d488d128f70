# SPDX-License-Identifier: Apache-2.0
"""Draws a PostgreSQL schema from a seed: its tables, its publication, and statements that write to it.

Keys come from a small range, so rows often take a key that another has just left. A write that violates a constraint fails, and changes nothing."""
import random

NAMES = ["order", "Mixed Case", 'qu"ote', "ünï✓", "a,b", "t", "x", "r", "o", "100%", "back\\slash", "it's", "{x}", "a?b=c", " lead", "$1", "new", "n" * 50,
         "excluded", "d", "g", "none", "thebes_id"]
TYPES = """CREATE TYPE mood AS ENUM ('sad', 'so so', 'happy'); CREATE TYPE pair AS (a int, b text); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
    CREATE DOMAIN document AS jsonb; CREATE DOMAIN words AS text[];
    CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := NEW.n + 1000; RETURN NEW; END'"""
JSON = ["null", "1.10", '"text"', '"null"', "true", '{"a": [1, null, {"b": "ü\\n"}]}', "[]", "1e400", "[" * 130 + "]" * 130, '{"a":1,"a":2}']
VALUES = {
    "smallint": ["0", "-32768"], "bigint": ["9223372036854775807", "-9007199254740993"], "boolean": ["t", "f"], "oid": ["4294967295"],
    "numeric": ["1.0", "1.00", "NaN", "-Infinity", "1e-30", "9" * 1100], "numeric(6,2)": ["0.005", "-1234.5"], "money": ["-12.34", "1000000"],
    "real": ["0.1", "-0", "NaN", "1e-45"], "double precision": ["0.30000000000000004", "-0", "Infinity", "1.7976931348623157e308"],
    "text": ["", " ", "null", "a'b\"c\\d", "line\nbreak\ttab\x01", "😀", "{1,2}"], "varchar(5)": ["abc ", ""], "char(4)": ["a", " b"], '"char"': ["a", ""],
    "bytea": ["\\x", "\\x00ff5c22"], "bit(3)": ["101"], "varbit": ["", "0011"], "uuid": ["00000000-0000-0000-0000-0000000000ff"],
    "date": ["2024-02-29", "0044-03-15 BC", "infinity"], "time": ["24:00", "01:02:03.000004"], "timetz": ["01:02+05:30"],
    "timestamp": ["2026-03-29 02:30", "-infinity"], "timestamptz": ["2026-10-25 02:30:00.123456+02", "1800-01-01 00:00Z"],
    "interval": ["1 year -2 days 00:00:00.5", "-1 mon", "24:00", "1 day"], "json": [*JSON, ' { "a" : 1 } ', " null ", '"\\u0000"', '"\\ud800"'], "jsonb": JSON,
    "document": JSON, "xml": ["<a b='1'>x</a>", "text"], "inet": ["::1", "10.0.0.1/8"], "macaddr": ["08:00:2b:01:02:03"], "point": ["(0.1,-2)"],
    "polygon": ["((0,0),(1,1),(1,0))"], "tsvector": ["a:1 'b c':2A"], "int4range": ["empty", "[1,)"], "tstzrange": ['["2026-01-01 00:00Z",infinity)'],
    "int4multirange": ["{}", "{[1,3),[5,7)}"], "int[]": ["{}", "{{1,2},{NULL,4}}", "[0:1]={1,2}"], "text[]": ['{"",NULL,"NULL","a,\\"b"}'],
    "jsonb[]": ['{"null","{\\"a\\": 1}",NULL}'], "words": ["{a,b}"], "mood": ["sad", "so so"], "mood[]": ['{"so so"}'], "pair": ['(1,"a b")', "(,)"],
    "pair[]": ['{"(1,x)","(,)"}'], "positive": ["7"],
}
# The value of a key for a number.
KEYS = {"int": "{}", "bigint": "{} + 9007199254740000", "text": "'k ' || {} || '\"ä'", 'text COLLATE "C"': "chr(60 + {})", "numeric": "{} / 4.0",
        "uuid": "md5({}::text)::uuid", "bytea": "int4send({})", "timestamptz": "to_timestamp({} * 86400.5)", "double precision": "{} / 3.0",
        "int[]": "ARRAY[{0} % 3, {0}]", "jsonb": "jsonb_build_object('k', {})", "pair": "ROW({}, 'k')::pair", "positive": "{}", "char(6)": "{}::text",
        "varchar": "(SELECT string_agg(md5(g || '-{}'), '') FROM generate_series(1, 70) g)"}
KEYS_MAX = 90
BLOCKER_BYTES = 1_100_000  # above max_payload


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def literal(text):
    return "'" + text.replace("'", "''") + "'"


class Table:
    """`values` has a function for each column that takes a value. `limit` names the documented reason for which changes may be refused."""

    def __init__(self, schema, name):
        self.schema, self.draw, self.name = schema, schema.draw, name
        self.sql_name = f"{schema.name}.{quoted(name)}"
        self.definitions, self.values, self.generated, self.constraints, self.statements = {}, {}, [], [], []
        self.partitions, self.numbered, self.constant, self.compared = [], [], set(), {}
        self.filter = self.column_list = self.limit = self.listed = self.child = None
        self.is_deferrable = self.has_flat_copy = False
        self.is_partitioned = self.chance(0.3)

        self.add_key()
        self.add_columns()
        self.add_identity()
        self.add_relatives()
        self.add_extras()

    def chance(self, share):
        return self.draw.random() < share

    def number(self):
        return self.draw.randint(1, KEYS_MAX)

    def add(self, column, definition, value=None):
        self.definitions[column] = definition
        if value:
            self.values[column] = value
        else:
            self.generated.append(column)

    # ---- the definition ----

    def add_key(self):
        """Sets `key`, whose columns are unique and never NULL. It may be empty."""
        kind = self.draw.choice(["plain"] * 4 + ["composite"] * 2 + ["none"] * 2 + ["identity", "serial"] + ["generated"] * (not self.is_partitioned))
        self.add("part", "int NOT NULL", lambda: str(self.draw.randrange(4)))
        self.key = {"composite": ["id", "id2"], "none": []}.get(kind, ["id"])
        self.has_generated_key = kind == "generated"
        if kind in ("identity", "serial"):
            self.add("id", "serial" if kind == "serial" else "bigint GENERATED ALWAYS AS IDENTITY", lambda: "DEFAULT")
            self.numbered.append("id")
        elif kind == "generated":
            source, value, expression = self.draw.choice([("text", "'Mail' || {}", "lower(mail)"), ("jsonb", "jsonb_build_object('k', {})", "mail->>'k'")])
            self.add("mail", f"{source} NOT NULL", lambda: value.format(self.number()))
            self.add("id", f"text NOT NULL GENERATED ALWAYS AS ({expression}) STORED")
        else:
            for column in self.key:
                key_type = self.draw.choice(["int", self.draw.choice(list(KEYS))])
                self.add(column, f"{key_type} NOT NULL", lambda form=KEYS[key_type]: form.format(self.number()))
        if self.key and self.chance(0.3):
            self.key.insert(0, "part")

    def large_text(self):
        if self.chance(0.5):
            return self.draw.choice(["'short'", "'short'" if "NOT NULL" in self.definitions["body"] else "NULL"])
        return f"(SELECT string_agg(md5(g || '-{self.number()}'), '') FROM generate_series(1, 100) g)"

    def add_columns(self):
        self.add("n", "int", lambda: str(self.draw.randrange(3)))
        self.add("body", "text NOT NULL" if self.chance(0.1) else "text", self.large_text)
        for column in self.draw.sample(NAMES, self.draw.randrange(6)):
            column_type = self.draw.choice(list(VALUES))
            choices = ["NULL", *map(literal, VALUES[column_type])]
            self.add(quoted(column), column_type + (f" DEFAULT {choices[1]}" if self.chance(0.2) else ""), lambda among=choices: self.draw.choice(among))
        if self.chance(0.2):
            is_virtual = self.schema.version >= 18 and self.chance(0.3)
            self.add("twice", f"int GENERATED ALWAYS AS (n * 2) {'VIRTUAL' if is_virtual else 'STORED'}")
        if self.chance(0.15):
            self.add("place", f"int GENERATED {self.draw.choice(['ALWAYS', 'BY DEFAULT'])} AS IDENTITY (INCREMENT {self.draw.choice([1, -1])})", lambda: "DEFAULT")
            self.numbered.append("place")
        if self.schema.has_key_option:
            for column in ("u1", "u2"):
                self.add(column, "int", lambda: "NULL" if self.chance(0.3) else str(self.draw.randrange(12)))
            self.constraints.append("UNIQUE (u1, u2)")

    def identity_statements(self, table, identity):
        if identity == "full":
            return [f"ALTER TABLE {table} REPLICA IDENTITY FULL"]
        if identity == "key":
            return []
        index = f"identity_{self.draw.getrandbits(40)}"
        return [f"CREATE UNIQUE INDEX {index} ON {table} (code, part)", f"ALTER TABLE {table} REPLICA IDENTITY USING INDEX {index}"]

    def add_identity(self):
        """Sets `logged`: the columns that each old row has, or None for all."""
        self.is_partitioned &= not self.schema.has_key_option
        identity = self.draw.choice(["key"] * 4 + ["full"] * 2 + ["index"]) if self.key else self.draw.choice(["full"] * 3 + ["index"])
        if self.has_generated_key and identity == "key" and self.chance(0.6):
            identity = "full"
        if identity == "index":
            self.add("code", "text NOT NULL", lambda: f"'c{self.number()}'")
        self.logged = {"key": self.key, "full": None, "index": ["code", "part"]}[identity]
        if self.has_generated_key and identity == "key" and not self.schema.publishes_generated:
            self.limit = "a generated key"
        if self.schema.has_key_option and identity != "full":
            self.constant |= {"u1", "u2"}
        if self.is_partitioned:
            self.add_partitions(identity)
            return
        if self.key:
            self.is_deferrable = identity == "full" and self.chance(0.3)
            self.constraints.append(f"PRIMARY KEY ({', '.join(self.key)})" + " DEFERRABLE" * self.is_deferrable)
        self.statements += self.identity_statements(self.sql_name, identity)

    def add_partitions(self, identity):
        """The key is on the root, or on each partition. One partition may have another order of columns, another identity, or partitions itself."""
        has_root_key = self.key and self.chance(0.6)
        if has_root_key:
            self.key[:] = dict.fromkeys([*self.key, "part"])
            self.constraints.append(f"PRIMARY KEY ({', '.join(self.key)})")
        if identity == "full" and self.chance(0.5):
            self.statements += self.identity_statements(self.sql_name, "full")
        if self.schema.is_via_root and (identity == "index" or (identity == "key" and not has_root_key)):
            self.limit = "keys of partitions"
        self.has_flat_copy = self.schema.is_via_root and self.chance(0.3)

        for number, bounds in enumerate(("FOR VALUES IN (0)", "FOR VALUES IN (1, 2)", "DEFAULT")):
            name = f"{self.schema.name}.{quoted(f'{self.name}_{number}')}"
            if number == 1 and self.chance(0.3):
                self.statements.append(f"CREATE TABLE {name} PARTITION OF {self.sql_name} {bounds} PARTITION BY HASH (part)")
                parent, name = name, f"{self.schema.name}.{quoted(f'{self.name}_leaf')}"
                self.statements.append(f"CREATE TABLE {name} PARTITION OF {parent} FOR VALUES WITH (MODULUS 1, REMAINDER 0)")
            elif number == 0 and not self.numbered and self.chance(0.4):
                columns = ", ".join(f"{column} {definition}" for column, definition in reversed(self.definitions.items()))
                self.statements.append(f"CREATE TABLE {name} ({columns}); ALTER TABLE {self.sql_name} ATTACH PARTITION {name} {bounds}")
            else:
                self.statements.append(f"CREATE TABLE {name} PARTITION OF {self.sql_name} {bounds}")
            if self.key and not has_root_key:
                self.statements.append(f"ALTER TABLE {name} ADD PRIMARY KEY ({', '.join(self.key)})")
            self.statements += self.identity_statements(name, "full" if self.chance(0.15) else identity)
            self.partitions.append(name)

    def add_relatives(self):
        """A foreign key from the table to itself, or a table that inherits from it."""
        if self.is_partitioned or self.is_deferrable or self.generated or self.schema.has_key_option:
            return
        if self.key == ["id"] and not self.numbered and self.chance(0.3):
            self.add("parent", self.definitions["id"].removesuffix(" NOT NULL"), lambda: f"(SELECT id FROM {self.sql_name} WHERE {self.some_rows(1)})")
            self.constraints.append(f"FOREIGN KEY (parent) REFERENCES {self.sql_name} ON UPDATE CASCADE ON DELETE SET NULL")
        elif not self.numbered and "." not in self.name and self.chance(0.1):
            self.child = f"{self.schema.name}.{quoted(f'{self.name}_child')}"
            self.statements.append(f"CREATE TABLE {self.child} () INHERITS ({self.sql_name}); ALTER TABLE {self.child} REPLICA IDENTITY FULL")

    def add_extras(self):
        if self.chance(0.15):
            event = self.draw.choice(["INSERT", "UPDATE", "DELETE"])
            self.statements.append(f"CREATE RULE noted AS ON {event} TO {self.sql_name} DO ALSO NOTIFY noted")
        if self.chance(0.1):
            self.statements.append(f"CREATE TRIGGER spoiled BEFORE INSERT OR UPDATE ON {self.sql_name} FOR EACH ROW EXECUTE FUNCTION spoil()")
        if "." in self.name:
            self.limit = "a dot in a name"
        if self.schema.has_all_tables or (self.is_partitioned and not self.schema.is_via_root):
            return

        if (self.logged is None or "part" in self.logged) and self.chance(0.6):
            self.filter = self.draw.choice(["part < 2", "part <> 1", *["n = 1 OR part = 0"] * (self.logged is None)])
            if self.logged and "NOT NULL" in self.definitions["body"]:
                self.limit = self.limit or "large values under a row filter"
        optional = [column for column in self.definitions if column.startswith('"')]
        if optional and self.logged and not self.generated and not self.is_partitioned and not self.child and self.chance(0.3):
            self.column_list = [column for column in self.definitions if column not in optional[::2]]

    def definition(self, is_origin):
        columns = [f"{column} {definition}" for column, definition in self.definitions.items()]
        if self.has_flat_copy and not is_origin:
            return [f"CREATE TABLE {self.sql_name} ({', '.join(columns + self.constraints)})"]
        return [f"CREATE TABLE {self.sql_name} (gone int, {', '.join(columns + self.constraints)}){' PARTITION BY LIST (part)' * self.is_partitioned}",
                f"ALTER TABLE {self.sql_name} DROP gone", *self.statements]

    def widen(self):
        """Returns the statement that adds a column."""
        self.add("added", "int DEFAULT 5", lambda: str(self.number()))
        return f"ALTER TABLE {self.sql_name} ADD added int DEFAULT 5"

    def published(self):
        return self.sql_name + (f" ({', '.join(self.column_list)})" if self.column_list else "") + (f" WHERE ({self.filter})" if self.filter else "")

    def contents(self, is_origin):
        """Returns a query for the published rows as a JSON array of texts, of which long ones are shortened."""
        row = f"ROW({', '.join(self.compared.get(column, column) for column in self.column_list or self.definitions)})::text"
        return (f"SELECT COALESCE(json_agg(left(v, 150) || md5(v)), '[]') FROM (SELECT {row} FROM {self.sql_name} "
                f"WHERE {is_origin and self.filter or 'true'}) rows(v)").replace("\n", " ")

    # ---- writes ----

    def insert(self):
        return f"INSERT INTO {self.sql_name} ({', '.join(self.values)}) VALUES ({', '.join(value() for value in self.values.values())})"

    def some_rows(self, count, condition="true"):
        return (f"(tableoid, ctid) IN (SELECT tableoid, ctid FROM {self.sql_name} WHERE ({condition}) AND octet_length(body) IS DISTINCT FROM {BLOCKER_BYTES} "
                f"ORDER BY hashtext(ctid || '{self.draw.getrandbits(20)}') LIMIT {count})")

    def update(self):
        free = [column for column in self.values if column not in self.constant]
        identifying = [column for column in free if column in ("id", "id2", "mail", "code", "part", "u1")]
        columns = {self.draw.choice(self.draw.choice([free, identifying])) for _ in range(self.draw.randint(1, 2))}
        assignments = ", ".join(f"{column} = {self.values[column]()}" for column in sorted(columns))
        return f"UPDATE {self.sql_name} SET {assignments} WHERE {self.some_rows(self.draw.choice([1, 1, 2, 12]))}"

    def write(self):
        share = self.draw.random()
        if share < 0.3 or self.schema.is_insert_only:
            return self.insert()
        if share < 0.33:  # equal rows, where the table allows them
            columns = ", ".join(column for column in self.values if column not in self.numbered)
            return f"INSERT INTO {self.child or self.sql_name} ({columns}) SELECT {columns} FROM {self.sql_name} WHERE {self.some_rows(3)}"
        if share < 0.4 and self.is_deferrable and self.definitions["id"] == "int NOT NULL":  # each row takes the key of another
            return f"UPDATE {self.sql_name} SET id = id + 1 WHERE {self.some_rows(1000)}"
        if share < 0.85:
            return self.update()
        if share < 0.995:
            return f"DELETE FROM {self.sql_name} WHERE {self.some_rows(self.draw.choice([1, 1, 3]))}"
        truncated = self.draw.choice([self.sql_name, *self.partitions])
        if truncated != self.sql_name and self.schema.is_via_root:
            self.listed = "a truncate of a partition"
        return f"TRUNCATE {truncated}"

    def may_refuse_deletes(self):
        """PostgreSQL 18 does so if the replica identity has a generated column that is not published."""
        is_unpublished = not self.schema.publishes_generated or "VIRTUAL" in self.definitions.get("twice", "")
        return self.schema.version >= 18 and self.generated and is_unpublished

    def block(self):
        """Makes one row too large for a message, so that the snapshot stops there."""
        return f"UPDATE {self.sql_name} SET body = repeat('x', {BLOCKER_BYTES}) WHERE {self.some_rows(1, self.filter or 'true')}"

    def unblock(self):
        return f"DELETE FROM {self.sql_name} WHERE octet_length(body) = {BLOCKER_BYTES}"


class Schema:
    """Its last table is `done`, in which a row marks the end of the writes."""

    def __init__(self, seed, version):
        self.draw, self.version, self.name = random.Random(seed), version, f"s{seed}"
        draw = self.draw
        self.is_via_root, self.has_all_tables = draw.random() < 0.6, draw.random() < 0.15
        self.has_key_option, self.is_insert_only = draw.random() < 0.12, draw.random() < 0.04
        self.publishes_generated = draw.random() < 0.8 and version >= 18
        self.advances_sequences = draw.random() < 0.5

        names = draw.sample(NAMES, draw.randint(2, 4))
        if draw.random() < 0.02:
            names[0] = "with.dot"
        self.tables = [Table(self, name) for name in names]
        self.widened = [table for table in self.tables if draw.random() < 0.1]
        self.loses_connection = draw.random() < 0.2
        blocked = draw.sample(self.tables, draw.choice([0, 1, 1, 2]))
        self.blocked = [table for table in blocked if not self.is_insert_only and not table.may_refuse_deletes()]

    def definition(self, is_origin):
        done = f"CREATE TABLE {self.name}.done (u1 int PRIMARY KEY, u2 int NOT NULL DEFAULT 0, UNIQUE (u1, u2))"
        return [f"CREATE SCHEMA {self.name}", *(statement for table in self.tables for statement in table.definition(is_origin)), done]

    def publication(self):
        tables = f"TABLES IN SCHEMA {self.name}" if self.has_all_tables else f"TABLE {', '.join(table.published() for table in self.tables)}, {self.name}.done"
        options = [f"publish_via_partition_root = {self.is_via_root}", *["publish = 'insert'"] * self.is_insert_only,
                   *["publish_generated_columns = stored"] * self.publishes_generated]
        return f"CREATE PUBLICATION {self.name} FOR {tables} WITH ({', '.join(options)})"

    def sink_options(self):
        return "format=changes" + "&key=u1,u2" * self.has_key_option + "&sequences=advance" * self.advances_sequences

    def rows(self):
        return [table.insert() for table in self.tables for _ in range(self.draw.choice([0, 25, 40, 40]))]

    def writes(self, count):
        """Returns transactions of one or more statements."""
        return ["BEGIN; " + "; ".join(self.draw.choice(self.tables).write() for _ in range(self.draw.choice([1, 1, 1, 4]))) + "; COMMIT" for _ in range(count)]
