/* SPDX-License-Identifier: Apache-2.0 */
/* Decides who keeps a connection when a port is full, so that neither strangers nor one account can lock others out.
 *
 *   accept ─> STRANGER ─a login: http_claim─> CLAIMED <─> RESTING, between requests
 *
 * A new connection replaces a stranger or a resting one. Claims are limited, so that there are always such connections. */
#include "http_internal.h"

enum {
	HTTP_CLAIMS_MAX = 1024,
	/* Strangers give way only while there are so many, so that a new one has time to send its request. */
	HTTP_STRANGERS_MIN = 256,
	HTTP_CONNECTIONS_MAX = 1280,
};
static_assert(HTTP_CONNECTIONS_MAX == HTTP_CLAIMS_MAX + HTTP_STRANGERS_MIN, "a full port has a connection to drop");

void http_places_init(struct http_places *all)
{
	list_init(&all->strangers);
	list_init(&all->resting);
	fair_init(&all->claims);
}

void http_place_move(struct http_conn *hc, enum http_place place)
{
	struct http_places *all = &hc->exchange.http->places;
	all->stranger_count -= hc->place == HTTP_STRANGER;
	all->resting_count -= hc->place == HTTP_RESTING;
	list_remove_if_linked(&hc->link_by_place);
	fair_release(&all->claims, &hc->claim);
	hc->place = place;
	all->stranger_count += place == HTTP_STRANGER;
	all->resting_count += place == HTTP_RESTING;
	if (place == HTTP_STRANGER) list_push_back(&all->strangers, &hc->link_by_place);
	if (place == HTTP_RESTING) list_push_back(&all->resting, &hc->link_by_place);
}

bool http_places_are_full(const struct http_places *all)
{
	return all->stranger_count + all->resting_count + all->claims.amount >= HTTP_CONNECTIONS_MAX;
}

bool http_places_make_room(struct http_places *all)
{
	bool takes_stranger = all->stranger_count >= HTTP_STRANGERS_MIN || all->resting_count == 0;
	struct list *oldest = list_first(takes_stranger ? &all->strangers : &all->resting);
	if (oldest) http_conn_drop(CONTAINER_OF(oldest, struct http_conn, link_by_place));
	return oldest != NULL;
}

bool http_claim(struct http_exchange *x, struct slice account, struct mem_quota *memory)
{
	struct http_conn *hc = http_conn_of(x);
	struct fair_pool *claims = &x->http->places.claims;
	if (hc->place == HTTP_CLAIMED) return true;
	if (claims->amount >= HTTP_CLAIMS_MAX) {
		struct fair_claim *surplus = fair_surplus(claims, account, 1);
		if (!surplus) return false;
		http_conn_drop(CONTAINER_OF(surplus, struct http_conn, claim));
	}
	http_place_move(hc, HTTP_CLAIMED);
	fair_take(claims, &hc->claim, account, 1);
	conn_charge_to(&hc->conn, memory);
	return true;
}
