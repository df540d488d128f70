/* SPDX-License-Identifier: Apache-2.0 */
/* A message is buffered until it is complete. If all conns read theirs at once, a burst of large messages would fill the
 * memory with parts of which none can finish. So saved input has a quarter of the budget, and a conn reserves the whole
 * size of its message before it reads much of it. Without space it waits behind the other conns of its account.
 *
 * Nobody waits forever: an account without a reservation gets one beyond the limit, and a conn loses its reservation
 * when its message stops arriving. It then keeps reading, and queues again with its next input.
 *
 *   net.input.accounts ─> account ─> claims: waiting ──grant──> granted ──consumed, closed or stalled──> freed */
#include "conn.h"

#define ADMISSION_CHECK_NS MILLIS(100)
#define ADMISSION_STALL_NS SECONDS(1) /* in which a granted conn has to receive PROGRESS_BYTES_MIN */

enum {
	UNCLAIMED_BYTES = 4 * 1024, /* saved input that needs no claim, so that announcing a message reserves nothing */
	PROGRESS_BYTES_MIN = 16 * 1024,
	LARGE_MESSAGE_BYTES = 64 * 1024,
};

/* Exists while conns of the account have claims. */
struct input_account {
	struct list link;               /* in net.input.accounts */
	const struct mem_quota *memory; /* only compared: identifies the account */
	struct list waiting, granted;   /* of struct input_claim, oldest first */
	uint64_t granted_ns;            /* of the last grant; before it, of the first claim */
};

struct input_claim {
	struct list link;              /* in a list of the account */
	struct input_account *account; /* borrowed */
	struct conn *conn;             /* borrowed: the owner of this struct */
	bool is_granted;
	size_t bytes;          /* of the whole message */
	size_t reserved_bytes; /* the part that is granted and not allocated yet */
	uint64_t progress_ns;
	size_t progress_bytes; /* in_count at that time */
};

static bool admission_applies(const struct conn *c)
{
	return c->net->memory && c->net->memory->limit_bytes && !c->ops->is_always_read;
}

static size_t admission_bytes_max(const struct net *n) { return n->memory->limit_bytes / 4; }

static size_t admission_free_bytes(const struct net *n)
{
	const size_t most = admission_bytes_max(n);
	return most - size_min(most, n->input.saved_bytes + n->input.reserved_bytes);
}

static size_t claim_missing_bytes(const struct input_claim *claim)
{
	return claim->bytes - size_min(claim->bytes, claim->conn->in_cap);
}

static void claim_set_reserved(struct input_claim *claim, size_t bytes)
{
	struct net *n = claim->conn->net;
	ASSERT(n->input.reserved_bytes >= claim->reserved_bytes && (claim->is_granted || bytes == 0));
	n->input.reserved_bytes = n->input.reserved_bytes - claim->reserved_bytes + bytes;
	claim->reserved_bytes = bytes;
}

void admission_on_resize(struct conn *c, size_t old_cap)
{
	if (c->ops->is_always_read) return;
	ASSERT(c->net->input.saved_bytes >= old_cap);
	c->net->input.saved_bytes = c->net->input.saved_bytes - old_cap + c->in_cap;
	if (c->claim && c->claim->is_granted) claim_set_reserved(c->claim, claim_missing_bytes(c->claim));
}

bool admission_is_crowded(const struct conn *c)
{
	return admission_applies(c) && admission_free_bytes(c->net) < admission_bytes_max(c->net) / 2;
}

/* Any conn may turn out to have a large message. So the first reads of all conns together have to fit too. */
size_t admission_read_bytes(const struct conn *c, size_t wanted_bytes)
{
	if (!admission_applies(c)) return wanted_bytes;
	const struct net *n = c->net;
	const size_t budget_bytes = mem_quota_used_bytes_max(n->memory);
	const size_t free_bytes =
		size_min(admission_free_bytes(n), budget_bytes - size_min(budget_bytes, n->memory->used_bytes));
	if (wanted_bytes <= free_bytes / 2) return wanted_bytes;

	const size_t share_bytes = size_max(admission_bytes_max(n) / 2 / n->conn_count, UNCLAIMED_BYTES);
	const size_t granted_bytes =
		c->claim && c->claim->is_granted ? c->claim->bytes - size_min(c->claim->bytes, c->in_count) : 0;
	return size_min(wanted_bytes, size_max(size_max(free_bytes / 2, share_bytes), granted_bytes));
}

/* ---- granting ---- */

/* A complete message moves on to a stream or to subscribers. Returns true if the budget has little space for it there,
 * and the account is one of the reasons. Reading it now would get it refused. */
static bool claim_lacks_headroom(const struct input_claim *claim)
{
	const struct net *n = claim->conn->net;
	const struct mem_quota *account = claim->conn->mem_quota.parent;
	const size_t budget_bytes = mem_quota_used_bytes_max(n->memory);
	if (claim->bytes < LARGE_MESSAGE_BYTES || !account) return false;
	if (account->used_bytes - claim->conn->in_cap < budget_bytes / 8) return false;
	return n->memory->used_bytes + n->input.reserved_bytes + claim_missing_bytes(claim) > budget_bytes / 2;
}

/* Without headroom an account still advances slowly. If its memory is never released, it so reaches the budget, where
 * reclaim.c closes the conn that holds it. */
static bool claim_can_be_granted(const struct input_claim *claim)
{
	const struct net *n = claim->conn->net;
	const struct input_account *account = claim->account;
	const bool is_first = list_is_empty(&account->granted);
	if (!admission_applies(claim->conn)) return true; /* a reload has removed the budget */
	if (claim_lacks_headroom(claim)) {
		const uint64_t pause_ns = ADMISSION_CHECK_NS * (1 + claim->bytes / MIB);
		return is_first && io_now_ns(n->io) - account->granted_ns >= pause_ns;
	}
	return is_first || claim_missing_bytes(claim) <= admission_free_bytes(n);
}

static void account_grant_waiting(struct input_account *account)
{
	for (struct list *first; (first = list_first(&account->waiting)) != NULL;) {
		struct input_claim *claim = CONTAINER_OF(first, struct input_claim, link);
		struct conn *c = claim->conn;
		if (!claim_can_be_granted(claim)) return;

		ASSERT(!claim->is_granted && c->net->input.waiting_count > 0);
		list_remove(first);
		list_push_back(&account->granted, first);
		c->net->input.waiting_count--;
		claim->is_granted = true;
		claim->progress_ns = account->granted_ns = io_now_ns(c->net->io);
		claim->progress_bytes = c->in_count;
		claim_set_reserved(claim, claim_missing_bytes(claim));
		conn_unpause(c, CONN_PAUSE_ADMISSION);
	}
}

void admission_grant_waiting(struct net *n)
{
	LIST_EACH (at, &n->input.accounts) account_grant_waiting(CONTAINER_OF(at, struct input_account, link));
	if (n->input.waiting_count && !io_timer_is_armed(&n->input.timer))
		io_timer_start(n->io, &n->input.timer, ADMISSION_CHECK_NS);
}

/* ---- claims ---- */

static struct input_account *input_account_get(struct net *n, const struct mem_quota *memory)
{
	LIST_EACH (at, &n->input.accounts) {
		struct input_account *account = CONTAINER_OF(at, struct input_account, link);
		if (account->memory == memory) return account;
	}

	struct input_account *account = NEW(struct input_account);
	account->memory = memory;
	account->granted_ns = io_now_ns(n->io);
	list_init(&account->waiting);
	list_init(&account->granted);
	list_push_back(&n->input.accounts, &account->link);
	return account;
}

void admission_claim(struct conn *c)
{
	if (c->claim || c->in_count < UNCLAIMED_BYTES || !admission_applies(c)) return;
	struct input_account *account = input_account_get(c->net, c->mem_quota.parent);
	c->claim = NEW(struct input_claim);
	*c->claim = (struct input_claim) { .account = account, .conn = c, .bytes = c->in_expected };
	list_push_back(&account->waiting, &c->claim->link);
	c->net->input.waiting_count++;

	account_grant_waiting(account);
	if (!c->claim->is_granted) conn_pause(c, CONN_PAUSE_ADMISSION);
}

static void claim_free(struct input_claim *claim)
{
	claim_set_reserved(claim, 0);
	claim->conn->net->input.waiting_count -= !claim->is_granted;
	claim->conn->claim = NULL;
	list_remove(&claim->link);
	mem_free(claim);
}

static void input_account_free_if_unused(struct input_account *account)
{
	if (!list_is_empty(&account->waiting) || !list_is_empty(&account->granted)) return;
	list_remove(&account->link);
	mem_free(account);
}

void admission_release(struct conn *c)
{
	struct input_account *account = c->claim->account;
	claim_free(c->claim);
	input_account_free_if_unused(account);
	conn_unpause(c, CONN_PAUSE_ADMISSION);
}

static void account_end_stalled(struct input_account *account, uint64_t now_ns)
{
	LIST_EACH_SAFE (at, &account->granted) {
		struct input_claim *claim = CONTAINER_OF(at, struct input_claim, link);
		if (claim->conn->in_count >= claim->progress_bytes + PROGRESS_BYTES_MIN) {
			claim->progress_bytes = claim->conn->in_count;
			claim->progress_ns = now_ns;
		} else if (now_ns - claim->progress_ns >= ADMISSION_STALL_NS) {
			claim_free(claim);
		}
	}
	input_account_free_if_unused(account);
}

/* The end of the turn grants what this frees. */
void admission_timer_fired(struct io_timer *t)
{
	struct net *n = CONTAINER_OF(t, struct net, input.timer);
	LIST_EACH_SAFE (at, &n->input.accounts)
		account_end_stalled(CONTAINER_OF(at, struct input_account, link), io_now_ns(n->io));
}
