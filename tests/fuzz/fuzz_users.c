/* SPDX-License-Identifier: Apache-2.0 */
/* The records and stored values of users in the catalogue, and logins with whatever they contain. */
#include "auth_internal.h"
#include "users.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { NAMES = 4 };

static struct slice user_name(unsigned i) { return slice_of(&"abcd"[i % NAMES], 1); }

/* `stored` stands for the state store: the value of each name; empty: none. */
static void checkpoint(struct user_table *table, struct buf stored[NAMES])
{
	struct state_batch batch = { 0 };
	struct slice key, value;
	bool is_put;
	user_table_capture(table, &batch);
	for (struct slice ops = buf_slice(&batch.ops); state_batch_next(&ops, &is_put, &key, &value) == OK;) {
		buf_clear(&stored[key.p[1] - 'a']);
		if (is_put) buf_append_slice(&stored[key.p[1] - 'a'], value);
	}
	state_batch_deinit(&batch);
}

static void table_equals_store(const struct user_table *table, const struct buf stored[NAMES])
{
	size_t count = 0;
	for (unsigned i = 0; i < NAMES; i++) {
		const struct stored_user *user = user_table_find(table, user_name(i));
		struct buf row = { 0 };
		if (user) user_row_encode(&row, user);
		ASSERT(slice_eq(buf_slice(&row), buf_slice(&stored[i])));
		count += user != NULL;
		buf_deinit(&row);
	}
	ASSERT(count == table->count);
}

/* Each two bytes are a change, with the steps of a checkpoint after it. */
static void fuzz_changes(struct slice in)
{
	struct user_table *table = user_table_new(1);
	struct buf stored[NAMES] = { { 0 } };
	for (; in.n >= 2; in = slice_from(in, 2)) {
		struct stored_user user = {
			.name = user_name(in.p[0]), .account = user_name(in.p[0] >> 2 & 1), .hash = slice_first(in, 2)
		};
		user.view = (enum auth_view)(in.p[1] / 4 % (AUTH_VIEW_PAYLOADS + 1));
		user.is_application = user.is_restricted = user.view != AUTH_NO_VIEWER;
		user.view_stations = SLICE("a*,");
		if (!user.view && in.p[1] & 0x80) user.subscribe = SLICE("a.>,");
		user.is_restricted |= user.subscribe.n > 0;
		user.id = in.p[1] & 0x40 ? in.p[0] : 0;
		struct buf row = { 0 };
		user_row_encode(&row, &user);
		const struct record r = { .kind = (uint8_t)(CATALOGUE_USER_ADD + in.p[1] % 4),
			.payload = buf_slice(&row) };
		(void)user_table_apply(table, &r);
		buf_deinit(&row);
		if (in.p[0] & 0x10) user_table_forget_store(table);
		for (unsigned i = 0; in.p[0] & 0x10 && i < NAMES; i++) buf_clear(&stored[i]);
		if (in.p[0] & 0x30) checkpoint(table, stored);
		if (in.p[0] & 0x40) user_table_checkpointed(table);
	}
	checkpoint(table, stored);
	table_equals_store(table, stored);
	for (unsigned i = 0; i < NAMES; i++) buf_deinit(&stored[i]);
	user_table_free(table);
}

/* The lists of a decoded row are not trusted when they become permissions. */
static void fuzz_permissions(const struct stored_user *from)
{
	static const struct auth_conf conf = { .user = SLICE("root"), .password = SLICE("secret") };
	struct stored_user stored = *from;
	struct auth auth;
	struct buf why = { 0 };
	const struct auth_user *user;
	auth_init(&auth, NULL, 1);
	ASSERT(auth_configure(&auth, &conf, &why) == OK);
	stored.account = AUTH_ACCOUNT_GLOBAL;
	struct auth_policy *p = policy_new_stored(&auth, &stored, &user);
	if (p && stored.is_restricted) ASSERT(!permissions_allow_publish(user->permissions, SLICE("$JS.API.USER.ADD")));
	if (p && stored.is_restricted) (void)permissions_allow_publish(user->permissions, SLICE("a$1.final"));
	policy_unref(p);
	auth_deinit(&auth);
}

static void fuzz_row(struct slice in)
{
	struct stored_user user;
	struct buf again = { 0 }, key = { 0 };
	if (user_row_decode(in, &user) != OK) return;
	user_row_encode(&again, &user);
	ASSERT(slice_eq(in, buf_slice(&again)));
	struct user_table *table = user_table_new(1);
	buf_append_byte(&key, USER_STATE_KEY);
	buf_append_slice(&key, user.name);
	ASSERT(user_table_load(table, buf_slice(&key), in) == OK && user_table_find(table, user.name));
	user_table_free(table);
	buf_deinit(&key);
	buf_deinit(&again);
	fuzz_permissions(&user);
}

/* The two spellings of an ack have the same bytes in another order. */
static void fuzz_named_ack(struct slice in)
{
	struct buf named = { 0 }, own = { 0 }, again = { 0 };
	buf_append_str(&named, "$JS.ACK.");
	if (in.n) buf_append_slice(&named, in);
	(void)ack_print_with_name(&again, buf_slice(&named));
	if (ack_print_with_partition(&own, buf_slice(&named)) && ack_print_with_name(&again, buf_slice(&own)))
		ASSERT(again.n == named.n && own.n == named.n);
	buf_deinit(&named);
	buf_deinit(&own);
	buf_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = slice_of(data, size);
	fuzz_row(in);
	fuzz_changes(in);
	fuzz_named_ack(in);
	fuzz_permissions(
		&(struct stored_user) { .is_restricted = true, .stations = { in, in, SLICE_NULL, SLICE_NULL } });
	fuzz_permissions(&(struct stored_user) { .is_restricted = true, .subscribe = in });
	if (stored_user_name_is_valid(in)) ASSERT(stored_user_tenant(in).n < stored_user_name(in).n);
	return 0;
}
