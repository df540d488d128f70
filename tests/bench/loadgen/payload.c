/* SPDX-License-Identifier: Apache-2.0 */
/* The payloads of stored messages. A server that compresses would look far too good with one repeated letter, and a
 * generator that formats each message would take its CPU time. So the payloads are prepared before the load, in a pool
 * that is larger than a compressor's window (8 MiB up to zstd's level 19), and are sent in order. */
#include "load.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { POOL_BYTES = 16 << 20, PART_BYTES_MAX = 256 };

#define ONE_OF(list, random) ((list)[random_below(random, sizeof(list) / sizeof *(list))])

/* SplitMix64 */
uint64_t random_next(uint64_t *state)
{
	uint64_t z = *state += 0x9e3779b97f4a7c15u;
	z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9u;
	z = (z ^ z >> 27) * 0x94d049bb133111ebu;
	return z ^ z >> 31;
}

static unsigned random_below(uint64_t *random, size_t limit) { return (unsigned)(random_next(random) % limit); }

static void random_fill(char *to, size_t size, uint64_t *random)
{
	for (size_t at = 0; at < size; at += sizeof(uint64_t)) {
		const uint64_t word = random_next(random);
		memcpy(to + at, &word, size - at < sizeof word ? size - at : sizeof word);
	}
}

/* ---- order events ---- */

struct order {
	char *text;
	size_t length, room;
};

static void uuid_format(char uuid[37], uint64_t *random)
{
	const uint64_t high = random_next(random), low = random_next(random);
	snprintf(uuid, 37, "%08x-%04x-4%03x-%04x-%012llx", (unsigned)(high >> 32), (unsigned)(high >> 16 & 0xffff),
		(unsigned)(high & 0xfff), (unsigned)(low >> 50 | 0x8000), (unsigned long long)(low & 0xffffffffffff));
}

/* Returns false, and appends nothing, if the part does not fit. */
static bool order_append(struct order *order, const char *part)
{
	const size_t length = strlen(part);
	if (length > order->room - order->length) return false;
	memcpy(order->text + order->length, part, length);
	order->length += length;
	return true;
}

static void item_format(char part[PART_BYTES_MAX], const char *before, uint64_t *random)
{
	static const char *const warehouses[] = { "berlin", "lyon", "porto", "milan" };
	char uuid[37];
	uuid_format(uuid, random);
	const unsigned sku = random_below(random, 1000000), quantity = 1 + random_below(random, 9);
	const unsigned cents = random_below(random, 20000);
	snprintf(part, PART_BYTES_MAX,
		"%s{\"id\":\"%s\",\"sku\":\"SKU-%06u\",\"quantity\":%u,\"price\":%u.%02u,\"currency\":\"EUR\","
		"\"warehouse\":\"%s\"}",
		before, uuid, sku, quantity, cents / 100, cents % 100, ONE_OF(warehouses, random));
}

/* Writes a JSON object of exactly `size` bytes: an event with as many items as fit, and spaces for the rest. */
static void order_fill(char *to, size_t size, uint64_t time_ms, uint64_t *random)
{
	static const char *const types[] = { "created", "paid", "shipped", "delivered" };
	char part[PART_BYTES_MAX], uuid[37];
	uuid_format(uuid, random);
	const char *type = ONE_OF(types, random);
	const unsigned customer = random_below(random, 1000000), cents = random_below(random, 100000);
	const int length = snprintf(part, sizeof part,
		"{\"id\":\"%s\",\"event\":\"order.%s\",\"time\":%llu,\"customer\":%u,\"total\":%u.%02u", uuid, type,
		(unsigned long long)time_ms, customer, cents / 100, cents % 100);
	memset(to, ' ', size);
	if (size <= (size_t)length) { /* no room for an object */
		memcpy(to, uuid, size < 36 ? size : 36);
		return;
	}
	memcpy(to, part, (size_t)length);
	to[size - 1] = '}';
	if (size < (size_t)length + 2) return;

	struct order order = { .text = to, .length = (size_t)length, .room = size - 2 };
	item_format(part, ",\"items\":[", random);
	while (order_append(&order, part)) item_format(part, ",", random);
	if (order.length > (size_t)length) to[order.length] = ']';
}

/* ---- the pool ---- */

void payloads_init(struct payloads *payloads, const struct options *o)
{
	size_t count = o->size ? POOL_BYTES / o->size : 1;
	if (o->count && o->count < count) count = o->count;
	*payloads = (struct payloads) { .bytes = malloc(count * o->size + 1), .count = count, .size = o->size };
	if (!payloads->bytes) die("out of memory");

	uint64_t random = now_ns(), time_ms = 1767225600000; /* a second load must not repeat the first */
	if (o->is_random) {
		random_fill(payloads->bytes, count * o->size, &random);
		return;
	}
	for (size_t i = 0; i < count; i++) {
		time_ms += random_below(&random, 3);
		order_fill(payloads->bytes + i * o->size, o->size, time_ms, &random);
	}
}

void payloads_deinit(struct payloads *payloads) { free(payloads->bytes); }

const char *payloads_at(const struct payloads *payloads, uint64_t number)
{
	return payloads->bytes + number % payloads->count * payloads->size;
}

void run_payloads(const struct options *o)
{
	struct payloads payloads;
	payloads_init(&payloads, o);
	if (fwrite(payloads.bytes, payloads.size, payloads.count, stdout) != payloads.count) die("cannot write");
	payloads_deinit(&payloads);
}
