/* SPDX-License-Identifier: Apache-2.0 */
/* A region that is put back to a time before a switch is writable again, and has no record of the switch. So each region
 * stores the address and login of every origin that it has followed, in an object `region_origin` named by the origin's
 * side. While it is writable, it sends FENCE to each of them that does not call as a copy. */
#include "controller.h"

#define ORIGIN_KIND "region_origin"
#define FORMER_ASK_NS SECONDS(1)
#define FORMER_CALLING_NS SECONDS(2)  /* a copy calls twice a second */
#define FORMER_REFUSED_NS SECONDS(20) /* each refused login is an entry of its audit log */

/* ---- storing them ---- */

static bool addresses_are_equal(const struct region_state *a, const struct region_state *b)
{
	return slice_eq(buf_slice(&a->url), buf_slice(&b->url)) && slice_eq(buf_slice(&a->user), buf_slice(&b->user)) &&
	       slice_eq(buf_slice(&a->password), buf_slice(&b->password)) &&
	       slice_eq(buf_slice(&a->credentials), buf_slice(&b->credentials)) &&
	       slice_eq(buf_slice(&a->ca), buf_slice(&b->ca));
}

static void controller_put_origin(struct controller *ctl, struct slice name)
{
	const struct region_state *s = &ctl->state;
	const struct region_state borrowed = { .side = s->side,
		.url = s->url,
		.user = s->user,
		.password = s->password,
		.credentials = s->credentials,
		.ca = s->ca };
	struct buf json = { 0 };
	region_state_print(&json, &borrowed);
	const struct object_change change = { .kind = SLICE(ORIGIN_KIND),
		.account = ctl->task->account,
		.name = name,
		.json = buf_slice(&json),
		.expected_revision = OBJECT_ANY_REVISION };
	object_put(ctl->regions->catalogue, &change, controller_object_change(controller_change(ctl, "%s", "")));
	explicit_bzero(json.p, json.n);
	buf_deinit(&json);
}

/* One object stands for a side, and one for an address. */
void controller_remember_origin(struct controller *ctl, uint64_t side)
{
	char digits[U64_TEXT_MAX];
	const struct slice name = slice_of(digits, u64_text(digits, side));
	bool is_stored = false;
	size_t count;
	if (!ctl->state.id || ctl->is_ending) return;
	const struct object **all =
		objects_list(ctl->regions->catalogue, SLICE(ORIGIN_KIND), ctl->task->account, &count);
	for (size_t i = 0; i < count; i++) {
		struct region_state known;
		region_state_parse(&known, all[i]);
		if (slice_eq(all[i]->name, name))
			is_stored = known.side == ctl->state.side && addresses_are_equal(&known, &ctl->state);
		else if (slice_eq(buf_slice(&known.url), buf_slice(&ctl->state.url)))
			controller_delete_object(ctl, all[i], controller_change(ctl, "%s", ""));
		region_state_deinit(&known);
	}
	mem_free(all);
	if (is_stored) return;
	controller_remove_records(ctl, ORIGIN_KIND, 0, FORMER_ORIGINS_MAX - 1);
	controller_put_origin(ctl, name);
}

void controller_forget_origins(struct controller *ctl) { controller_remove_records(ctl, ORIGIN_KIND, UINT64_MAX, 0); }

/* ---- watching them ---- */

/* A region that follows with a higher epoch may follow this one, which was put back then. */
static void former_on_answer(struct region_call *q, struct slice text)
{
	struct former_origin *f = CONTAINER_OF(q, struct former_origin, call);
	struct controller *ctl = f->controller;
	json_t *answer = region_json_load(text);
	const uint64_t epoch = json_get_count(answer, "epoch");
	const bool is_valid = json_get_count(answer, "id") == ctl->state.id && epoch < INT64_MAX / 2;
	const enum region_role role = is_valid ? region_role_parse(json_get_slice(answer, "role")) : REGION_NONE;
	const bool was_fenced_here = role == REGION_FENCED && json_get_count(answer, "fenced_by") == ctl->state.side;
	f->role = role;
	f->digest = json_get_count(answer, "digest");
	buf_clear(&f->problem);
	if (!is_valid)
		region_failure_print(&f->problem, f->link, text);
	else if (epoch > ctl->state.epoch && !region_role_copies(role) && !was_fenced_here)
		controller_on_fence_answer(ctl, role, epoch);
	json_decref(answer);
}

static void former_release_link(struct former_origin *f)
{
	region_call_cancel(&f->call);
	region_link_unref(f->link);
	f->link = NULL;
}

static void former_ask(struct former_origin *f, uint64_t now_ns)
{
	struct controller *ctl = f->controller;
	struct buf text = { 0 };
	if (!f->link) f->link = region_link_ref(ctl->regions, ctl->task->account, &f->address);
	if (region_link_is_open(f->link)) {
		json_t *body = controller_request_new(ctl, f->digest, f->problem.n > 0);
		(void)json_dump_append(&text, body, JSON_COMPACT);
		json_decref(body);
	}
	if (region_call(f->link, &f->call, SLICE("FENCE"), buf_slice(&text))) {
		f->next_ns = now_ns + FORMER_ASK_NS;
	} else {
		f->role = REGION_NONE;
		if (region_failure_print(&f->problem, f->link, SLICE_NULL) == REDIAL_LOGIN_REFUSED) {
			former_release_link(f);
			f->next_ns = now_ns + FORMER_REFUSED_NS;
		}
	}
	buf_deinit(&text);
}

void controller_watch_former(struct controller *ctl)
{
	const uint64_t now_ns = io_now_ns(ctl->task->stations->io);
	for (struct former_origin *f = ctl->former; f < ctl->former + ctl->former_count; f++) {
		if (peers_silence_ns(ctl->regions, ctl->task->account, &ctl->state, f->side) < FORMER_CALLING_NS) {
			former_release_link(f);
			buf_clear(&f->problem);
			f->role = REGION_FOLLOWING;
		} else if (!f->call.link && now_ns >= f->next_ns) {
			former_ask(f, now_ns);
		}
	}
}

/* The controller itself calls the old side that it has not fenced yet. */
void controller_load_former(struct controller *ctl)
{
	size_t count;
	if (ctl->state.role != REGION_PRIMARY) return;
	const struct object **all =
		objects_list(ctl->regions->catalogue, SLICE(ORIGIN_KIND), ctl->task->account, &count);
	for (size_t i = 0; i < count && ctl->former_count < FORMER_ORIGINS_MAX; i++) {
		struct former_origin *f = &ctl->former[ctl->former_count];
		*f = (struct former_origin) { .controller = ctl, .call.done = former_on_answer };
		region_state_parse(&f->address, all[i]);
		if (f->address.side == ctl->state.side && slice_to_u64(all[i]->name, &f->side) == OK &&
			!(ctl->state.owes_fence && slice_eq(buf_slice(&f->address.url), buf_slice(&ctl->state.url))))
			ctl->former_count++;
		else
			region_state_deinit(&f->address);
	}
	mem_free(all);
}

void controller_free_former(struct controller *ctl)
{
	for (struct former_origin *f = ctl->former; f < ctl->former + ctl->former_count; f++) {
		former_release_link(f);
		region_state_deinit(&f->address);
		buf_deinit(&f->problem);
	}
}

void controller_former_print(struct buf *b, const struct controller *ctl)
{
	json_begin_array(b, "former_origins");
	for (const struct former_origin *f = ctl->former; f < ctl->former + ctl->former_count; f++) {
		json_begin_object(b, NULL);
		json_put_text(b, "url", buf_slice(&f->address.url));
		if (f->role != REGION_NONE) json_put_str(b, "role", region_role_name(f->role));
		if (f->problem.n) json_put_text(b, "trouble", buf_slice(&f->problem));
		json_end_object(b);
	}
	json_end_array(b);
}
