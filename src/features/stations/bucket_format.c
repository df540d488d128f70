/* SPDX-License-Identifier: Apache-2.0 */
/* The NATS clients' conventions for buckets and object stores; bucket_format.h states why they are in one place. */
#include "thebes/bucket_format.h"

#include "thebes/base/text.h"
#include "thebes/stream/replicas.h"
#include "thebes/wire.h"

#define BUCKET_DUPLICATE_WINDOW_NS SECONDS(120)

/* ---- names ---- */

static bool text_has_only(struct slice text, const char *besides_letters_and_digits)
{
	for (size_t i = 0; i < text.n; i++) {
		uint8_t c = text.p[i], lower = c | 0x20;
		bool is_plain = (lower >= 'a' && lower <= 'z') || (c >= '0' && c <= '9');
		if (!is_plain && (c == 0 || !strchr(besides_letters_and_digits, c))) return false;
	}
	return text.n > 0;
}

bool store_name_is_valid(struct slice name) { return name.n <= STORE_NAME_BYTES_MAX && text_has_only(name, "-_"); }

const char *store_stream_prefix(enum store_kind kind) { return kind == STORE_BUCKET ? "KV_" : "OBJ_"; }

const char *store_subject_prefix(enum store_kind kind) { return kind == STORE_BUCKET ? "$KV." : "$O."; }

const char *store_name_of_stream(enum store_kind kind, const char *stream)
{
	const struct slice prefix = slice_of_str(store_stream_prefix(kind));
	if (!slice_has_prefix(slice_of_str(stream), prefix)) return NULL;
	return store_name_is_valid(slice_of_str(stream + prefix.n)) ? stream + prefix.n : NULL;
}

bool bucket_key_is_valid(struct slice key)
{
	return key.n <= BUCKET_KEY_BYTES_MAX && text_has_only(key, "-/_=.") && key.p[0] != '.' &&
	       key.p[key.n - 1] != '.' && !memmem(key.p, key.n, "..", 2);
}

/* ---- settings ---- */

static void store_config_take(json_t *config, const char *key, json_t *body, const char *member)
{
	json_t *value = json_object_get(body, member);
	if (value) json_field_set(config, key, json_incref(value));
}

static void store_config_add_subject(json_t *config, enum store_kind kind, const char *name, const char *suffix)
{
	json_t *subject = json_sprintf("%s%s%s", store_subject_prefix(kind), name, suffix);
	(void)json_array_append_new(json_object_get(config, "subjects"), subject);
}

json_t *store_config_new(enum store_kind kind, const char *name, json_t *settings)
{
	ASSERT(store_name_is_valid(slice_of_str(name)));
	json_t *config = json_pack("{s:s+,s:[],s:s,s:b,s:b}", "name", store_stream_prefix(kind), name, "subjects",
		"discard", "new", "allow_rollup_hdrs", true, "allow_direct", true);

	if (kind == STORE_BUCKET) {
		uint64_t ttl_ns = json_get_count(settings, "ttl");
		uint64_t window_ns = ttl_ns ? u64_min(ttl_ns, BUCKET_DUPLICATE_WINDOW_NS) : BUCKET_DUPLICATE_WINDOW_NS;
		store_config_add_subject(config, kind, name, ".>");
		json_field_set(config, "deny_delete", json_true());
		json_field_set(config, "duplicate_window", json_integer((json_int_t)window_ns));
		json_field_set(config, "max_msgs_per_subject", json_integer(1));
		store_config_take(config, "max_msgs_per_subject", settings, "history");
		store_config_take(config, "max_msg_size", settings, "max_value_size");
	} else {
		store_config_add_subject(config, kind, name, ".C.>");
		store_config_add_subject(config, kind, name, ".M.>");
	}

	store_config_take(config, "description", settings, "description");
	store_config_take(config, "max_age", settings, "ttl");
	store_config_take(config, "max_bytes", settings, "max_bytes");
	if (json_get_number(settings, "replicas"))
		store_config_take(config, "num_replicas", settings, "replicas");
	else
		config_request_auto_replicas(config);
	return config;
}

json_t *store_describe(enum store_kind kind, json_t *info)
{
	json_t *store = json_pack("{s:s,s:s,s:I,s:I,s:I,s:I,s:s}", "name",
		json_get_text(info, "config.name") + strlen(store_stream_prefix(kind)), "description",
		json_get_text(info, "config.description"), "bytes", json_get_number(info, "state.bytes"), "ttl",
		json_get_number(info, "config.max_age"), "max_bytes", json_get_number(info, "config.max_bytes"),
		"replicas", json_get_number(info, "config.num_replicas"), "created", json_get_text(info, "created"));
	if (config_has_auto_replicas(json_object_get(info, "config")))
		json_field_set(store, "auto_replicas", json_true());
	if (kind == STORE_OBJECTS) {
		json_field_set(store, "sealed", json_boolean(json_get_flag(info, "config.sealed")));
		return store;
	}
	json_field_set(store, "keys", json_integer(json_get_number(info, "state.num_subjects")));
	json_field_set(store, "values", json_integer(json_get_number(info, "state.messages")));
	json_field_set(store, "history", json_integer(json_get_number(info, "config.max_msgs_per_subject")));
	json_field_set(store, "max_value_size", json_integer(json_get_number(info, "config.max_msg_size")));
	return store;
}

/* ---- deleted keys ---- */

const char *bucket_entry_removal(struct slice header)
{
	struct slice operation = header_get(header, SLICE("KV-Operation"));
	struct slice marker = header_get(header, SLICE("Nats-Marker-Reason"));
	if (slice_eq(operation, SLICE("DEL")) || slice_eq(marker, SLICE("Remove"))) return "delete";
	return slice_eq(operation, SLICE("PURGE")) || marker.n ? "purge" : NULL;
}

void bucket_removal_header(struct buf *header, bool purges)
{
	header_start(header, 0, NULL);
	(void)header_append(header, SLICE("KV-Operation"), purges ? SLICE("PURGE") : SLICE("DEL"));
	if (purges) (void)header_append(header, SLICE("Nats-Rollup"), SLICE("sub"));
}

/* ---- names in subjects ---- */

void padded_base64url_encode(struct buf *to, struct slice bytes)
{
	size_t start = to->n;
	base64url_encode(to, bytes);
	while ((to->n - start) % 4) buf_append_byte(to, '=');
}

void store_entry_subject(enum store_kind kind, struct buf *to, struct slice name)
{
	if (kind == STORE_OBJECTS)
		padded_base64url_encode(to, name);
	else
		buf_append_slice(to, name);
}

bool store_entry_name(enum store_kind kind, struct buf *to, struct slice end)
{
	if (kind == STORE_BUCKET) {
		buf_append_slice(to, end);
		return true;
	}
	while (end.n && end.p[end.n - 1] == '=') end.n--;
	return base64url_decode(to, end);
}
