/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/object_routes.h"

#include "router_internal.h"

#define OLDER_PREFIX "$OBJ."
enum { NAME_AND_PREFIX_BYTES_MAX = 1024 }; /* no stream and domain have such long names */
enum { LOOKUP_BYTES = 16, LOOKUPS_MAX = 1024, LOOKUP_MARK = 0 };

/* ---- subjects ---- */

/* Returns the length of `$JS.API.` or `$JS.DOMAIN.API.` at the start of the subject, or 0. */
static size_t api_prefix_bytes(struct slice subject)
{
	struct slice token;
	size_t at = strlen("$JS.");
	if (!slice_has_prefix(subject, SLICE("$JS."))) return 0;
	for (int i = 0; i < 2 && subject_next(subject, &at, &token); i++)
		if (slice_eq(token, SLICE("API"))) return at < subject.n ? at : 0;
	return 0;
}

static struct slice subject_after_domain(struct slice subject)
{
	const size_t prefix_bytes = api_prefix_bytes(subject);
	return prefix_bytes > strlen("$JS.API.") ? slice_from(subject, prefix_bytes) : SLICE_NULL;
}

struct slice object_subject_outside(struct slice subject)
{
	const struct slice rest = subject_after_domain(subject);
	return slice_has_prefix(rest, SLICE(OLDER_PREFIX OBJECT_PREFIX)) ? slice_from(rest, strlen(OLDER_PREFIX))
									 : subject;
}

struct slice object_subject_plain(struct slice subject)
{
	const struct slice rest = subject_after_domain(subject);
	return object_subject_is_plain(rest) ? rest : object_subject_outside(subject);
}

static struct slice subject_first_token(struct slice subject)
{
	const ptrdiff_t dot = slice_find(subject, '.');
	return dot < 0 ? subject : slice_first(subject, (size_t)dot);
}

/* ---- stores ---- */

static bool sub_is_of_server(const struct sub *s) { return s->is_private && s->role == SUB_RECEIVER; }

bool object_subject_is_local(struct router *r, struct slice subject)
{
	if (!object_subject_is_plain(subject)) return false;
	struct match *match = match_pin(r, subject);
	bool is_local = false;
	for (uint32_t i = 0; i < match->plain_count && !is_local; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		is_local = sub_is_of_server(s) && object_subject_is_plain(s->subject);
	}
	match_unpin(r, match);
	return is_local;
}

static bool subject_has_private_sub(struct router *r, struct slice subject)
{
	struct match *match = match_pin(r, subject);
	bool is_found = false;
	for (uint32_t i = 0; i < match->plain_count && !is_found; i++) is_found = r->slots[match->slots[i]]->is_private;
	match_unpin(r, match);
	return is_found;
}

/* The interest of other servers does not tell streams from subscribers, but only a store has exactly this pattern. */
static bool link_has_store(const struct object_sender *link, struct slice store, struct buf *text)
{
	struct router *r = link->router;
	buf_clear(text);
	buf_printf(text, OBJECT_PREFIX "%.*s.M.>", SLICE_FMT(store));
	struct match *match = match_pin(r, buf_slice(text));
	bool has_store = false;
	for (uint32_t i = 0; i < match->slot_count && !has_store; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		has_store = s->leaf != SUB_NO_LEAF && slice_eq(s->subject, buf_slice(text)) &&
			    slice_eq(sink_leaf(s->sink, s).cluster, link->cluster);
	}
	match_unpin(r, match);
	return has_store;
}

/* ---- the routes of a connection ---- */

void object_routes_deinit(struct object_routes *routes)
{
	buf_deinit(&routes->lines);
	buf_deinit(&routes->lookups);
	routes->count = 0;
}

static struct slice lines_first(struct slice lines) { return slice_first(lines, (size_t)slice_find(lines, '\n') + 1); }

/* Returns the line of the store, or nothing. */
static struct slice routes_find(const struct object_routes *routes, struct slice store)
{
	for (struct slice left = buf_slice(&routes->lines); left.n;) {
		const struct slice line = lines_first(left);
		if (slice_has_prefix(line, store) && line.p[store.n] == ' ') return line;
		left = slice_from(left, line.n);
	}
	return SLICE_NULL;
}

static void routes_remove(struct object_routes *routes, struct slice line)
{
	const size_t at = (size_t)(line.p - routes->lines.p);
	routes->lines.n -= line.n;
	memmove(routes->lines.p + at, line.p + line.n, routes->lines.n - at);
	routes->count--;
}

/* ---- puts that another get has interrupted ----
 * The chunks of such a put have gone to the wrong store. Its description must replace nothing in either. */

static uint64_t store_hash(struct slice store) { return hash_bytes(store.p, store.n, 0); }

/* Returns a hash of the name in `$O.STORE.M.NAME` anywhere in the text, without its padding; LOOKUP_MARK: there is none. */
static uint64_t object_name_hash(struct slice text, struct slice store)
{
	const uint8_t *at = text.n ? memmem(text.p, text.n, OBJECT_PREFIX, strlen(OBJECT_PREFIX)) : NULL;
	struct slice name = at ? slice_from(text, (size_t)(at - text.p) + strlen(OBJECT_PREFIX) + store.n) : SLICE_NULL;
	size_t n = 0;
	if (!slice_has_prefix(name, SLICE(".M."))) return LOOKUP_MARK;
	name = slice_from(name, strlen(".M."));
	while (n < name.n && name.p[n] != '=' && name.p[n] != '"' && name.p[n] != '\\') n++;
	return hash_bytes(name.p, n, 0) | 1;
}

static bool lookups_have(const struct object_routes *routes, struct slice store, uint64_t name)
{
	const uint64_t wanted = routes->lookups.n ? store_hash(store) : 0;
	for (size_t at = 0; at < routes->lookups.n; at += LOOKUP_BYTES)
		if (le64_get(routes->lookups.p + at) == wanted && le64_get(routes->lookups.p + at + 8) == name)
			return true;
	return false;
}

static void lookups_remove(struct buf *lookups, size_t at)
{
	lookups->n -= LOOKUP_BYTES;
	memmove(lookups->p + at, lookups->p + at + LOOKUP_BYTES, lookups->n - at);
}

/* Of too many, the oldest object is dropped, so its put is refused. */
static void lookups_add(struct buf *lookups, struct slice store, uint64_t name)
{
	size_t at = 0;
	if (lookups->n == (size_t)LOOKUPS_MAX * LOOKUP_BYTES) {
		while (at < lookups->n && le64_get(lookups->p + at + 8) == LOOKUP_MARK) at += LOOKUP_BYTES;
		lookups_remove(lookups, at % lookups->n);
	}
	buf_append_le64(lookups, store_hash(store));
	buf_append_le64(lookups, name);
}

static void lookups_restart(struct buf *lookups, struct slice store)
{
	const uint64_t hash = store_hash(store);
	size_t kept = 0;
	for (size_t at = 0; at < lookups->n; at += LOOKUP_BYTES) {
		if (le64_get(lookups->p + at) == hash) continue;
		memmove(lookups->p + kept, lookups->p + at, LOOKUP_BYTES);
		kept += LOOKUP_BYTES;
	}
	lookups->n = kept;
	lookups_add(lookups, store, LOOKUP_MARK);
}

/* ---- requests and messages ---- */

static struct slice line_prefix(struct slice line, struct slice store)
{
	return slice_from(slice_first(line, line.n - 1), store.n + 1);
}

/* A look at the settings of a store does not change its route, because it may come in the middle of a put. */
static enum object_verdict routes_note_request(
	struct object_routes *routes, struct slice prefix, struct slice request, const struct object_sender *from)
{
	static const struct {
		const char *start;
		bool is_get;
	} forms[] = { { "DIRECT.GET.OBJ_", true }, { "STREAM.MSG.GET.OBJ_", true }, { "STREAM.INFO.OBJ_", false },
		{ "STREAM.CREATE.OBJ_", false } };
	size_t i = 0;
	while (i < COUNT_OF(forms) && !slice_has_prefix(request, slice_of_str(forms[i].start))) i++;
	if (i == COUNT_OF(forms)) return OBJECT_PASSES;
	const struct slice store = subject_first_token(slice_from(request, strlen(forms[i].start)));
	const struct slice line = routes_find(routes, store);
	from->router->stats.work += (routes->count + routes->lookups.n / LOOKUP_BYTES) / 4;
	if ((line.n && !forms[i].is_get) || store.n + prefix.n > NAME_AND_PREFIX_BYTES_MAX) return OBJECT_PASSES;
	if (line.n && !slice_eq(line_prefix(line, store), prefix)) lookups_restart(&routes->lookups, store);
	if (forms[i].is_get && lookups_have(routes, store, LOOKUP_MARK)) {
		const uint64_t name = object_name_hash(request, store) | object_name_hash(from->payload, store);
		if (!lookups_have(routes, store, name)) lookups_add(&routes->lookups, store, name);
	}
	const bool is_crowded = line.n == 0 && routes->count == OBJECT_ROUTES_MAX;
	if (line.n || is_crowded) routes_remove(routes, line.n ? line : lines_first(buf_slice(&routes->lines)));
	buf_append_slice(&routes->lines, store);
	buf_append_byte(&routes->lines, ' ');
	if (prefix.n) buf_append_slice(&routes->lines, prefix);
	buf_append_byte(&routes->lines, '\n');
	routes->count++;
	return is_crowded ? OBJECT_CROWDED : OBJECT_PASSES;
}

/* The login of a leaf connection may have the right to `$O.>`, and none to the older prefix. The subject then stays as it
 * is, unless a store of this cluster would take it. */
static struct slice subject_for_domain(struct router *r, struct slice prefix, struct slice subject, struct buf *text)
{
	buf_clear(text);
	buf_printf(text, "%.*s" OBJECT_PREFIX ">", SLICE_FMT(prefix));
	const bool is_served = router_has_topic(r, buf_slice(text));
	text->n = prefix.n;
	if (!is_served) buf_append_str(text, OLDER_PREFIX);
	buf_append_slice(text, subject);
	const bool has_prefix =
		is_served || object_subject_is_local(r, subject) || router_has_interest(r, buf_slice(text), SLICE_NULL);
	return has_prefix ? buf_slice(text) : subject;
}

static enum object_verdict routes_direct(
	const struct object_routes *routes, const struct object_sender *from, struct slice *subject, struct buf *text)
{
	const struct slice store = subject_first_token(slice_from(*subject, strlen(OBJECT_PREFIX)));
	const struct slice line = routes_find(routes, store);
	from->router->stats.work += routes->count / 4;
	if (line.n == 0) return from->is_link ? OBJECT_FOREIGN : OBJECT_PASSES;
	if (from->is_link && link_has_store(from, store, text)) return OBJECT_AMBIGUOUS;
	if (lookups_have(routes, store, LOOKUP_MARK) && !lookups_have(routes, store, object_name_hash(*subject, store)))
		return OBJECT_DIVERTED;
	const struct slice prefix = line_prefix(line, store);
	if (prefix.n == 0) /* a store that was removed here must not be replaced by that of another cluster */
		return subject_has_private_sub(from->router, *subject) ? OBJECT_PASSES : OBJECT_FOREIGN;
	*subject = subject_for_domain(from->router, prefix, *subject, text);
	return OBJECT_PASSES;
}

enum object_verdict object_routes_apply(
	struct object_routes *routes, const struct object_sender *from, struct slice *subject, struct buf *text)
{
	if (object_subject_is_plain(*subject)) return routes_direct(routes, from, subject, text);
	const struct slice prefix = slice_first(*subject, api_prefix_bytes(*subject));
	if (prefix.n == 0) return OBJECT_PASSES;
	const bool is_own = prefix.n == strlen("$JS.API.") || slice_eq(prefix, from->own_prefix);
	return routes_note_request(routes, is_own ? SLICE_NULL : prefix, slice_from(*subject, prefix.n), from);
}
