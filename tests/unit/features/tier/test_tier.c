/* SPDX-License-Identifier: Apache-2.0 */
/* Objects give back their messages, and no damaged byte goes unnoticed; the fields of a tier; files of credentials. */
#include "check.h"

#include "definition.h"
#include "format.h"
#include "ownership.h"
#include "thebes/raft_fork.h"

static struct stream_msg msg_of(uint64_t seq, size_t payload_bytes)
{
	static uint8_t filler[2 * TIER_PART_BYTES];
	return (struct stream_msg) { seq, (int64_t)seq * 10, SLICE("a.b"),
		seq % 4 ? SLICE_NULL : SLICE("NATS/1.0\r\n\r\n"), slice_of(filler, payload_bytes), SLICE("from"),
		{ 0 } };
}

/* It has the even sequences of its range. */
static struct tier_object object_make(struct buf *bytes, uint64_t last, size_t payload_bytes)
{
	struct tier_builder b = { 0 };
	struct tier_object o = { .first = 1, .last = last };
	for (uint64_t seq = 2; seq <= last; seq += 2) {
		const struct stream_msg m = msg_of(seq, payload_bytes);
		tier_builder_add(&b, &m);
	}
	tier_builder_finish(&b, &o, bytes);
	tier_builder_deinit(&b);
	return o;
}

/* Returns the number of messages, or 0 if the object is refused. */
static uint64_t object_read(struct slice bytes, const struct tier_object *o, size_t payload_bytes)
{
	struct tier_row *rows = tier_head_parse(bytes, o);
	uint64_t count = 0;
	for (uint32_t i = 0; rows && i < o->part_count; i++) {
		struct tier_part *p =
			tier_part_decode(&rows[i], slice_first(slice_from(bytes, rows[i].offset), rows[i].stored_bytes),
				&(struct tier_cipher) { 0 });
		struct slice records;
		if (!p) {
			count = 0;
			break;
		}
		assert_int_equal(batch_seek(buf_slice(&p->body), &p->table, p->first, &records), OK);
		for (struct record r; record_next(&records, &r) == OK;) {
			const struct stream_msg m = msg_of(2 * ++count, payload_bytes);
			assert_true(r.seq == m.seq && r.time_ns == m.time_ns && slice_eq(r.subject, m.subject));
			assert_true(slice_eq(r.headers, m.header) && slice_eq(r.payload, m.payload) &&
				    slice_eq(r.lineage, m.lineage));
		}
		tier_part_unref(p);
	}
	mem_free(rows);
	return count;
}

static void object_has_its_messages_in_less_space(void **state)
{
	static const struct {
		uint64_t last;
		size_t payload_bytes;
		uint32_t part_count;
	} cases[] = { { 21, 100, 1 }, { 20001, 0, 3 }, { 1000, 1000, 3 }, { 6, 2 * TIER_PART_BYTES, 3 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf bytes = { 0 };
		const struct tier_object o = object_make(&bytes, cases[i].last, cases[i].payload_bytes);
		assert_int_equal(o.part_count, cases[i].part_count);
		assert_int_equal(object_read(buf_slice(&bytes), &o, cases[i].payload_bytes), cases[i].last / 2);
		assert_true(
			o.bytes == bytes.n && bytes.n < o.msgs * (RECORD_HEAD_BYTES + cases[i].payload_bytes) * 2 / 3);
		buf_deinit(&bytes);
	}
}

static void damaged_or_other_object_is_refused(void **state)
{
	struct buf bytes = { 0 }, other = { 0 };
	const struct tier_object o = object_make(&bytes, 12, 30);
	(void)state;
	for (size_t bit = 0; bit < 8 * bytes.n; bit++) {
		bytes.p[bit / 8] ^= (uint8_t)(1 << bit % 8);
		assert_int_equal(object_read(buf_slice(&bytes), &o, 30), 0);
		bytes.p[bit / 8] ^= (uint8_t)(1 << bit % 8);
		assert_int_equal(object_read(slice_first(buf_slice(&bytes), bit / 8), &o, 30), 0);
	}
	(void)object_make(&other, 12, 31);
	assert_int_equal(object_read(buf_slice(&other), &o, 31), 0);
	buf_deinit(&bytes);
	buf_deinit(&other);
}

/* The checksums are no protection, because anybody can make them fit. */
static void plain_object_is_refused_in_the_place_of_an_encrypted_one(void **state)
{
	struct buf plain = { 0 }, sealed = { 0 }, stored = { 0 };
	struct tier_builder b = { 0 };
	struct tier_object o = { .first = 1, .last = 2 };
	const struct stream_msg m = msg_of(2, 30);
	json_t *fields = json_pack("{s:s}", "encryption_key", "0123456789abcdef0123456789abcdef");
	(void)state;
	assert_null(tier_keys_parse(&b.cipher.keys, fields));
	tier_builder_add(&b, &m);
	tier_builder_finish(&b, &o, &sealed);
	tier_object_encode(&stored, &o);
	o = tier_object_decode(stored.p);
	struct tier_row *rows = tier_head_parse(buf_slice(&sealed), &o);
	assert_non_null(rows);
	const struct tier_object forged = object_make(&plain, 2, 30);
	o.head_crc = forged.head_crc;
	o.bytes = forged.bytes;
	assert_null(tier_head_parse(buf_slice(&plain), &o));
	mem_free(rows);
	json_decref(fields);
	tier_builder_deinit(&b);
	buf_deinit(&plain);
	buf_deinit(&sealed);
	buf_deinit(&stored);
}

static void only_printed_names_parse(void **state)
{
	struct tier_object o;
	(void)state;
	assert_true(tier_name_parse(SLICE("00000000000000000003-00000000000000000009-2-77"), &o));
	assert_true(tier_object_is_same(&o, &(struct tier_object) { .first = 3, .last = 9, .term = 2, .attempt = 77 }));
	assert_false(tier_name_parse(SLICE("3-9-2-77"), &o));
	assert_false(tier_name_parse(SLICE("00000000000000000003-00000000000000000009-2-77-1"), &o));
	assert_false(tier_name_parse(SLICE("00000000000000000003-00000000000000000009-2-4294967296"), &o));
}

static void fields_are_checked(void **state)
{
	static const struct {
		const char *key, *value;
		bool is_valid;
	} cases[] = { { "url", "s3://lake", true }, { "url", "s3://lake/a/b/", true }, { "url", "s3://", false },
		{ "url", "s3://lake//", false }, { "url", "s3://lake/a//b", false },
		{ "url", "s3://lake/a/../b", false }, { "url", "s3://lake/a?b", false },
		{ "endpoint", "http://127.0.0.1:9/", true }, { "endpoint", "127.0.0.1", false },
		{ "endpoint", "http://u:p@127.0.0.1", false }, { "endpoint", "http://127.0.0.1/x", false },
		{ "style", "host", false }, { "region", "a/b", false }, { "token", "a\r\nX: y", false },
		{ "tls_ca", "/etc/passwd", false }, { "credentials_file", "/etc/passwd", false },
		{ "secret", "s/+=", true } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct tier_definition d;
		json_t *fields = json_pack(
			"{s:s,s:s,s:s}", "url", "s3://lake/x", "endpoint", "https://127.0.0.1", "access_key", "k");
		(void)json_object_set_new(fields, cases[i].key, json_string(cases[i].value));
		if ((tier_definition_parse(&d, fields) == NULL) != cases[i].is_valid) fail_msg("%s", cases[i].value);
		json_decref(fields);
	}
}

static void credentials_come_from_the_default_profile(void **state)
{
	struct tier_credentials c = { 0 }, other = { 0 };
	(void)state;
	assert_true(
		tier_credentials_parse(&c, SLICE("[default]\r\naws_access_key_id=k\r\n aws_secret_access_key = s==\r\n"
						 "# aws_session_token = t\n[b]\naws_access_key_id = b")));
	assert_string_equal(buf_str(&c.access_key), "k");
	assert_string_equal(buf_str(&c.secret_key), "s==");
	assert_int_equal(c.session_token.n, 0);
	assert_false(tier_credentials_parse(&other, SLICE("[b]\naws_access_key_id=k\naws_secret_access_key=s")));
	tier_credentials_deinit(&c);
	tier_credentials_deinit(&other);
}

static void only_own_objects_are_deleted(void **state)
{
	enum { FORK = RAFT_FORK_TERMS };
	static const struct {
		struct ownership ownership;
		uint64_t term;
		enum ownership_verdict verdict;
	} cases[] = {
		{ { .term = 5, .own_term = 5, .has_rival = true }, 5, OBJECT_IS_OURS },
		{ { .term = 5, .own_term = 5 }, 4, OBJECT_AWAITS_INVENTORY },
		{ { .term = 5, .has_inventory = true }, 4, OBJECT_IS_OURS },
		{ { .term = 5, .has_inventory = true, .has_rival = true }, 5, OBJECT_IS_SHARED },
		{ { .term = FORK + 1, .has_inventory = true }, 4, OBJECT_IS_SHARED },
		{ { .term = FORK + 1, .has_inventory = true }, FORK, OBJECT_IS_OURS },
		{ { .term = FORK + 1, .claimed_term = FORK, .has_inventory = true }, 4, OBJECT_IS_OURS },
		{ { .term = FORK + FORK, .claimed_term = FORK, .has_inventory = true }, 4, OBJECT_IS_SHARED },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(ownership_judge(&cases[i].ownership, &(struct tier_object) { .term = cases[i].term }),
			cases[i].verdict);
}

static void forks_and_forgotten_uploads_are_no_rivals(void **state)
{
	const struct ownership w = { .term = 9, .tracked_term = 5, .uploaded_to = 100 };
	(void)state;
	assert_true(ownership_is_contested_by(&w, &(struct tier_object) { .first = 1, .term = 5 }));
	assert_true(ownership_is_contested_by(&w, &(struct tier_object) { .first = 102, .term = 4 }));
	assert_false(ownership_is_contested_by(&w, &(struct tier_object) { .first = 101, .term = 4 }));
	assert_false(ownership_is_contested_by(&w, &(struct tier_object) { .first = 200, .term = RAFT_FORK_TERMS }));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(object_has_its_messages_in_less_space),
		cmocka_unit_test(damaged_or_other_object_is_refused),
		cmocka_unit_test(plain_object_is_refused_in_the_place_of_an_encrypted_one),
		cmocka_unit_test(only_printed_names_parse),
		cmocka_unit_test(fields_are_checked),
		cmocka_unit_test(only_own_objects_are_deleted),
		cmocka_unit_test(forks_and_forgotten_uploads_are_no_rivals),
		cmocka_unit_test(credentials_come_from_the_default_profile),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
